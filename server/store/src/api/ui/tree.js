// The keys as a tree, split at `/`. Only open folders are read, a page at a time and without values.
//
// The tree polls the revision and reloads the folders when it changes. A watch would cost the node work for every
// write.

import { get } from './api.js';
import { FolderCounts } from './counts.js';
import { form, h, keyInput, show } from './dom.js';
import { consistency } from './health.js';
import { decode, encode, label, link, typed } from './key.js';
import { poll } from './poll.js';
import { Search } from './search.js';
import { firstPrefix, ownKeys } from './session.js';

const PAGE_KEYS = 100;

/** For each open folder, how many pages of it are shown. It outlives the view. */
const opened = new Map();

export class Tree {
  /** For each folder that was read, `{entries, hasMore}`. */
  #folders = new Map();
  /** Null if the folders must be read again. */
  #revision = null;
  #shownRevision = null;
  #root = firstPrefix();
  #selected = '';
  /** The id of the row that Tab reaches. */
  #focused = null;
  #rows = [];
  #list = h('div.tree', { id: 'tree', role: 'tree', 'aria-label': 'Keys', onkeydown: event => this.#press(event) });
  #create = h('a.button', { id: 'new-key', href: '#new' }, 'New key');
  #readNow;
  #counts;

  constructor(signal) {
    const errors = h('div');
    const oninput = () => {
      this.#root = typed(prefix.value);
      search.clear();
      this.refresh();
    };
    const prefix = keyInput({ id: 'prefix', placeholder: 'Keys that begin with…', 'aria-label': 'Prefix', value: label(this.#root), oninput });
    const own = ownKeys(chosen => oninput((prefix.value = label(chosen))));
    const search = new Search(signal, { prefix: () => this.#root, onToggle: isOn => (this.#list.hidden = isOn) });
    const bar = form('form.bar', () => this.#focus(this.#rows[0]), prefix, this.#create);
    this.element = h('section.card', bar, own, search.element, errors, this.#list);
    this.#counts = new FolderCounts(signal, () => this.#visible(), () => this.#draw());
    this.#readNow = poll({ signal, everyMs: 1000, errors }, () => this.#read());
  }

  /** Marks a key, and opens the folders above it. */
  select(key) {
    this.#selected = key;
    if (key) this.#focused = `key ${key}`;
    for (const { index } of key.matchAll(/\//g)) {
      const folder = key.slice(0, index + 1);
      if (!opened.has(folder)) opened.set(folder, 1);
    }
    this.refresh();
  }

  refresh() {
    this.#revision = null;
    this.#draw();
    this.#readNow();
  }

  async #read() {
    const query = { prefix: encode(this.#root), limit: 1, keys_only: true, consistency: consistency() };
    const { revision } = await get('kv', query).catch(error => {
      if (error.isDenied) this.#clear();
      throw error;
    });
    if (revision === this.#revision) return;
    const folders = new Map();
    this.#revision = revision;
    try {
      // The list grows while it is walked.
      const wanted = [this.#root];
      for (const prefix of wanted) {
        const folder = await readFolder(prefix);
        folders.set(prefix, folder);
        wanted.push(...folder.entries.filter(entry => entry.kind === 'folder' && opened.has(entry.key)).map(entry => entry.key));
      }
    } catch (error) {
      this.#revision = null;
      throw error;
    }
    const hasOpened = [...folders.keys()].some(folder => !this.#folders.has(folder));
    [this.#folders, this.#shownRevision] = [folders, revision];
    this.#draw();
    if (hasOpened) this.#counts.countNow();
  }

  /** The folders that are scrolled into view. */
  #visible() {
    const { top, bottom } = this.#list.getBoundingClientRect();
    const isInView = (_, index) => {
      const box = this.#list.children[index].getBoundingClientRect();
      return box.bottom > top && box.top < bottom;
    };
    const folders = this.#rows.filter((row, index) => row.kind === 'folder' && isInView(row, index));
    return { revision: this.#shownRevision, folders: folders.map(row => row.key) };
  }

  #clear() {
    [this.#folders, this.#rows, this.#revision] = [new Map(), [], null];
    show(this.#list);
  }

  #rowsOf(parent, depth) {
    const folder = this.#folders.get(parent);
    if (!folder) return [];
    const entries = folder.hasMore ? [...folder.entries, { kind: 'more', key: parent }] : folder.entries;
    return entries.flatMap(({ kind, key }) => {
      const row = { id: `${kind} ${key}`, kind, key, parent, depth, isOpen: kind === 'folder' && opened.has(key) };
      return row.isOpen ? [row, ...this.#rowsOf(key, depth + 1)] : [row];
    });
  }

  #draw() {
    this.#create.href = link('new', this.#selected.slice(0, this.#selected.lastIndexOf('/') + 1) || this.#root);
    if (!this.#folders.has(this.#root)) return;
    const hadFocus = this.#list.contains(document.activeElement);
    const before = this.#rows.findIndex(row => row.id === this.#focused);
    this.#rows = this.#rowsOf(this.#root, 0);
    const stop = this.#rows.find(row => row.id === this.#focused) ?? this.#rows[before] ?? this.#rows[0];
    show(this.#list, this.#rows.map(row => this.#item(row, row === stop)),
      !stop && h('p.empty', this.#root ? 'No key begins with this.' : 'There are no keys yet.'));
    if (hadFocus && !this.#list.contains(document.activeElement)) this.#list.querySelector('[tabindex="0"]')?.focus();
  }

  #item(row, isStop) {
    const { id, kind, key, parent, depth, isOpen } = row;
    const name = kind === 'more' ? 'Show more' : label(depth ? key.slice(parent.length) : key) || '(the folder itself)';
    return h(`div.${kind}`, {
      'data-id': id,
      role: 'treeitem',
      depth,
      tabindex: isStop ? 0 : -1,
      title: kind !== 'more' && label(key),
      'aria-level': depth + 1,
      'aria-expanded': kind === 'folder' && String(isOpen),
      'aria-selected': kind === 'key' && String(key === this.#selected),
      onclick: () => this.#activate(row),
    }, h('span.label', name), kind === 'folder' && h('span.count', this.#counts.text(key)));
  }

  #activate({ id, kind, key, isOpen }) {
    this.#focused = id;
    if (kind === 'key') location.hash = link(location.hash.startsWith('#history/') ? 'history' : 'keys', key);
    else if (isOpen) opened.delete(key);
    else opened.set(key, kind === 'more' ? (opened.get(key) ?? 1) + 1 : 1);
    this.refresh();
  }

  #focus(row) {
    if (!row) return;
    this.#focused = row.id;
    this.#draw();
    this.#list.querySelector('[tabindex="0"]').focus();
  }

  /** The keyboard controls of the WAI-ARIA tree pattern. */
  #press(event) {
    const rows = this.#rows;
    const at = rows.findIndex(row => row.id === event.target.dataset.id);
    const row = rows[at];
    const action = row && !event.altKey && {
      ArrowDown: () => this.#focus(rows[at + 1]),
      ArrowUp: () => this.#focus(rows[at - 1]),
      ArrowRight: () => row.kind === 'folder' && (row.isOpen ? this.#focus(rows[at + 1]) : this.#activate(row)),
      ArrowLeft: () => (row.isOpen ? this.#activate(row) : this.#focus(rows.find(other => other.id === `folder ${row.parent}`))),
      Home: () => this.#focus(rows[0]),
      End: () => this.#focus(rows.at(-1)),
      Enter: () => this.#activate(row),
      ' ': () => this.#activate(row),
    }[event.key];
    if (!action) return;
    event.preventDefault();
    action();
  }
}

async function readFolder(prefix) {
  const entries = [];
  let after = null;
  for (let page = 0; page === 0 || (after && page < (opened.get(prefix) ?? 1)); page++) {
    const query = { prefix: encode(prefix), delimiter: '/', keys_only: true, limit: PAGE_KEYS, after, consistency: consistency() };
    const { items, prefixes = [], next } = await get('kv', query);
    entries.push(...items.map(item => ({ kind: 'key', key: decode(item.key) })));
    entries.push(...prefixes.map(folder => ({ kind: 'folder', key: decode(folder) })));
    after = next;
  }
  return { entries: entries.sort((one, other) => (one.key < other.key ? -1 : 1)), hasMore: Boolean(after) };
}
