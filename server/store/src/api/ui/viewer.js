// The read-only views of a value that is not text: the fields of a Kubernetes object, or bytes with an ASCII column.

import { badge, button, h, notice, show } from './dom.js';
import { count } from './format.js';
import { dump } from './hex.js';
import { decode, encryption } from './kubernetes.js';

const PAGE_BYTES = 4096;
const NARROW = '(max-width: 1000px)';

export class Viewer {
  element = h('div', { id: 'viewer' });
  #bytes = null;
  #object = null;
  /** `fields`, `bytes` or `edit`; null until the user chooses. */
  #chosen = null;
  #page = 0;
  /** For each path that the user has opened or closed, whether it is open. It outlives a change of the value. */
  #toggled = new Map();
  #onChoice;

  constructor(onChoice) {
    this.#onChoice = onChoice;
  }

  /** Whether the editor's text area is shown. */
  get isEditing() {
    return !this.#bytes || this.#chosen === 'edit';
  }

  /** `bytes` is null for a value that the text area shows well. */
  load(bytes) {
    [this.#bytes, this.#object] = [bytes, bytes && decode(bytes)];
    if (this.#page * PAGE_BYTES >= bytes?.length) this.#page = 0;
    this.#draw();
  }

  choose(view) {
    this.#chosen = view;
    this.#draw();
    this.#onChoice();
  }

  #draw() {
    const object = this.#object;
    if (!this.#bytes) return show(this.element);
    const views = { ...(object && { fields: 'Fields' }), bytes: 'Hex', edit: 'Edit' };
    const view = this.#chosen in views ? this.#chosen : Object.keys(views)[0];
    const choice = ([name, text]) =>
      button(text, () => this.choose(name), { id: `view-${name}`, 'aria-pressed': String(name === view) });
    const encrypted = encryption(this.#bytes);
    show(this.element,
      h('div.bar', object ? title(object) : h('span.muted', encrypted ? 'Kubernetes object' : 'Binary value'),
        h('span.choices', Object.entries(views).map(choice))),
      encrypted && notice('info', h('strong', 'Encrypted. '), 'The Kubernetes API server encrypted this value',
        encrypted.provider && ` (provider ${encrypted.provider}, key ${encrypted.key})`, '. Read it with kubectl.'),
      view === 'fields' && this.#fields(object),
      view === 'bytes' && this.#dump(),
      view === 'edit' && (object || encrypted) && notice('warn', 'A change here bypasses the Kubernetes API server.'));
  }

  #fields({ kind, nodes, isValid, hasMore }) {
    // The first is long and rarely read. A Secret's data should not be on the screen by surprise, and `kubectl apply`
    // repeats it in an annotation.
    const closed = ['/metadata/managedFields', ...(kind === 'Secret' ? ['/data', '/metadata/annotations'] : [])];
    const list = (nodes, parent) => nodes.map(({ name, text, children }, index) => {
      const path = `${parent}/${name === '-' ? index : name}`;
      const label = h('span.name', name === '-' ? (children ? `[${index}]` : '- ') : `${name}: `);
      if (!children) return h('div.leaf', label, h('span', text));
      const isOpen = this.#toggled.get(path) ?? !closed.includes(path);
      const onclick = event => this.#toggled.set(path, !event.currentTarget.parentNode.open);
      return h('details', { open: isOpen }, h('summary', { onclick }, label), list(children, path));
    });
    return [
      !isValid && notice('warn', 'This object is malformed, so fields may be missing or wrong. Hex shows every byte.'),
      hasMore && notice('info', 'This object has too many fields to show them all. Hex shows every byte.'),
      h('div.fields.mono', { id: 'fields', tabindex: 0 }, list(nodes, '')),
    ];
  }

  #dump() {
    const [{ length }, start] = [this.#bytes, this.#page * PAGE_BYTES];
    const end = Math.min(length, start + PAGE_BYTES);
    const rows = dump(this.#bytes.subarray(start, end), { start, rowBytes: matchMedia(NARROW).matches ? 8 : 16 });
    const turn = by => () => {
      this.#page += by;
      this.#draw();
    };
    const row = ({ offset, digits, ascii }) => h('div', h('span.muted', offset), ` ${digits} `, h('span.name', ascii));
    return [
      h('div.dump.mono', { id: 'dump', 'data-id': start, tabindex: 0 }, rows.map(row)),
      length > PAGE_BYTES && h('div.actions',
        button('Previous', turn(-1), { disabled: start === 0 }),
        button('Next', turn(1), { id: 'next-bytes', disabled: end === length }),
        h('span.muted', `Bytes ${count(start + 1)} to ${count(end)} of ${count(length)}`)),
    ];
  }
}

const title = ({ apiVersion, kind, name, namespace }) => h('span.object', { id: 'object' },
  badge('info', kind), h('strong', name), h('span.muted', namespace && `in namespace ${namespace} · `, apiVersion));
