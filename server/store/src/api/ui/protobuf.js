// Splits a protobuf message into its fields, without a schema. Any input is safe: the work is linear and bounded.

const [VARINT, FIXED_64, LENGTH_DELIMITED, FIXED_32] = [0, 1, 2, 5];
const FIELD_NUMBER_MAX = 2 ** 29 - 1;
const VARINT_BYTES_MAX = 10;

/**
 * Returns `{fields, isValid, hasMore}`, with at most `fieldsMax` fields. A field is `{number, integer}`, with a BigInt,
 * or `{number, bytes}`. An invalid message has the fields before the error, and what there is of a truncated one.
 */
export function split(bytes, fieldsMax) {
  const fields = [];
  let at = 0;
  const varint = () => {
    let value = 0n;
    for (let index = 0; index < VARINT_BYTES_MAX && at < bytes.length; index++) {
      const byte = bytes[at++];
      value |= BigInt(byte & 0x7f) << BigInt(7 * index);
      if (byte < 0x80) return BigInt.asIntN(64, value);
    }
    return null;
  };
  const readField = () => {
    const tag = Number(varint() ?? 0);
    const [number, type] = [Math.floor(tag / 8), tag % 8];
    if (number < 1 || number > FIELD_NUMBER_MAX) return false;
    if (type === VARINT) {
      const integer = varint();
      if (integer !== null) fields.push({ number, integer });
      return integer !== null;
    }
    const length = type === LENGTH_DELIMITED ? Number(varint() ?? -1) : { [FIXED_64]: 8, [FIXED_32]: 4 }[type];
    if (!(length >= 0)) return false;
    fields.push({ number, bytes: bytes.subarray(at, at + length) });
    at += length;
    return at <= bytes.length;
  };
  while (at < bytes.length && fields.length < fieldsMax) {
    if (!readField()) return { fields, isValid: false, hasMore: false };
  }
  return { fields, isValid: true, hasMore: at < bytes.length };
}
