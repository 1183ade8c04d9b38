//! A range in chunks, all at one revision: etcd's `RangeStream`. Each chunk may be read from a later state, so no state is held between them.

use quorate_core::StateRef;

use crate::api::{RangeRequest, RangeResponse, ResponseHeader};
use crate::range::find;
use crate::{Refusal, Reserve};

/// What is left of a range that is read in chunks.
#[derive(Clone, Debug)]
pub struct RangeStream {
    rest: RangeRequest,
    /// The number of keys in earlier chunks.
    sent: i64,
    /// The store's revision at the first chunk.
    began_at: Option<i64>,
}

impl RangeStream {
    /// `None` if the request sorts or filters.
    pub fn new(request: RangeRequest) -> Option<Self> {
        request.is_in_key_order().then_some(Self { rest: request, sent: 0, began_at: None })
    }

    /// Reads the next chunk, which ends with the key that takes it to `bytes_max`, and returns it with what is left. Only the last chunk has a header,
    /// `more` and `count`: merged, the chunks are the response of [`range`](crate::range).
    ///
    /// # Errors
    /// As [`range_within`](crate::range_within). A compaction may overtake the revision between two chunks.
    pub fn next(
        &self,
        state: &(impl StateRef + ?Sized),
        bytes_max: usize,
        reserve: Reserve<'_>,
    ) -> Result<(RangeResponse, Option<Self>), Refusal> {
        let (found, is_full) = find(state, &self.rest, None, bytes_max, reserve)?;
        let began_at = self.began_at.unwrap_or(found.header.unwrap_or_default().revision);
        let Some(last) = found.kvs.last().filter(|_| is_full) else {
            let header = Some(ResponseHeader { revision: began_at, ..ResponseHeader::default() });
            return Ok((RangeResponse { header, count: self.sent + found.count, ..found }, None));
        };
        let keys = i64::try_from(found.kvs.len()).unwrap_or(i64::MAX);
        let rest = RangeRequest {
            key: [&last.key[..], &[0]].concat().into(),
            limit: (self.rest.limit.max(0) - keys).max(0),
            revision: if self.rest.revision > 0 { self.rest.revision } else { began_at },
            ..self.rest.clone()
        };
        let chunk = RangeResponse { kvs: found.kvs, ..RangeResponse::default() };
        Ok((chunk, Some(Self { rest, sent: self.sent + keys, began_at: Some(began_at) })))
    }
}
