// Requests to the node that served this page. Their URLs are relative, so the API may be under any path.

import { parseAnswer } from './value.js';

const ROOT = new URL('..', import.meta.url);
/** Longer than the node waits for a quorum. */
const PATIENCE_MS = 10_000;
const TOKEN_ITEM = `quorate-token ${ROOT.pathname}`;

/** The token lasts as long as the tab. A browser may forbid storage: then until the page is loaded again. */
function stored(use) {
  try {
    return use(sessionStorage);
  } catch {
    return null;
  }
}

let token = stored(storage => storage.getItem(TOKEN_ITEM));
let [isRefused, whenRefused] = [false, () => {}];

export const hasToken = () => token !== null;

export function keepToken(fresh) {
  [token, isRefused] = [fresh, false];
  stored(storage => (fresh ? storage.setItem(TOKEN_ITEM, fresh) : storage.removeItem(TOKEN_ITEM)));
}

export const forgetToken = () => keepToken(null);

/** Calls `listener` when the node demands a login, or another one. */
export const onRefusedLogin = listener => (whenRefused = listener);

/** An error of the API, or with the kind `no-answer` the lack of any answer. */
export class Problem extends Error {
  constructor({ type = '', detail, outcome }) {
    super(detail);
    this.kind = type.split(':').pop();
    this.outcome = outcome;
    /** The user lacks a right. A browser that uses an unknown host name is forbidden, too. */
    this.isDenied = this.kind === 'forbidden' && detail.startsWith('permission denied');
  }
}

/** The values of `query` are percent-encoded already. Those that are null or empty are left out. */
export function url(path, query = {}) {
  const pairs = Object.entries(query).filter(([, value]) => value != null && value !== '').map(pair => pair.join('='));
  return ROOT + path + (pairs.length ? `?${pairs.join('&')}` : '');
}

/**
 * The response if it is a success or "not modified"; else throws a `Problem`. A route that `isOpen` needs no login, and gets no token.
 * While the page waits for a login, nothing else is sent.
 */
export async function request(path, { query, signal = AbortSignal.timeout(PATIENCE_MS), isOpen = false, headers, ...options } = {}) {
  if (isRefused && !isOpen) throw new Problem({ type: 'unauthenticated', detail: 'log in first', outcome: 'not-applied' });
  const sent = token;
  if (sent && !isOpen) headers = { ...headers, Authorization: `Bearer ${sent}` };
  const response = await fetch(url(path, query), { signal, headers, ...options }).catch(noAnswer);
  if (response.ok || response.status === 304) return response;
  const problem = await response.json().catch(() => null);
  // What is no problem document comes from a proxy.
  const error = problem?.detail ? new Problem(problem) : silence(`the answer has the status ${response.status}`);
  if (error.kind === 'unauthenticated' && !isOpen && sent === token) {
    forgetToken();
    isRefused = true;
    whenRefused();
  }
  throw error;
}

/** Handles a click on a link that downloads from the API. A link cannot carry a token, so with one the browser gets the whole file first. */
export async function download(event) {
  if (!token) return;
  event.preventDefault();
  const { href, download: name } = event.currentTarget;
  try {
    const response = await request(href.slice(ROOT.href.length), { signal: null });
    const file = URL.createObjectURL(await response.blob().catch(noAnswer));
    Object.assign(document.createElement('a'), { href: file, download: name }).click();
    setTimeout(() => URL.revokeObjectURL(file), 60_000);
  } catch (error) {
    if (error.kind !== 'unauthenticated') alert(`${name} was not downloaded: ${error.message}`);
  }
}

export async function get(path, query) {
  const response = await request(path, { query });
  return parseAnswer(await response.text().catch(noAnswer));
}

const silence = detail => new Problem({ type: 'no-answer', detail, outcome: 'unknown' });

export function noAnswer() {
  throw silence('the node does not answer');
}
