// Reads the keys under a prefix a page at a time, for counts and searches. The node does bounded work for each request
// and checks the user's permissions, and the caller decides when to stop.

import { noResponse, request } from './api.js';
import { consistency } from './health.js';
import { encode } from './key.js';
import { parseResponse } from './value.js';

/** The most that the node allows. It also ends a page at 4 MiB. */
const PAGE_KEYS = 1000;

/** `{items, next, size}`. `next` is the `after` of the next page, and null at the end. */
export async function readPage(prefix, after, { withValues = false, signal }) {
  const query = { prefix: encode(prefix), limit: PAGE_KEYS, keys_only: !withValues, after, consistency: consistency() };
  const response = await request('kv', { query, signal: AbortSignal.any([signal, AbortSignal.timeout(10_000)]) });
  const text = await response.text().catch(noResponse);
  const { items, next } = withValues ? parseResponse(text) : JSON.parse(text);
  return { items, next, size: text.length };
}
