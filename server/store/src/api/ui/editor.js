// The value editor. Every write is conditional, so it never overwrites a version that the user has not seen.

import { download, noResponse, request, url } from './api.js';
import { difference } from './diff.js';
import { button, confirmed, field, form, h, keyInput, notice, show } from './dom.js';
import { bytes as size, count, sentence } from './format.js';
import { consistency } from './health.js';
import { inPath, label, link, typed } from './key.js';
import { failure, poll } from './poll.js';
import { areEqual, editable, hex, indented, isBinary, isJson, toBytes, toText } from './value.js';
import { Viewer } from './viewer.js';
import { byline, writers } from './writers.js';

const FORMATS = { json: 'JSON', text: 'Text', hex: 'Bytes (hex)' };
/** A version is `{tag, bytes, revision, created, number, lease}`. This one stands for a key that does not exist. */
const ABSENT = { tag: null, bytes: null };

/** Unsaved text, by the route of its editor. A draft survives navigation to another key or view. */
const drafts = new Map();
addEventListener('beforeunload', event => drafts.size && event.preventDefault());

/** If `isNew`, `key` is only a prefix of the name. */
export const editor = (parent, signal, options) => new Editor(parent, signal, options);

class Editor {
  #options;
  #draftId;
  #signal;
  /** The version that the text is based on, and the newest version. If they differ, there is a conflict. */
  #base = null;
  #newest = null;
  #loadedText = '';
  #isWriting = false;
  /** Counts writes, so that a read that started before a write is discarded. */
  #writes = 0;
  #readNow = () => {};

