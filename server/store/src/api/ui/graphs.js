// The Graphs view: the samples that the members keep of their metrics, with one line for each member.

import { get } from './api.js';
import { chart } from './chart.js';
import { button, h, notice, show } from './dom.js';
import { bytes, millis, rate } from './format.js';
import { poll } from './poll.js';

const [SPAN_MIN_MS, SPAN_MAX_MS] = [60_000, 900_000];
const QUANTILES = { p50: 'Median', p99: '99th percentile' };

/** A title, a format, and the name of the series, in which `*` stands for the chosen quantile. */
const GRAPHS = [
  ['Requests per second', rate, 'requests_per_second'],
  ['Write latency', millis, 'write_*_ms'],
  ['Read latency', millis, 'read_*_ms'],
  ['Log entries applied per second', rate, 'entries_per_second'],
  ['WAL fsync latency', millis, 'fsync_*_ms'],
  ['Round trip to the peers', millis, 'peer_*_ms'],
  ['CPU, in % of one core', rate, 'cpu_percent'],
  ['Memory', bytes, 'memory_bytes'],
  ['Failed requests per second', rate, 'failures_per_second'],
  ['Writes in flight', rate, 'writes_pending'],
  ['Entries waiting to be applied', rate, 'entries_to_apply'],
  ['Watchers', rate, 'watchers'],
  ['State on disk', bytes, 'store_bytes'],
  ['WAL size', bytes, 'log_bytes'],
  ['Keys, counted while this view is open', rate, 'keys'],
  ['Sent to the peers, per second', bytes, 'peer_sent_bytes_per_second'],
  ['Received from the peers, per second', bytes, 'peer_received_bytes_per_second'],
  ['Leases, counted while this view is open', rate, 'leases'],
];

/** Outlives the view. `members` has `{name, times, series}` for each member. */
const kept = { quantile: 'p99', members: [], missing: [], readAt: null };

export function graphs(main, signal) {
  let pointedShare = null;
  const point = event => {
    const box = event.target.closest('svg')?.getBoundingClientRect();
    if (!box && pointedShare === null) return;
    pointedShare = box && event.type !== 'pointerleave' ? (event.clientX - box.left) / box.width : null;
    draw();
  };
  const [choices, errors, missing] = [h('span.choices'), h('div'), h('div', { id: 'missing' })];
  const grid = h('div.charts', { id: 'charts', onpointermove: point, onpointerleave: point });
  const choice = ([name, text]) =>
    button(text, () => draw((kept.quantile = name)), { id: name, 'aria-pressed': String(name === kept.quantile) });
  const draw = () => {
    show(choices, Object.entries(QUANTILES).map(choice));
    show(missing, kept.missing.length > 0 && notice('warn',
      `No new samples from ${kept.missing.join(', ')}. A node sends none if it is down or runs an older version.`));
    show(grid, charts(pointedShare));
  };
  const about = h('p.muted', 'Each node keeps the last 15 minutes in memory. Prometheus can keep more.');
  main.append(h('div.bar', about, h('span.actions', h('span.muted', 'Latency'), choices)), errors, missing, grid);
  draw();
  poll({ signal, everyMs: 5000, errors }, async () => draw(await read()));
}

async function read() {
  // The nodes report ages when they get the query. The response may wait a second longer for a member that hangs.
  const readAt = Date.now();
  const { nodes, missing } = await get('cluster/metrics');
  const fresh = nodes.map(({ node, age_ms, series }) =>
    ({ name: node, times: age_ms.map(age => readAt - age), series }));
  // The last samples of a member that has failed are the interesting ones.
  const old = missing.map(name => kept.members.find(member => member.name === name) ?? { name, times: [], series: {} });
  const members = [...fresh, ...old].sort((one, other) => (one.name < other.name ? -1 : 1));
  Object.assign(kept, { members, missing, readAt });
}

function charts(pointedShare) {
  const to = kept.readAt ?? Date.now();
  const oldest = Math.min(to - SPAN_MIN_MS, ...kept.members.map(({ times }) => times[0] ?? to));
  const from = Math.max(oldest, to - SPAN_MAX_MS);
  const markedAt = pointedShare === null ? null : from + pointedShare * (to - from);
  return GRAPHS.map(([title, format, pattern]) => {
    const lines = kept.members.map(({ name, times, series }) => {
      const values = series[pattern.replace('*', kept.quantile)] ?? [];
      return { name, points: times.map((at, index) => ({ at, value: values[index] })).filter(({ at }) => at >= from) };
    });
    return chart({ title, format, lines, from, to, markedAt });
  });
}
