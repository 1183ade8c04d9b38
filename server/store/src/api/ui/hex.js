// Bytes as hexadecimal digits.

const DIGITS = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, '0'));
const ASCII = DIGITS.map((_, byte) => (byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : '.'));

export const hexDigits = bytes => Array.from(bytes, byte => DIGITS[byte]);

/** Rows `{offset, digits, ascii}` as `hexdump -C` prints them. The bytes begin at the offset `start` of their value. */
export function dump(bytes, { start = 0, rowBytes = 16 } = {}) {
  return Array.from({ length: Math.ceil(bytes.length / rowBytes) }, (_, row) => {
    let [digits, ascii] = ['', ''];
    for (const byte of bytes.subarray(row * rowBytes, (row + 1) * rowBytes)) {
      digits += `${DIGITS[byte]} `;
      ascii += ASCII[byte];
    }
    const offset = (start + row * rowBytes).toString(16).padStart(6, '0');
    return { offset, digits: digits.padEnd(3 * rowBytes), ascii };
  });
}
