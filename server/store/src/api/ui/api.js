// Requests to the node that served this page. Their URLs are relative, so the API may be under any path.

import { parseResponse } from './value.js';

const ROOT = new URL('..', import.meta.url);
/** Longer than the node's wait for a quorum. */
const TIMEOUT_MS = 10_000;
const TOKEN_ITEM = `quorate-token ${ROOT.pathname}`;

/** The token lasts as long as the tab, or until a reload if the browser forbids storage. */
function stored(use) {
  try {
    return use(sessionStorage);
  } catch {
    return null;
  }
}

let token = stored(storage => storage.getItem(TOKEN_ITEM));
let [needsLogin, requestLogin] = [false, () => {}];

export const hasToken = () => token !== null;

export function keepToken(fresh) {
  [token, needsLogin] = [fresh, false];
  stored(storage => (fresh ? storage.setItem(TOKEN_ITEM, fresh) : storage.removeItem(TOKEN_ITEM)));
}

export const forgetToken = () => keepToken(null);

/** Calls `listener` when the node requires a new login. */
export const onUnauthenticated = listener => (requestLogin = listener);

/** An API error. The kind `no-response` means that no response arrived. */
export class Problem extends Error {
  constructor({ type = '', detail, outcome }) {
    super(detail);
    this.kind = type.split(':').pop();
    this.outcome = outcome;
    /** The user lacks a permission. An unknown host name also gives `forbidden`. */
    this.isDenied = this.kind === 'forbidden' && detail.startsWith('permission denied');
  }
}

/** The values of `query` are percent-encoded already. Those that are null or empty are left out. */
export function url(path, query = {}) {
  const pairs = Object.entries(query).filter(([, value]) => value != null && value !== '').map(pair => pair.join('='));
  return ROOT + path + (pairs.length ? `?${pairs.join('&')}` : '');
}

/**
 * Returns a successful or 304 response, and otherwise throws a `Problem`. An `isOpen` route needs no authentication and
 * gets no token. While the page waits for a login, no other request is sent.
 */
export async function request(path, { query, signal = AbortSignal.timeout(TIMEOUT_MS), isOpen = false, headers, ...options } = {}) {
  if (needsLogin && !isOpen) {
    throw new Problem({ type: 'unauthenticated', detail: 'authentication is required', outcome: 'not-applied' });
  }
  const sent = token;
  if (sent && !isOpen) headers = { ...headers, Authorization: `Bearer ${sent}` };
  const response = await fetch(url(path, query), { signal, headers, ...options }).catch(noResponse);
  if (response.ok || response.status === 304) return response;
  const problem = await response.json().catch(() => null);
  // A body that is not a problem document comes from a proxy.
  const error = problem?.detail ? new Problem(problem) : noResponseError(`the response has the status ${response.status}`);
  if (error.kind === 'unauthenticated' && !isOpen && sent === token) {
    forgetToken();
    needsLogin = true;
    requestLogin();
  }
  throw error;
}

/** Handles a click on a download link. A link cannot carry a token, so with a token the file is fetched whole first. */
export async function download(event) {
  if (!token) return;
  event.preventDefault();
  const { href, download: name } = event.currentTarget;
  try {
    const response = await request(href.slice(ROOT.href.length), { signal: null });
    const file = URL.createObjectURL(await response.blob().catch(noResponse));
    Object.assign(document.createElement('a'), { href: file, download: name }).click();
    setTimeout(() => URL.revokeObjectURL(file), 60_000);
  } catch (error) {
    if (error.kind !== 'unauthenticated') alert(`${name} was not downloaded: ${error.message}`);
  }
}

export async function get(path, query) {
  const response = await request(path, { query });
  return parseResponse(await response.text().catch(noResponse));
}

const noResponseError = detail => new Problem({ type: 'no-response', detail, outcome: 'unknown' });

export function noResponse() {
  throw noResponseError('the node does not respond');
}
