// Finds the keys under a prefix whose name or value contains a text. The store has no index for this, so the page scans
// the keys in bounded runs, which the user can stop and continue.

import { button, form, h, keyInput, show } from './dom.js';
import { count, plural } from './format.js';
import { decode, label, link, typed } from './key.js';
import { failure } from './poll.js';
import { readPage } from './scan.js';

/** A run ends after the page that reaches one of these. */
const RUN = { keys: 100_000, size: 64 << 20, matches: 200 };
const MATCHES_SHOWN_MAX = 1200;
const CONTEXT_BYTES = 20;

export class Search {
  #text = keyInput({ id: 'search', placeholder: 'Search within keys…', 'aria-label': 'Search within keys' });
  #inValues = h('input', { id: 'search-values', type: 'checkbox', onchange: () => this.restart() });
  #results = h('div', { id: 'found' });
  /** `{prefix, pattern, withValues, after, keys, matches, isDone, error}`; null without a search. */
  #state = null;
  /** Aborts the current run; null between runs. */
  #run = null;
  #options;

  /** `prefix()` is where to search. `onToggle(isActive)` is called when results appear and disappear. */
  constructor(signal, options) {
    this.#options = options;
    this.#text.oninput = () => this.#text.value || this.restart();
    this.element = h('div',
      form('form.bar.search', () => this.restart(), this.#text, h('label', this.#inValues, 'values'),
        h('button', { id: 'find' }, 'Find')),
      this.#results);
    signal.addEventListener('abort', () => this.#run?.abort());
  }

  /** Starts a search for the current input, or ends the search if that is empty. */
  restart() {
    this.#run?.abort();
    // Bytes from 0x80 on are parts of UTF-8 characters, so only ASCII letters have another case.
    const either = byte => (/[a-z]/i.test(byte)
      ? `[${byte.toLowerCase()}${byte.toUpperCase()}]`
      : `\\x${byte.charCodeAt(0).toString(16).padStart(2, '0')}`);
    const pattern = new RegExp([...typed(this.#text.value)].map(either).join(''));
    const [prefix, withValues] = [this.#options.prefix(), this.#inValues.checked];
    this.#state = this.#text.value ? { prefix, pattern, withValues, after: null, keys: 0, matches: [] } : null;
    this.#options.onToggle(this.#state !== null);
    if (this.#state) this.#continue();
    else show(this.#results);
  }

  clear() {
    this.#text.value = '';
    this.restart();
  }

  async #continue() {
    const [state, run] = [this.#state, (this.#run = new AbortController())];
    const spent = { keys: 0, size: 0, matches: 0 };
    state.error = null;
    try {
      while (!state.isDone && Object.keys(RUN).every(what => spent[what] < RUN[what])) {
        this.#draw();
        const began = performance.now();
        const { items, next, size } = await readPage(state.prefix, state.after, { ...state, signal: run.signal });
        const matches = items.map(item => match(item, state)).filter(Boolean);
        Object.assign(state, { after: next, isDone: !next, keys: state.keys + items.length });
        state.matches.push(...matches);
        spent.keys += items.length;
        spent.size += size;
        spent.matches += matches.length;
        // The pause leaves at least half of the time to other clients.
        if (next) await new Promise(resolve => setTimeout(resolve, performance.now() - began));
        run.signal.throwIfAborted();
      }
    } catch (error) {
      if (!run.signal.aborted) state.error = error;
    }
    if (this.#run !== run) return;
    this.#run = null;
    if (this.#state) this.#draw();
  }

  #draw() {
    const { keys, matches, isDone, error } = this.#state;
    const phase = this.#run ? 'Searching' : isDone ? 'Done' : 'Paused';
    const first = Math.max(0, matches.length - MATCHES_SHOWN_MAX);
    const row = ({ key, name, value }) =>
      h('a.match.mono', { href: link('keys', key), 'data-id': key }, marked(name), value && h('small', marked(value)));
    show(this.#results,
      h('div.bar.state',
        h('span.muted', { id: 'search-state', role: 'status' },
          `${phase}: ${count(matches.length)} found in ${plural(keys, 'key')}`,
          first > 0 && `; the first ${count(first)} are no longer shown`),
        h('span.actions',
          this.#run && button('Stop', () => this.#run?.abort(), { id: 'search-stop' }),
          !this.#run && !isDone && button('Continue', () => this.#continue(), { id: 'search-continue' }),
          button('Close', () => this.clear(), { id: 'search-close' }))),
      error && failure(error),
      h('div.matches', matches.slice(first).map(row)));
  }
}

/** `{key, name, value}` if the item matches. `name` and `value` are the texts before, in and after the match. */
function match(item, { pattern, withValues }) {
  const key = decode(item.key);
  const inName = pattern.exec(key);
  if (inName) return { key, name: around(inName, key.length).map(label) };
  const inValue = withValues && pattern.exec('value_base64' in item ? atob(item.value_base64) : byteString(item.value));
  const readable = bytes => label(bytes).replace(/\\\\|\\x../g, escape => (escape.length > 2 ? '·' : '\\'));
  // The copy lets go of the value, which a slice would keep in memory.
  return inValue && { key, name: [label(key)], value: structuredClone(around(inValue, CONTEXT_BYTES).map(readable)) };
}

/** One character for each byte of the text's UTF-8. */
const byteString = text => text.replace(/[^\0-\x7f]+/g, run => decode(run));

function around({ 0: found, index, input }, context) {
  const end = index + found.length;
  return [input.slice(Math.max(0, index - context), index), found, input.slice(end, end + context)];
}

const marked = ([before, found, after]) => [before, found && h('mark', found), after];