  #name = keyInput({ id: 'name', required: true, oninput: () => this.#edited() });
  #text = h('textarea.mono', { id: 'value', rows: 14, spellcheck: 'false', autocapitalize: 'off', 'aria-label': 'Value', oninput: () => this.#edited() });
  #viewer = new Viewer(() => this.#draw());
  #format = 'json';
  #formats = h('select', { id: 'format', 'aria-label': 'Format', onchange: () => this.#attempt(() => this.#convert(this.#formats.value)) },
    Object.entries(FORMATS).map(([value, text]) => h('option', { value }, text)));
  #ttl = h('input', { id: 'ttl', type: 'number', min: 1, placeholder: 'never' });
  #facts = h('div.facts', { id: 'facts' });
  #conflict = h('div', { id: 'conflict', role: 'alert' });
  #result = h('div', { id: 'result', role: 'status' });
  #actions = h('span.actions');
  #form = form('form.editor', () => this.#save(this.#base));

  constructor(parent, signal, options) {
    const { key, isNew } = options;
    [this.#options, this.#signal, this.#draftId] = [options, signal, link(isNew ? 'new' : 'keys', key)];
    const errors = h('div');
    if (isNew) this.#form.append(field('Key', this.#name));
    this.#form.append(this.#facts, this.#conflict, this.#viewer.element, this.#text,
      h('div.bar', this.#actions, h('span.actions', isNew && field('Expires after (s)', this.#ttl), this.#formats)), this.#result);
    this.#form.hidden = true;
    this.#form.onkeydown = event => {
      const isSave = event.key === 'Enter' && (event.ctrlKey || event.metaKey);
      if (isSave && this.#viewer.isEditing) this.#form.requestSubmit();
    };
    parent.append(errors, this.#form);

    const draft = drafts.get(this.#draftId);
    this.#name.value = draft?.name ?? label(key);
    if (draft || isNew) this.#load(draft?.base ?? ABSENT);
    if (draft) this.#setText(draft);
    if (draft) this.#viewer.choose('edit');
    if (isNew) this.#name.focus();
    else this.#readNow = poll({ signal, everyMs: 1000, errors }, () => this.#follow());
  }

  get #isEdited() {
    return this.#base !== null && this.#text.value !== this.#loadedText;
  }

  async #follow() {
    const writes = this.#writes;
    const newest = await read(this.#options.key, this.#newest);
    if (this.#isWriting || writes !== this.#writes || this.#signal.aborted || newest === this.#newest) return;
    this.#newest = newest;
    if (newest.tag === this.#base?.tag) this.#base = newest;
    else if (!this.#isEdited || this.#holds(newest)) this.#load(newest);
    this.#draw();
    this.#drawConflict();
  }

  /**
   * Whether the text equals this version's value: a write with an unknown outcome was applied, or another client wrote
   * the same.
   */
  #holds({ bytes }) {
    return bytes !== null && toText(bytes).text === this.#text.value;
  }

  #load(version) {
    [this.#base, this.#newest] = [version, version];
    const shown = version.bytes ? toText(version.bytes) : { format: 'json', text: '' };
    this.#loadedText = shown.text;
    this.#form.hidden = false;
    this.#view(version);
    this.#setText(shown);
  }

  #view({ bytes }) {
    this.#viewer.load(bytes && isBinary(bytes) ? bytes : null);
  }

  #setText({ format, text }) {
    if (this.#text.value !== text) this.#text.value = text;
    this.#formats.value = this.#format = format;
    this.#edited();
  }

  #edited() {
    if (this.#isEdited) drafts.set(this.#draftId, { base: this.#base, name: this.#name.value, format: this.#format, text: this.#text.value });
    else drafts.delete(this.#draftId);
    show(this.#result);
    this.#draw();
    this.#drawConflict();
  }

  #bytes() {
    return toBytes({ format: this.#format, text: this.#text.value });
  }

  #convert(format) {
    this.#formats.value = this.#format;
    const bytes = this.#bytes();
    const text = format === 'hex' ? hex(bytes) : editable(bytes);
    if (text === null) throw new Error('these bytes cannot be edited as text without changing them');
    if (this.#base.bytes && areEqual(bytes, this.#base.bytes)) this.#loadedText = text;
    this.#setText({ format, text });
  }

  #indent() {
    if (!isJson(this.#text.value)) throw new Error('this is not valid JSON. Save it to learn where the mistake is');
    this.#setText({ format: 'json', text: indented(this.#text.value) });
  }

  #attempt(act) {
    try {
      act();
    } catch (error) {
      show(this.#result, failure(error));
    }
  }

  #draw() {
    const { key, isNew } = this.#options;
    const { tag, bytes, revision, created, number, lease, writer } = this.#base;
    show(this.#facts, tag
      ? [h('span', `Version ${count(number)}`), h('span', `revision ${count(revision)}, created at ${count(created)}`), h('span', size(bytes.length)),
        lease && h('span', 'lease ', h('a.mono', { href: link('leases', lease) }, lease)),
        writer && h('span', 'written ', byline(writer))]
      : !isNew && 'There is no such key. Saving creates it.');
    const { isEditing } = this.#viewer;
    this.#text.hidden = this.#formats.hidden = !isEditing;
    show(this.#actions,
      (isEditing || this.#isEdited) && h('button.primary', { id: 'save', 'data-id': 'save' }, tag ? 'Save' : 'Create'),
      isEditing && this.#format === 'json' &&
        button('Indent', () => this.#attempt(() => this.#indent()), { id: 'indent', 'data-id': 'indent' }),
      tag && h('a.button', { 'data-id': 'download', href: url(`kv/${inPath(key)}`, { consistency: consistency() }), download: label(key).split('/').pop(), onclick: download }, 'Download'),
      tag && button('Delete', () => this.#delete(), { id: 'delete', 'data-id': 'delete', class: 'danger' }),
      this.#isEdited && button('Discard changes', () => this.#load(this.#newest), { id: 'discard', 'data-id': 'discard' }));
  }

  #drawConflict() {
    const theirs = this.#newest;
    if (theirs.tag === this.#base.tag) return show(this.#conflict);
    let comparison;
    try {
      comparison = difference(theirs.bytes, this.#bytes());
    } catch (error) {
      comparison = h('p', sentence(error.message));
    }
    show(this.#conflict, notice('warn',
      h('p', h('strong', `Another client has ${theirs.tag ? 'changed' : 'deleted'} this key while you were editing it.`),
        theirs.tag && [` Revision ${count(theirs.revision)}`, theirs.writer && [', ', byline(theirs.writer)], '.']),
      theirs.tag && [h('p.muted', 'Their lines have a minus, and yours a plus.'), comparison],
      h('div.actions',
        button(theirs.tag ? 'Take theirs' : 'Leave it deleted', () => this.#load(theirs), { id: 'take-theirs' }),
        button(theirs.tag ? 'Replace it with mine' : 'Create it again', () => this.#save(theirs), { id: 'keep-mine' }))));
  }

  #save(over) {
    return this.#write(async () => {
      const { isNew } = this.#options;
      const key = isNew ? typed(this.#name.value) : this.#options.key;
      const type = this.#format === 'json' ? 'application/json' : 'application/octet-stream';
      const text = this.#text.value;
      // A write without the lease would detach the key from it.
      const query = { lease: over.lease, ttl: this.#ttl.value };
      const response = await request(`kv/${inPath(key)}`, { method: 'PUT', query, body: this.#bytes(), headers: { 'Content-Type': type, ...condition(over) } });
      const { revision, create_revision, version } = await response.json().catch(noResponse);
      drafts.delete(this.#draftId);
      if (this.#signal.aborted) return;
      if (isNew) return location.assign(link('keys', key));
      const bytes = toBytes({ format: this.#format, text: this.#format === 'json' ? text.trim() : text });
      const writer = (await writers([revision])).get(revision);
      this.#base = this.#newest = { tag: response.headers.get('ETag'), bytes, revision, created: create_revision, number: version, lease: over.lease, writer };
      this.#loadedText = text;
      this.#view(this.#base);
      this.#edited();
      show(this.#result, notice('good', `Saved as revision ${count(revision)}.`));
    });
  }

  async #delete() {
    const [{ key }, seen] = [this.#options, this.#base];
    if (!(await confirmed(`Delete ${label(key)}?`, `This deletes version ${count(seen.number)}. If the key has changed since, nothing happens.`, 'Delete'))) return;
    await this.#write(async () => {
      await request(`kv/${inPath(key)}`, { method: 'DELETE', headers: condition(seen) });
      this.#load(ABSENT);
      show(this.#result, notice('good', 'Deleted.'));
    });
  }

  async #write(send) {
    if (this.#isWriting) return;
    this.#isWriting = true;
    show(this.#result, notice('info', 'Writing…'));
    try {
      await send();
    } catch (error) {
      show(this.#result, notice('bad', this.#explain(error)));
    }
    this.#isWriting = false;
    this.#writes++;
    this.#options.onWrite();
    this.#readNow();
  }

  #explain({ kind, outcome, message }) {
    if (kind === 'precondition-failed') return `Nothing was written: ${this.#options.isNew ? 'this key exists already' : 'the key has changed'}.`;
    if (outcome === 'unknown') return `It is unknown whether this was written. ${sentence(message)} It is safe to retry.`;
    return `Nothing was written. ${sentence(message)}`;
  }
}

const condition = ({ tag }) => (tag ? { 'If-Match': tag } : { 'If-None-Match': '*' });

/** The key's newest version. If nothing changed, returns `known` without transferring the value. */
async function read(key, known) {
  const query = { consistency: consistency() };
  let response;
  try {
    response = await request(`kv/${inPath(key)}`, { query, cache: 'no-store', headers: known?.tag ? { 'If-None-Match': known.tag } : {} });
  } catch (error) {
    if (error.kind === 'key-not-found') return ABSENT;
    throw error;
  }
  if (response.status === 304) return known;
  const header = name => response.headers.get(`quorate-${name}`);
  const bytes = new Uint8Array(await response.arrayBuffer().catch(noResponse));
  const revision = Number(header('mod-revision'));
  const writer = (await writers([revision])).get(revision);
  // A compressing proxy makes the tag weak, and a weak tag never matches in a write.
  const tag = response.headers.get('ETag').replace(/^W\//, '');
  return { tag, bytes, revision, created: Number(header('create-revision')), number: Number(header('version')), lease: header('lease'), writer };
}
