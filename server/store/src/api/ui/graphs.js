// The Graphs view of this node's metrics. A node keeps no old samples, so the graphs show only what this view has
// scraped.

import { noResponse, request } from './api.js';
import { chart } from './chart.js';
import { h, show } from './dom.js';
import { bytes, millis, rate } from './format.js';
import { Interval, parse } from './metrics.js';
import { poll } from './poll.js';

const [SPAN_MIN_MS, SPAN_MAX_MS] = [60_000, 600_000];

const WRITES = [
  ['quorate_http_request_duration_seconds', /^(?=.*method="(PUT|POST|DELETE)").*route="\/(kv|txn|v3\/kv\/(put|deleterange|txn))/],
  ['grpc_server_handling_seconds', /grpc_method="(Put|DeleteRange|Txn)"/],
];
const READS = [
  ['quorate_http_request_duration_seconds', /^(?=.*method="GET").*route="\/kv|route="\/v3\/kv\/range/],
  ['grpc_server_handling_seconds', /grpc_method="Range"/],
];
const FAILED = /grpc_code="(Unknown|DeadlineExceeded|ResourceExhausted|Internal|Unavailable|DataLoss)"/;

const times = (...histograms) => ({ median: span => span.quantile(0.5, ...histograms), '99th percentile': span => span.quantile(0.99, ...histograms) });
const gauge = name => span => span.gauge(name);

/** A title, a format, and for each line a function of an `Interval`. */
const GRAPHS = [
  ['Changes per second, whole cluster', rate, { revisions: span => span.rate('quorate_revision') }],
  ['Requests per second', rate, {
    REST: span => span.rate('quorate_http_requests_total', /route="\/(?!metrics|cluster\/health|ui)/),
    gRPC: span => span.rate('grpc_server_handled_total'),
    failed: span => span.rate('quorate_http_requests_total', /code="5/) + span.rate('grpc_server_handled_total', FAILED),
  }],
  ['Waiting', rate, {
    writes: gauge('quorate_writes_pending'),
    'entries to apply': span => Math.max(0, span.gauge('quorate_committed_index') - span.gauge('quorate_applied_index')),
  }],
  ['Write latency', millis, times(...WRITES)],
  ['Read latency', millis, times(...READS)],
  ['WAL fsync latency', millis, times(['quorate_log_flush_duration_seconds'])],
  ['Round trip to the other nodes', millis, times(['quorate_peer_round_trip_seconds'])],
  ['Keys and leases', rate, { keys: gauge('quorate_keys'), leases: gauge('quorate_leases'), watchers: gauge('quorate_watchers') }],
  ['Data on disk', bytes, { state: gauge('quorate_store_file_bytes'), log: gauge('quorate_log_bytes') }],
  ['CPU, in % of one core', rate, { used: span => 100 * span.rate('process_cpu_seconds_total') }],
  ['Memory', bytes, { resident: gauge('process_resident_memory_bytes') }],
  ['Traffic with the other nodes, per second', bytes, {
    sent: span => span.rate('quorate_peer_sent_bytes_total'),
    received: span => span.rate('quorate_peer_received_bytes_total'),
  }],
];

/** `{at, values}`, with a list of values for each graph. They outlive the view. */
let samples = [];

export function graphs(main, signal) {
  let [last, pointedShare] = [null, null];
  const point = event => {
    const box = event.target.closest('svg')?.getBoundingClientRect();
    if (!box && pointedShare === null) return;
    pointedShare = box && event.type !== 'pointerleave' ? (event.clientX - box.left) / box.width : null;
    draw(grid, pointedShare);
  };
  const [errors, grid] = [h('div'), h('div.charts', { id: 'charts', onpointermove: point, onpointerleave: point })];
  main.append(h('p.muted', 'The metrics of this node, while this view is open. Prometheus can keep them longer.'), errors, grid);
  draw(grid, null);
  poll({ signal, everyMs: 2000, errors }, async () => {
    const scrape = parse(await (await request('metrics')).text().catch(noResponse), Date.now());
    // The first scrape has gauges, and no rates.
    const span = new Interval(last ?? scrape, scrape);
    samples = samples.filter(({ at }) => at > scrape.at - SPAN_MAX_MS);
    samples.push({ at: scrape.at, values: GRAPHS.map(([, , lines]) => Object.values(lines).map(value => value(span))) });
    last = scrape;
    draw(grid, pointedShare);
  });
}

function draw(grid, pointedShare) {
  const from = samples[0]?.at ?? Date.now();
  const to = Math.max(samples.at(-1)?.at ?? 0, from + SPAN_MIN_MS);
  const distance = ({ at }) => Math.abs(at - from - pointedShare * (to - from));
  show(grid, GRAPHS.map(([title, format, lines], index) => {
    const points = samples.map(({ at, values }) => ({ at, values: values[index] }));
    const marked = pointedShare === null ? null : points.toSorted((one, other) => distance(one) - distance(other))[0];
    return chart({ title, format, names: Object.keys(lines), points, from, to, marked });
  }));
}
