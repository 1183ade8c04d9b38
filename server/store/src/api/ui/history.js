// The changes of one key, newest first: what changed, and who changed it.

import { get } from './api.js';
import { difference } from './diff.js';
import { badge, button, h, show } from './dom.js';
import { count } from './format.js';
import { inPath } from './key.js';
import { poll } from './poll.js';
import { ofItem } from './value.js';
import { byline, writers } from './writers.js';

const PAGE_CHANGES = 10;

export function history(parent, signal, key) {
  const [errors, list] = [h('div'), h('div', { id: 'history' })];
  parent.append(errors, list);
  /** Where each page before this one began. */
  const trail = [];
  let [before, drawn] = [null, null];
  const turn = to => {
    before = to;
    readNow();
  };

  const readNow = poll({ signal, everyMs: 2000, errors }, async () => {
    // The newest change shows whether the page is still current.
    const newest = await get(`history/${inPath(key)}`, { limit: 1, before });
    const state = [before, newest.changes[0]?.mod_revision].join();
    if (state === drawn) return;
    // One extra change, to diff the last one against.
    const { changes, begins, next } = await get(`history/${inPath(key)}`, { limit: PAGE_CHANGES + 1, before });
    const shown = changes.slice(0, next == null ? PAGE_CHANGES : Math.max(1, changes.length - 1));
    const hasOlder = next != null || shown.length < changes.length;
    const who = await writers(shown.map(change => change.mod_revision));
    drawn = state;
    show(list,
      shown.map((change, index) => entry(change, changes[index + 1], who.get(change.mod_revision))),
      !changes.length && h('p.empty', 'No change of this key is known.'),
      !hasOlder && h('p.muted', `The history begins at revision ${count(begins)}.`),
      h('div.actions',
        trail.length > 0 && button('Newer', () => turn(trail.pop())),
        hasOlder && button('Older', () => trail.push(before) && turn(shown.at(-1).mod_revision), { id: 'older' })));
  });
}

function entry(change, older, writer) {
  const value = change => (change?.type === 'put' ? ofItem(change) : null);
  const [tone, word] = change.type === 'delete' ? ['bad', 'deleted'] : change.version === 1 ? ['good', 'created'] : ['info', `version ${count(change.version)}`];
  return h('article.change', { 'data-id': change.mod_revision },
    h('div.facts', h('strong', `Revision ${count(change.mod_revision)}`), badge(tone, word),
      h('span', writer ? byline(writer) : 'The writer is not known.')),
    !older && change.version > 1 && h('p.muted', 'The version before it is not kept. This is the whole value.'),
    (older || change.type === 'put') && difference(value(older), value(change)));
}
