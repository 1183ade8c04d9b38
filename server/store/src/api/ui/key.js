// A key is any bytes. Here it is a string of one character per byte, so it sorts and splits as in the store.

/** Invisible and bidirectional control characters, and the backslash that escapes them. */
const HIDDEN = /[\p{C}\p{Zl}\p{Zp}\\]/u;
const ONE_CHARACTER = /[\xc2-\xdf][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}|[\xf0-\xf4][\x80-\xbf]{3}|[^]/g;

const hex = character => character.charCodeAt(0).toString(16).padStart(2, '0');
const byte = (_, digits) => String.fromCharCode(parseInt(digits, 16));
const utf8 = text => Array.from(new TextEncoder().encode(text), code => String.fromCharCode(code)).join('');

/** From the percent-encoded form of the API. */
export const decode = encoded => utf8(encoded).replace(/%([0-9a-f]{2})/gi, byte);

/** For a query or a link. */
export const encode = key => key.replace(/[^A-Za-z0-9._~/-]/g, character => `%${hex(character).toUpperCase()}`);

/** For a path, where a browser would shorten `a/../b` to `b`. */
export function inPath(key) {
  if (key === '.' || key === '..') throw new Error(`a browser cannot name the key "${key}" in a URL: use the command line`);
  return /(^|\/)\.\.?(\/|$)/.test(key) ? encode(key).replaceAll('/', '%2F') : encode(key);
}

/** Formats a key. Bytes that are not visible UTF-8 become `\x00`, and a backslash is doubled. */
export function label(key) {
  return key.replace(ONE_CHARACTER, bytes => {
    const escaped = bytes === '\\' ? '\\\\' : [...bytes].map(character => `\\x${hex(character)}`).join('');
    try {
      const character = decodeURIComponent(encode(bytes));
      return HIDDEN.test(character) ? escaped : character;
    } catch {
      return escaped;
    }
  });
}

/** The reverse of `label`. */
export const typed = text => utf8(text).replace(/\\x([0-9a-f]{2})|\\\\/gi, (all, digits) => (digits ? byte(all, digits) : '\\'));

/** The route of a view. */
export const link = (view, key) => `#${view}/${encode(key)}`;
