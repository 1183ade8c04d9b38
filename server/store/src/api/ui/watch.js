// The Watch view: the latest changes under a prefix.

import { badge, button, form, h, keyInput, show, table } from './dom.js';
import { follow } from './follow.js';
import { count, time } from './format.js';
import { decode, label, link, typed } from './key.js';
import { poll } from './poll.js';
import { firstPrefix, isRoot, ownKeys } from './session.js';
import { preview } from './value.js';
import { writers } from './writers.js';

const ROWS_MAX = 200;
const DRAW_EVERY_MS = 200;
/** A node records the writer when it responds, which may be after the watch has delivered the change. */
const WRITER_DELAY_MS = 500;

/** Outlives the view, so that a watch resumes when the user returns. */
const kept = { prefix: '', hasStarted: false, isRunning: false, position: {}, rows: [], rowsMade: 0 };

export function watch(main, signal) {
  const prefix = keyInput({ id: 'prefix', placeholder: 'Keys that begin with… (empty: all keys)', 'aria-label': 'Prefix', value: label(kept.hasStarted ? kept.prefix : firstPrefix()) });
  const [controls, state, list] = [h('span.actions'), h('p.state', { id: 'watch-state', role: 'status' }), h('div', { id: 'changes' })];
  let [life, drawing] = [null, null];

  const draw = () => {
    drawing = null;
    show(controls,
      h('button.primary', { id: 'start' }, 'Watch'),
      button(kept.isRunning || !kept.hasStarted ? 'Pause' : 'Resume', () => run(!kept.isRunning), { id: 'pause', disabled: !kept.hasStarted }),
      button('Clear', () => draw((kept.rows = []))));
    const headings = ['Seen at', '#Revision', 'Change', 'Key', 'Value', ...(isRoot() ? ['By'] : [])];
    show(list, table(headings, kept.rows.map(row), 'No changes yet.'));
  };
  const add = rows => {
    kept.rows = [...rows.map(row => ({ ...row, id: kept.rowsMade++, seenAt: Date.now() })).reverse(), ...kept.rows].slice(0, ROWS_MAX);
    drawing ??= setTimeout(draw, DRAW_EVERY_MS);
  };
  const listener = {
    changes: changes => add(changes.map(brief)),
    skipped: (from, to) => add([{ type: 'skipped', text: `Revisions ${count(from)} to ${count(to)} are not shown.` }]),
    state: (tone, text) => show(state, h(`span.dot.${tone}`), text),
  };
  const run = isRunning => {
    life?.abort();
    [life, kept.isRunning] = [new AbortController(), isRunning];
    if (isRunning) follow(kept.prefix, kept.position, life.signal, listener);
    listener.state('none', isRunning ? 'Connecting…' : 'Paused. It resumes where it stopped.');
    draw();
  };
  const start = () => {
    Object.assign(kept, { prefix: typed(prefix.value), hasStarted: true, position: {}, rows: [] });
    run(true);
  };

  const own = ownKeys(chosen => start((prefix.value = label(chosen))));
  main.append(h('section.card', form('form.bar', start, prefix, controls), own, state, list));
  signal.addEventListener('abort', () => life?.abort());
  listener.state('none', 'Not started.');
  if (kept.hasStarted) run(kept.isRunning);
  draw();
  if (isRoot()) poll({ signal, everyMs: 2000 }, async () => (await addWriters(kept.rows)) && draw());
}

/** Asks once for the writer of each row. Returns whether there were new rows. */
async function addWriters(rows) {
  const fresh = rows.filter(row => row.revision && !('writer' in row) && row.seenAt < Date.now() - WRITER_DELAY_MS);
  const found = await writers([...new Set(fresh.map(row => row.revision))]);
  for (const row of fresh) row.writer = found.get(row.revision);
  return fresh.length > 0;
}

/** Only the beginning of the value is kept. A slice of a string would keep all of it in memory, so it is copied. */
const brief = change =>
  ({ type: change.type, revision: change.mod_revision, key: decode(change.key), text: change.type === 'put' ? [...preview(change)].join('') : '' });

function row({ id, seenAt, type, revision, key, text, writer }) {
  const tone = { put: 'info', delete: 'bad', skipped: 'warn' }[type];
  const name = key && h('a.mono', { href: link(type === 'put' ? 'keys' : 'history', key) }, label(key));
  const cells = [time(seenAt), count(revision), badge(tone, type), name, h(key ? 'span.mono' : 'span', text)];
  const by = writer?.user ? h('strong', { title: writer.client }, writer.user) : h('span.muted', writer?.client);
  return { id, cells: isRoot() ? [...cells, by] : cells };
}
