// A value is bytes. It never passes through JSON.parse, which would round 9007199254740993 and drop a repeated name.

import { dump, hexDigits } from './hex.js';
import { decode, encryption, outline, summary } from './kubernetes.js';

const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]|[^\s"{}[\],:]+/g;
/** A text area would change a carriage return, and hide the other control characters. */
const NOT_EDITABLE = /[\0-\x08\x0b-\x1f\x7f]/;
const DEPTH_INDENTED_MAX = 32;

const encoder = new TextEncoder();
const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/** Parses an API response, keeping each `value` member as raw JSON text. */
export function parseResponse(text) {
  let [kept, copied, depth, isValue, previous] = ['', 0, 0, false, ''];
  for (const { 0: token, index } of text.matchAll(TOKEN)) {
    if (isValue) {
      if (depth === 0) [kept, copied] = [kept + text.slice(copied, index), index];
      depth += nesting(token);
      const end = index + token.length;
      if (depth === 0) [kept, copied, isValue] = [kept + JSON.stringify(text.slice(copied, end)), end, false];
    } else {
      isValue = token === ':' && previous === '"value"';
    }
    previous = token;
  }
  return JSON.parse(kept + text.slice(copied));
}

const nesting = token => (token === '{' || token === '[' ? 1 : token === '}' || token === ']' ? -1 : 0);

/** The value of an item that `parseResponse` has read. */
export function ofItem(item) {
  return 'value_base64' in item ? Uint8Array.from(atob(item.value_base64), byte => byte.charCodeAt(0)) : encoder.encode(item.value);
}

/** `{format, text}`, in the most readable format from which `toBytes` makes the same bytes again. */
export function toText(bytes) {
  const text = editable(bytes);
  if (text === null) return { format: 'hex', text: hex(bytes) };
  return { format: text === text.trim() && isJson(text) ? 'json' : 'text', text };
}

/** The bytes as text; null if a text area cannot hold them. */
export function editable(bytes) {
  try {
    const text = decoder.decode(bytes);
    return NOT_EDITABLE.test(text) ? null : text;
  } catch {
    return null;
  }
}

/** Whether the bytes are better shown by the viewer than as text. */
export const isBinary = bytes => editable(bytes) === null || encryption(bytes) !== null;

export function toBytes({ format, text }) {
  if (format !== 'hex') return encoder.encode(text);
  const digits = text.replace(/\s/g, '');
  if (digits.length % 2 || /[^0-9a-f]/i.test(digits)) throw new Error('each byte needs two hexadecimal digits, such as 00 or ff');
  return Uint8Array.from(digits.match(/../g) ?? [], pair => parseInt(pair, 16));
}

export function hex(bytes) {
  const before = index => (index === 0 ? '' : index % 16 ? ' ' : '\n');
  return hexDigits(bytes).map((digits, index) => before(index) + digits).join('');
}

export const areEqual = (one, other) => one.length === other.length && one.every((byte, index) => byte === other[index]);

export function isJson(text) {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** Valid JSON with one member on each line. Only white space changes. */
export function indented(json) {
  let [text, depth, previous] = ['', 0, ''];
  for (const [token] of json.matchAll(TOKEN)) {
    const [opened, closes] = [nesting(previous) > 0, nesting(token) < 0];
    depth += Number(opened) - Number(closes);
    if (opened !== closes || previous === ',') text += `\n${'  '.repeat(Math.min(depth, DEPTH_INDENTED_MAX))}`;
    text += token === ':' ? ': ' : token;
    previous = token;
  }
  return text;
}

/** The lines in which two values are compared. */
export function lines(bytes) {
  const object = decode(bytes);
  if (object?.isValid && !object.hasMore) {
    return [`apiVersion: ${object.apiVersion}`, `kind: ${object.kind}`, ...outline(object.nodes)];
  }
  if (isBinary(bytes)) return dump(bytes).map(({ offset, digits, ascii }) => `${offset} ${digits} ${ascii}`);
  const { format, text } = toText(bytes);
  return (format === 'json' ? indented(text) : text).split('\n');
}

/** A one-line preview of an item's value. */
export function preview(item, length = 160) {
  const start = 'value' in item ? null : ofItem({ value_base64: item.value_base64.slice(0, 4 * length) });
  const whole = item.value ?? summary(start) ?? editable(start) ?? dump(start).map(({ ascii }) => ascii).join('');
  return whole.slice(0, length).replace(/\s*\n\s*/g, ' ') + (whole.length > length ? '…' : '');
}
