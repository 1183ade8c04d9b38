// Decodes what Kubernetes stores: `k8s\0`, then a protobuf `runtime.Unknown` with the type and the object.
//
// The result is a tree of nodes: `{name, text}` or `{name, children}`. An element of a list has the name `-`.

import { hexDigits } from './hex.js';
import { FIELDS, messageOf } from './kubernetes-names.js';
import { split } from './protobuf.js';

const MAGIC = 'k8s\0';
/** The API server's prefix for encryption at rest: the provider, its version, and the name of the key. */
const ENCRYPTED = /^k8s:enc:(?:([\w-]+):v\d+:([ -9;-~]*):)?/;
const HEAD_BYTES = 300;

const FIELDS_MAX = 5000;
const DEPTH_MAX = 20;
const TEXT_BYTES_MAX = 8192;
const HEX_BYTES_MAX = 32;
/** Go's zero time, which is 0001-01-01. */
const ZERO_TIME_S = -62135596800n;
const CONTROL = /[\0-\x08\x0b\x0c\x0e-\x1f\x7f]/;

const head = bytes => String.fromCharCode(...bytes.subarray(0, HEAD_BYTES));

/** `{provider, key}` for an encrypted value, otherwise null. Both are undefined if the prefix is unusual. */
export function encryption(bytes) {
  const found = head(bytes).match(ENCRYPTED);
  return found && { provider: found[1], key: found[2] };
}

/** `{apiVersion, kind, name, namespace}`, or null if this is no object. The first bytes of a value are enough. */
export function identify(bytes) {
  if (!head(bytes).startsWith(MAGIC)) return null;
  const envelope = bytes.subarray(MAGIC.length);
  const [type, metadata] = [part(envelope, 1), part(part(envelope, 2), 1)];
  const word = (message, number) => utf8(part(message, number).subarray(0, HEAD_BYTES)) ?? '';
  const kind = word(type, 2);
  return kind ? { apiVersion: word(type, 1), kind, name: word(metadata, 1), namespace: word(metadata, 3) } : null;
}

/** What `identify` returns, with `nodes`, `isValid` and `hasMore`; or null. */
export function decode(bytes) {
  const identity = identify(bytes);
  if (!identity) return null;
  const envelope = bytes.subarray(MAGIC.length);
  const state = { fieldsLeft: FIELDS_MAX, isValid: split(envelope, FIELDS_MAX).isValid, hasMore: false };
  const nodes = message(part(envelope, 2), messageOf(identity.apiVersion, identity.kind), 0, state);
  return { ...identity, nodes, isValid: state.isValid, hasMore: state.hasMore };
}

/** One line, such as "Pod default/web-0". Null for other values. */
export function summary(bytes) {
  if (encryption(bytes)) return 'Encrypted by Kubernetes';
  const object = identify(bytes);
  return object && `${object.kind} ${[object.namespace, object.name].filter(Boolean).join('/')}`;
}

/** The nodes as indented lines, for a diff. */
export function outline(nodes, indent = '') {
  return nodes.flatMap(({ name, text, children }) => {
    const label = indent + (name === '-' ? name : `${name}:`);
    if (children) return [label, ...outline(children, `${indent}  `)];
    const lines = text.split('\n');
    return lines.length > 1 ? [label, ...lines.map(line => `${indent}  ${line}`)] : [`${label} ${text}`];
  });
}

/** A field among the first few of a message. */
const find = (bytes, number) => split(bytes, 8).fields.find(field => field.number === number);
const part = (bytes, number) => find(bytes, number)?.bytes ?? new Uint8Array();

function message(bytes, type, depth, state) {
  const { fields, isValid, hasMore } = split(bytes, state.fieldsLeft);
  state.fieldsLeft -= fields.length;
  state.isValid &&= isValid;
  state.hasMore ||= hasMore;
  return [...Map.groupBy(fields, field => field.number)].flatMap(([number, all]) => {
    const known = FIELDS.get(type)?.get(number) ?? { name: `#${number}`, type: 'any' };
    const { name } = known;
    if (known.type === 'map' || known.type === 'quantities') {
      const valueType = known.type === 'map' ? 'string' : 'Quantity';
      const entry = ({ bytes = new Uint8Array() }) =>
        ({ name: scalar(part(bytes, 1)), ...value({ bytes: part(bytes, 2) }, valueType, depth, state) });
      return { name, children: all.map(entry).map(showEmpty) };
    }
    const values = all.map(field => value(field, known.type, depth + 1, state));
    if (known.isList || all.length > 1) return { name, children: values.map(one => showEmpty({ name: '-', ...one })) };
    // Kubernetes also writes the fields that are not set.
    return isEmpty(values[0]) ? [] : { name, ...values[0] };
  });
}

const isEmpty = ({ text, children }) => !text && !children?.length;
const showEmpty = node => (isEmpty(node) ? { name: node.name, text: node.children ? '{}' : '""' } : node);

/** `{text}` or `{children}`. */
function value({ integer, bytes }, type, depth, state) {
  if (!bytes) return { text: String(type === 'bool' ? integer !== 0n : integer) };
  if (type === 'string') return { text: scalar(bytes) };
  if (type === 'Quantity' || type === 'json') return { text: scalar(part(bytes, 1)) };
  if (type === 'Time') return { text: timestamp(bytes) };
  if (type === 'IntOrString') {
    return { text: find(bytes, 1)?.integer ? scalar(part(bytes, 3)) : String(find(bytes, 2)?.integer ?? 0) };
  }
  const isMessage = depth <= DEPTH_MAX && (FIELDS.has(type) || looksLikeMessage(bytes));
  return isMessage ? { children: message(bytes, type, depth, state) } : { text: scalar(bytes) };
}

/** Many short words are valid messages too, but few messages lack a byte below 0x20. */
function looksLikeMessage(bytes) {
  return bytes.subarray(0, HEAD_BYTES).some(byte => byte < 0x20) && split(bytes, FIELDS_MAX).isValid;
}

function timestamp(bytes) {
  const [seconds, nanos = 0n] = [1, 2].map(number => find(bytes, number)?.integer);
  if (seconds === undefined || seconds === ZERO_TIME_S) return '';
  const date = new Date(Number(seconds * 1000n + nanos / 1_000_000n));
  return Number.isNaN(date.getTime()) ? `${seconds} s` : date.toISOString().replace('.000', '');
}

/** Text if it is readable, and otherwise hexadecimal digits. Long values are cut. */
function scalar(bytes) {
  const text = utf8(bytes.subarray(0, TEXT_BYTES_MAX), bytes.length > TEXT_BYTES_MAX);
  const [shown, shownBytes] = text === null
    ? [`0x${hexDigits(bytes.subarray(0, HEX_BYTES_MAX)).join('')}`, HEX_BYTES_MAX]
    : [text, TEXT_BYTES_MAX];
  return bytes.length > shownBytes ? `${shown}… (${bytes.length.toLocaleString('en')} bytes)` : shown;
}

/** Null unless the bytes are readable. If they are cut, their last character may be incomplete. */
function utf8(bytes, isCut = false) {
  try {
    const text = new TextDecoder('utf-8', { fatal: true }).decode(bytes, { stream: isCut });
    return CONTROL.test(text) ? null : text;
  } catch {
    return null;
  }
}
