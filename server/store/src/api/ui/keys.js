// The Keys view: the tree, next to the value or history of one key.

import { h } from './dom.js';
import { editor } from './editor.js';
import { onHealth } from './health.js';
import { history } from './history.js';
import { label, link } from './key.js';
import { Tree } from './tree.js';

export function keys(main, signal) {
  const tree = new Tree(signal);
  const detail = h('section.card', { id: 'detail' });
  const stale = h('div.notice.warn', { hidden: true }, 'There is no quorum. This is the state of this node, which may be old. Nothing can be saved.');
  main.append(stale, h('div.split', tree.element, detail));
  onHealth(signal, health => (stale.hidden = health.leader !== null));

  let life = null;
  signal.addEventListener('abort', () => life?.abort());
  return (key, section) => {
    life?.abort();
    life = new AbortController();
    const isNew = section === 'new';
    const hadFocus = detail.contains(document.activeElement);
    tree.select(isNew ? '' : key);
    detail.classList.toggle('idle', !isNew && !key);
    if (!isNew && !key) return detail.replaceChildren(h('p.empty', 'Choose a key to see its value and its history.'));

    const body = h('div');
    const tab = (name, text) => h('a', { id: `tab-${name}`, href: link(name, key), 'aria-current': name === section && 'page' }, text);
    detail.replaceChildren(isNew ? h('h2', 'New key') : h('div', h('h2.mono', label(key)), h('div.tabs', tab('keys', 'Value'), tab('history', 'History'))), body);
    if (hadFocus) document.getElementById(`tab-${section}`)?.focus();
    if (section === 'history') history(body, life.signal, key);
    else editor(body, life.signal, { key, isNew, onWrite: () => tree.refresh() });
    // On a narrow screen the key is below the tree.
    detail.firstChild.scrollIntoView({ block: 'nearest' });
  };
}
