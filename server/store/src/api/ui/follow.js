// Follows a watch across reconnects without gaps. Above a readable rate it samples, and says so, which bounds the cost
// for the node and the browser.

import { Problem, noResponse, request } from './api.js';
import { encode } from './key.js';
import { parseResponse } from './value.js';

/** The maximum to read per second. */
const BUDGET = { changes: 300, characters: 4 << 20 };
const REST_MS = 5000;
const RETRY_MS = 1000;
/** An idle watch reports its progress every 5 s. */
const SILENCE_MAX_MS = 15_000;

class TooFast extends Error {}

/**
 * Runs until `signal` aborts. `position.next` is the next expected revision, or null to start from now. `listener` has
 * `changes(list)`, `skipped(from, to)` and `state(tone, text)`.
 */
export async function follow(prefix, position, signal, listener) {
  while (!signal.aborted) {
    let pauseMs = RETRY_MS;
    try {
      if (!document.hidden) await connect(prefix, position, signal, listener);
    } catch (error) {
      if (signal.aborted) return;
      if (error.isDenied) return listener.state('none', 'You lack permission to read these keys.');
      if (error instanceof TooFast || error.kind === 'compacted') {
        [position.skipsFrom, position.next] = [position.skipsFrom ?? position.next, null];
      }
      if (error instanceof TooFast) {
        pauseMs = REST_MS;
        listener.state('warn', `Too many changes to show them all: taking a sample every ${REST_MS / 1000} s. Choose a longer prefix.`);
      } else if (!document.hidden) {
        listener.state('bad', `Retrying: ${error.message}`);
      }
    }
    await new Promise(resolve => setTimeout(resolve, pauseMs));
  }
}

async function connect(prefix, position, signal, listener) {
  const connection = new AbortController();
  const close = () => connection.abort();
  signal.addEventListener('abort', close, { signal: connection.signal });
  document.addEventListener('visibilitychange', close, { signal: connection.signal });
  let silence = setTimeout(close, SILENCE_MAX_MS);
  try {
    const response = await request(`watch?prefix=${encode(prefix)}${position.next ? `&from_revision=${position.next}` : ''}`, { signal: connection.signal });
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    const take = lineHandler(position, listener);
    for (let rest = ''; ;) {
      const { done, value } = await reader.read().catch(noResponse);
      if (done) throw new Error('the node has ended the watch');
      clearTimeout(silence);
      silence = setTimeout(close, SILENCE_MAX_MS);
      const lines = (rest + value).split('\n');
      rest = lines.pop();
      lines.filter(Boolean).forEach(take);
    }
  } finally {
    clearTimeout(silence);
    close();
  }
}

/**
 * Returns the line handler for one connection. It passes on only whole revisions, because a watch resumes at a revision
 * boundary.
 */
function lineHandler(position, listener) {
  let [revision, spent] = [[], { since: -Infinity }];
  return line => {
    const event = parseResponse(line);
    if (event.type === 'error') throw new Problem(event.problem);
    if (event.type === 'progress') position.next = Math.max(position.next, event.revision + 1);
    if (event.type === 'watching') {
      if (position.skipsFrom && position.skipsFrom <= event.revision) listener.skipped(position.skipsFrom, event.revision);
      [position.skipsFrom, position.next] = [null, position.next ?? event.revision + 1];
      listener.state('good', `Watching from revision ${position.next.toLocaleString('en')}.`);
    }
    if (event.type !== 'put' && event.type !== 'delete') return;
    revision.push(event);
    if (event.last) {
      listener.changes(revision);
      [revision, position.next] = [[], event.mod_revision + 1];
    }
    if (performance.now() - spent.since > 1000) spent = { since: performance.now(), changes: 0, characters: 0 };
    spent.changes++;
    spent.characters += line.length;
    if (spent.changes > BUDGET.changes || spent.characters > BUDGET.characters) throw new TooFast();
  };
}
