'use strict';
const at = id => document.getElementById(id);
const make = (name, text, attributes = {}) => {
  const element = document.createElement(name);
  if (text !== undefined) element.textContent = text;
  for (const key in attributes) element.setAttribute(key, attributes[key]);
  return element;
};
const base = location.pathname.replace(/\/?$/, '/');
// Red is for the dead: the others get hues from yellow to violet.
const color = (member, index) => member.state === 'Dead' ? 'var(--bad)' : `hsl(${45 + (index * 92 + 165) % 240} 58% 55%)`;
const count = new Intl.NumberFormat('en', { notation: 'compact', maximumFractionDigits: 1 });
const mebibytes = bytes => `${count.format(bytes / 2 ** 20)} MiB`;
const size = bytes => bytes >= 2 ** 40 ? `${count.format(bytes / 2 ** 40)} TiB` : bytes >= 2 ** 30 ? `${count.format(bytes / 2 ** 30)} GiB` : bytes >= 2 ** 20 ? mebibytes(bytes) : `${Math.round(bytes / 1024)} KiB`;
const number = value => value == null ? '–' : count.format(value >= 100 ? Math.round(value) : value);
// A ratio just below 1 must not be rounded to 100 %.
const percent = part => part == null ? '–' : `${part > .99 && part < 1 ? (Math.floor(1000 * part) / 10).toFixed(1) : (100 * part).toFixed(part > 0 && part < .1 ? 1 : 0)} %`;
const duration = micros => micros == null ? '–' : micros >= 1e6 ? `${+(micros / 1e6).toFixed(1)} s` : micros >= 1e3 ? `${+(micros / 1e3).toFixed(1)} ms` : `${+micros.toFixed(micros < 10 ? 1 : 0)} µs`;
const sum = (items, pick) => items.reduce((total, item) => total + (pick(item) ?? 0), 0);
const ratioOf = counts => counts && counts.hits + counts.misses ? counts.hits / (counts.hits + counts.misses) : null;
const namesOf = names => names.slice(0, 3).join(', ') + (names.length > 3 ? ` and ${names.length - 3} more` : '');
const svg = (name, attributes, text) => {
  const element = document.createElementNS('http://www.w3.org/2000/svg', name);
  for (const key in attributes) element.setAttribute(key, attributes[key]);
  if (text !== undefined) element.textContent = text;
  return element;
};
