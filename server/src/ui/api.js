// Requests to the node that served this page. Their URLs are relative, so the API may be under any path.

import { parseAnswer } from './value.js';

const ROOT = new URL('..', import.meta.url);
/** Longer than the node waits for a quorum. */
const PATIENCE_MS = 10_000;

/** An error of the API, or with the kind `no-answer` the lack of any answer. */
export class Problem extends Error {
  constructor({ type = '', detail, outcome }) {
    super(detail);
    this.kind = type.split(':').pop();
    this.outcome = outcome;
  }
}

/** The values of `query` are percent-encoded already. Those that are null or empty are left out. */
export function url(path, query = {}) {
  const pairs = Object.entries(query).filter(([, value]) => value != null && value !== '').map(pair => pair.join('='));
  return ROOT + path + (pairs.length ? `?${pairs.join('&')}` : '');
}

/** The response if it is a success or "not modified"; else throws a `Problem`. */
export async function request(path, { query, signal = AbortSignal.timeout(PATIENCE_MS), ...options } = {}) {
  const response = await fetch(url(path, query), { signal, ...options }).catch(noAnswer);
  if (response.ok || response.status === 304) return response;
  const problem = await response.json().catch(() => null);
  // What is no problem document comes from a proxy.
  throw problem?.detail ? new Problem(problem) : silence(`the answer has the status ${response.status}`);
}

export async function get(path, query) {
  const response = await request(path, { query });
  return parseAnswer(await response.text().catch(noAnswer));
}

const silence = detail => new Problem({ type: 'no-answer', detail, outcome: 'unknown' });

export function noAnswer() {
  throw silence('the node does not answer');
}
