//! A range in chunks at one revision: etcd's `RangeStream`. No state is held between chunks.

use prost::{Message as _, length_delimiter_len};
use quorate_core::StateRef;

use super::count::{RemainingCount, count_for};
use super::range::{each_at, find, limit_of, revisions_of};
use crate::api::{RangeRequest, RangeResponse, ResponseHeader};
use crate::{KvResult, Reserve};

/// The remainder of a range that is read in chunks.
#[derive(Clone, Debug)]
pub struct RangeStream {
    rest: RangeRequest,
    /// The number of keys in earlier chunks.
    sent: i64,
    /// The store's revision at the first chunk.
    first_revision: Option<i64>,
}

/// A response whose length is known, and whose values are not read yet. gRPC sends the length of a message before it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct MeasuredRange {
    /// The response without its keys.
    pub head: RangeResponse,
    /// What the keys add to its protobuf encoding.
    pub kvs_bytes: u64,
    /// A stream of exactly those keys.
    pub keys: RangeStream,
    /// The count that remains for the next page.
    pub remaining: Option<RemainingCount>,
}

impl RangeStream {
    /// Measures the response to a multi-key request [in key order](RangeRequest::is_in_key_order), reading no values.
    ///
    /// # Errors
    /// As [`range`](crate::range()).
    pub fn measure(
        state: &(impl StateRef + ?Sized),
        request: &RangeRequest,
        earlier: Option<&RemainingCount>,
    ) -> KvResult<MeasuredRange> {
        let (current, at) = revisions_of(state, request)?;
        let limit = limit_of(request);
        let field_len = |len: usize| 1 + length_delimiter_len(len) + len;
        let mut keys = 0;
        let mut kvs_bytes = 0;
        let mut last = request.key.clone();
        let mut more = false;
        each_at(state, &request.key_range(), at, limit, &mut |key, record| {
            more = keys == limit;
            if !more {
                let value =
                    if request.keys_only || record.value.is_empty() { 0 } else { field_len(record.value.len()) };
                let kv = record.without_value().into_kv(key);
                keys += 1;
                kvs_bytes += field_len(kv.encoded_len() + value) as u64;
                last = kv.key;
            }
            !more
        });
        let count = if more { count_for(state, request, at, earlier) } else { keys as u64 };
        let left = count.saturating_sub(keys as u64);
        let remaining = RemainingCount::new(request, current.cast_signed(), &last, left).filter(|_| more);
        let range_end = [&last[..], &[0]].concat().into();
        let rest =
            RangeRequest { range_end, revision: at.unwrap_or(current).cast_signed(), limit: 0, ..request.clone() };
        let head =
            RangeResponse { header: ResponseHeader::at(current), kvs: Vec::new(), more, count: count.cast_signed() };
        Ok(MeasuredRange { head, kvs_bytes, keys: Self { rest, sent: 0, first_revision: None }, remaining })
    }

    /// `None` if the request sorts or filters.
    pub fn new(request: RangeRequest) -> Option<Self> {
        request.is_in_key_order().then_some(Self { rest: request, sent: 0, first_revision: None })
    }

    /// Reads the next chunk, which ends with the key that takes it to `bytes_max`, and returns it with the remainder.
    /// Only the last chunk has a header, `more` and `count`: merged, the chunks are the response of
    /// [`range`](crate::range()).
    ///
    /// # Errors
    /// As [`range_within`](crate::range_within). A compaction may overtake the revision between two chunks.
    pub fn next(
        &self,
        state: &(impl StateRef + ?Sized),
        bytes_max: usize,
        reserve: Reserve<'_>,
    ) -> KvResult<(RangeResponse, Option<Self>)> {
        let (found, is_full) = find(state, &self.rest, None, bytes_max, reserve)?;
        let first_revision = self.first_revision.unwrap_or(found.header.unwrap_or_default().revision);
        let Some(last) = found.kvs.last().filter(|_| is_full) else {
            let header = Some(ResponseHeader { revision: first_revision, ..ResponseHeader::default() });
            return Ok((RangeResponse { header, count: self.sent + found.count, ..found }, None));
        };
        let keys = i64::try_from(found.kvs.len()).unwrap_or(i64::MAX);
        let mut rest = RangeRequest {
            key: [&last.key[..], &[0]].concat().into(),
            limit: (self.rest.limit.max(0) - keys).max(0),
            revision: if self.rest.revision > 0 { self.rest.revision } else { first_revision },
            ..self.rest.clone()
        };
        // After a key of the maximum length, the next one would be too long.
        rest.normalize();
        let chunk = RangeResponse { kvs: found.kvs, ..RangeResponse::default() };
        Ok((chunk, Some(Self { rest, sent: self.sent + keys, first_revision: Some(first_revision) })))
    }
}
