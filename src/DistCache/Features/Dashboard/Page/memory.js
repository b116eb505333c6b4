// Label and short label, by the names of EntryKind. A later release may send a kind that is not listed here.
const entryKinds = {
  Plain: ['IDistributedCache, IDistCache, Redis', ''],
  HybridCache: ['HybridCache', 'HybridCache'],
  OutputCache: ['Output cache', 'output cache'],
  Source: ['Sources (read-through)', 'source'],
  Session: ['Sessions and sign-ins', ''],
  Internal: ['Locks and internal entries', ''],
};

function drawMemory(memory) {
  if (!memory) return;
  const total = sum(memory.kinds, part => part.bytes), about = memory.isEstimate ? '≈ ' : '';
  const drawPart = (part, ...label) => {
    const row = make('tr', undefined, { 'data-kind': part.kind }), name = make('td'), bar = make('span', undefined, { class: 'bar' });
    bar.style.width = `${100 * part.bytes / total}%`;
    name.append(...label, bar);
    row.append(name, ...[about + number(part.entries), about + (part.bytes < 1024 ? `${part.bytes} B` : size(part.bytes)), percent(part.bytes / total)].map(text => make('td', text)));
    return row;
  };
  at('kinds').replaceChildren(...memory.kinds.map(part => drawPart(part, entryKinds[part.kind]?.[0] ?? part.kind)));
  at('kinds-hint').textContent = [
    total ? 'Keys and values in memory, including replicas.' : 'No entries.',
    memory.isEstimate && 'Estimated from a sample.',
    memory.missing.length && `Without ${namesOf(memory.missing)}.`,
  ].filter(Boolean).join(' ');
  at('prefix-card').hidden = !memory.prefixes;
  at('prefixes').replaceChildren(...(memory.prefixes ?? []).map(part =>
    drawPart(part, make('span', part.prefix, { class: 'key' }), make('span', entryKinds[part.kind]?.[1] ?? part.kind, { class: 'kind' }))));
  at('prefixes-hint').textContent = memory.prefixes?.length ? '' : 'No key has a prefix such as "product:".';
}
