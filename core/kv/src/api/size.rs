//! Estimates the decoded size of a transaction: an operation of a few encoded bytes takes hundreds in memory.

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

use super::TxnRequest;

/// The decoder rejects deeper messages.
const DEPTH_MAX: u32 = 50;
/// The fields of a transaction that have operations, and the field of an operation that has a transaction.
const OPERATIONS: [u32; 2] = [2, 3];
const INNER_TXN: u32 = 4;

impl TxnRequest {
    /// Counts the comparisons and operations at all levels, without allocating. Stops at malformed input.
    pub fn count_parts(encoded: &[u8]) -> usize {
        parts(encoded, DEPTH_MAX)
    }
}

fn parts(txn: &[u8], depth_left: u32) -> usize {
    let inner = |op| messages(op).filter(|(tag, _)| *tag == INNER_TXN).map(|(_, txn)| parts(txn, depth_left - 1)).sum();
    messages(txn).map(|(tag, part)| 1 + if OPERATIONS.contains(&tag) && depth_left > 0 { inner(part) } else { 0 }).sum()
}

/// The length-delimited fields of a message, with their numbers.
fn messages(mut bytes: &[u8]) -> impl Iterator<Item = (u32, &[u8])> {
    std::iter::from_fn(move || {
        while !bytes.is_empty() {
            let (tag, kind) = decode_key(&mut bytes).ok()?;
            if kind == WireType::LengthDelimited {
                let len = usize::try_from(decode_varint(&mut bytes).ok()?).ok()?;
                return Some((tag, bytes.split_off(..len)?));
            }
            skip_field(kind, tag, &mut bytes, DecodeContext::default()).ok()?;
        }
        None
    })
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;
    use crate::api::{Compare, PutRequest, Request};

    #[test]
    fn part_count_includes_nested_transactions_but_not_values() {
        let flat = TxnRequest { compare: vec![Compare::default(); 3], ..TxnRequest::default() };
        let put = Request::Put(PutRequest { value: flat.encode_to_vec().into(), lease: 7, ..PutRequest::default() });
        let outer = TxnRequest { success: vec![put.into()], failure: vec![Request::Txn(flat.clone()).into()], ..flat };
        let encoded = outer.encode_to_vec();
        assert_eq!(TxnRequest::count_parts(&encoded), 3 + 1 + 1 + 3);
        assert!((0..encoded.len()).all(|len| TxnRequest::count_parts(&encoded[..len]) < 8));
    }
}
