// The Activity view: the busiest clients, slow requests, and growth by prefix.

import { get } from './api.js';
import { button, card, h, notice, show, table } from './dom.js';
import { bytes, count, millis, rate, seconds, sentence, time } from './format.js';
import { consistency } from './health.js';
import { decode, encode, label, link } from './key.js';
import { poll } from './poll.js';
import { agentName } from './writers.js';

const ROWS_MAX = 20;

export function activity(main, signal) {
  const part = (id, title, everyMs, read) => {
    const [errors, body] = [h('div'), h('div', { id })];
    main.append(card(title, errors, body));
    return poll({ signal, everyMs, errors }, async () => show(body, await read()));
  };
  part('clients', 'Busiest clients', 3000, async () => clients(await get('cluster/clients')));
  part('slow', 'Slow requests', 3000, async () => slow(await get('cluster/slow')));

  // Counting scans the keys, so it runs only on request.
  const [errors, body] = [h('div'), h('div', { id: 'usage' })];
  main.append(card('Growth by prefix', errors, body));
  let wanted = null;
  const countNow = poll({ signal, everyMs: 5000, errors }, async () => {
    const asked = wanted;
    if (!asked) return;
    show(body, usage(asked.prefix, await get('cluster/usage', { prefix: encode(asked.prefix), consistency: consistency() }), () => go(asked.prefix)));
    if (wanted === asked) wanted = null;
  });
  const go = prefix => countNow((wanted = { prefix }));
  return go;
}

const lacking = missing => missing?.length > 0 && notice('warn', `No response from ${missing.join(', ')}: this list may be incomplete.`);

function clients({ window_seconds, clients, missing }) {
  const rows = clients.slice(0, ROWS_MAX).map(client => ({
    cells: [h('span.mono', client.address), agentName(client.agent ?? ''), client.node, count(client.connections),
      rate(client.requests_per_second), rate(client.writes_per_second), bytes(client.bytes_per_second)],
  }));
  return [
    h('p.muted', `In the last ${seconds(window_seconds)}, the busiest first.`),
    lacking(missing),
    table(['Client', 'User agent', 'Node', '#Connections', '#Requests/s', '#Writes/s', '#Bytes/s'], rows, 'No client has sent anything.'),
  ];
}

function slow({ threshold_ms, requests, missing }) {
  const rows = requests.slice(0, ROWS_MAX).map(request => ({
    cells: [time(request.time), request.node, [h('span.mono', request.request), h('small', request.client)], millis(request.total_ms),
      [sentence(request.why), h('small', request.parts.map(({ name, ms }) => `${name} ${millis(ms)}`).join(' · '))]],
  }));
  return [
    h('p.muted', threshold_ms ? `Requests that took longer than ${millis(threshold_ms)}, the newest first.` : 'This node records no slow requests.'),
    lacking(missing),
    table(['Time', 'Node', 'Request', '#Duration', 'Cause'], rows, 'No request was that slow.'),
  ];
}

function usage(within, { revision, window_seconds, prefixes, others, exact }, countAgain) {
  const name = prefix => (prefix === within ? h('span.muted', 'keys at this level') : h('a.mono', { href: link('activity', prefix) }, label(prefix)));
  const row = (name, { keys, history_bytes, growth_bytes, ...rest }) =>
    ({ cells: [name, count(keys), bytes(rest.bytes), bytes(history_bytes), (growth_bytes > 0 ? '+' : '') + bytes(growth_bytes)] });
  const rows = prefixes.map(used => row(name(decode(used.prefix)), used));
  if (others) rows.push(row(h('span.muted', 'all other folders'), others));
  const above = within.replace(/[^/]*\/?$/, '');
  return [
    h('p.muted', within ? ['Under ', h('span.mono', label(within))] : 'All keys', ` at revision ${count(revision)}.`,
      window_seconds > 0 && ` Growth covers the last ${seconds(window_seconds)}.`,
      !exact && ' Without a history, only new keys count as growth.'),
    table(['Prefix', '#Keys', '#Size', '#History', '#Growth'], rows, 'There are no keys here.'),
    h('div.actions', within !== '' && h('a.button', { href: link('activity', above) }, 'One level up'), button('Count again', countAgain)),
  ];
}
