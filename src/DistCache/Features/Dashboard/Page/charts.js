function drawCharts() {
  if (!points.length) return;
  const accent = 'var(--accent)', perSecond = name => point => point.seconds ? point[name] / point.seconds : null;
  drawChart('rate', number, [[accent, perSecond('operations')], ['var(--bad)', point => point.failures ? point.failures / point.seconds : null, 'failures']]);
  drawChart('ratio', percent, Object.entries(uses).map(([use, [, stroke]]) => [stroke, point => ratioOf(useIn([point], use))]));
  drawChart('latency', duration, [['var(--warn)', point => quantile(point.times, .99)], [accent, point => quantile(point.times, .5)]], logarithmicAxis);
  drawChart('memory', size, [[accent, point => point.used]], values => linearAxis(values, 2 ** 20));
  drawChart('entries', number, [[accent, point => point.entries]]);
  drawChart('evictions', number, [[accent, perSecond('evictions')]]);
}

// An axis has the values of its three grid lines, and gives the height of a value, from 0 to 1.
function linearAxis(values, unit = 1) {
  const most = Math.max(1, ...values.map(value => value / unit)), power = 10 ** Math.floor(Math.log10(most));
  const highest = unit * power * [1, 2, 4, 6, 8, 10].find(step => step * power >= most);
  return { lines: [0, highest / 2, highest], heightOf: value => value / highest };
}

// A local read takes a microsecond, a remote read a millisecond, and a first call far longer. On a linear axis, the slowest would flatten the others.
// The axis spans an even number of powers of ten, so that its middle line is a power of ten too. Values below 1 lie on the lowest line.
function logarithmicAxis(values) {
  const exponentOf = value => Math.log10(Math.max(1, value)), exponents = values.length ? values.map(exponentOf) : [0];
  const low = Math.floor(Math.min(...exponents)), half = Math.max(1, Math.ceil((Math.max(...exponents) - low) / 2));
  return { lines: [0, 1, 2].map(i => 10 ** (low + i * half)), heightOf: value => (exponentOf(value) - low) / (2 * half) };
}

// Each series is a colour and a function that gives a point's value or null, and may have a class. The time axis grows from one minute to 15.
function drawChart(name, format, series, axisOf = linearAxis) {
  const chart = at(`${name}-chart`), left = 54, right = chart.clientWidth - 2, top = 8, bottom = 92, end = points.at(-1).at;
  const span = Math.max(minute, end - points[0].at), values = series.map(([, pick]) => points.map(pick));
  const axis = axisOf(values.flat().filter(value => value != null));
  const x = i => (right - (right - left) * (end - points[i].at) / span).toFixed(1), y = value => (bottom - (bottom - top) * axis.heightOf(value)).toFixed(1);
  const parts = axis.lines.flatMap(value => [
    svg('line', { x1: left, x2: right, y1: y(value), y2: y(value) }),
    svg('text', { x: left - 6, y: y(value), dy: 4, 'text-anchor': 'end' }, value ? format(value) : '0'),
  ]);
  parts.push(svg('text', { x: left, y: 108 }, span < 2 * minute ? `${Math.round(span / 1000)} s ago` : `${+(span / minute).toFixed(span < 10 * minute ? 1 : 0)} min ago`), svg('text', { x: right, y: 108, 'text-anchor': 'end' }, 'now'));
  values.forEach((line, s) => {
    // A line is interrupted where it has no values for long. A single value is a dot.
    const runs = [], group = svg('g', { class: series[s][2] ?? '' });
    line.forEach((value, i) => {
      if (value == null) return;
      if (!runs.length || points[i].at - points[runs.at(-1).at(-1)].at > maximumGap + 1000 * points[i].seconds) runs.push([]);
      runs.at(-1).push(i);
    });
    for (const run of runs) {
      const d = `M${run.map(i => `${x(i)} ${y(line[i])}`).join('L')}h0`;
      if (series.length === 1) group.append(svg('path', { class: 'area', d: `${d}V${bottom}H${x(run[0])}Z` }));
      group.append(svg('path', { class: 'curve', d }));
    }
    group.style.color = series[s][0];
    parts.push(group);
  });
  chart.replaceChildren(...parts);
}
addEventListener('resize', drawCharts);
