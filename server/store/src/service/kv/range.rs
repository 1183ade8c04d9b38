//! Range reads, whole or in chunks. A chunk is read once the previous one is consumed, so a slow client holds only one.

use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use prost::Message as _;
use quorate::{Bytes, Consistency, ReadError, Reason, StateRef, View, Work};
use quorate_kv::api::{RangeRequest, RangeResponse, ResponseHeader, SortOrder, SortTarget};
use quorate_kv::{KeyRange, KvError, MeasuredRange, RangeStream, RemainingCount, Reserve};
use tokio::sync::OwnedSemaphorePermit;

use super::scans::ScanView;
use crate::service::memory::{MemoryKind, Reserved, with_encoding};
use crate::service::{Error, Result, Service};
use crate::tuning::SCAN;

/// The response to a range request.
pub(crate) enum RangeOutput {
    Whole(Reserved<RangeResponse>),
    /// The response is `head` merged with its keys, which `chunks` yields as `chunks_bytes` bytes of protobuf.
    Chunked {
        head: RangeResponse,
        chunks_bytes: u64,
        chunks: BoxStream<'static, Result<Bytes>>,
    },
}

/// The state from which the next chunk is read.
enum ChunkSource {
    /// A compaction may overtake the range's revision.
    Newest(Consistency),
    /// The first chunk's view. It pins layers of the store in memory, so only a few are allowed.
    Pinned(Box<View>, OwnedSemaphorePermit),
}

enum RangeScan {
    Whole(RangeResponse),
    /// With the view in which it was measured.
    Large(Box<(MeasuredRange, View)>),
}

impl Service {
    pub(crate) async fn range(&self, request: RangeRequest) -> Result<Reserved<RangeResponse>> {
        match self.read_range(request, usize::MAX).await? {
            RangeOutput::Whole(response) => Ok(response),
            RangeOutput::Chunked { .. } => Err(Error::unexpected_response()),
        }
    }

    /// For callers that can send chunks. A large response then needs little memory, unless it is sorted or filtered.
    pub(crate) async fn range_chunked(&self, request: RangeRequest) -> Result<RangeOutput> {
        self.read_range(request, self.options.budgets.unchunked_range_bytes()).await
    }

    async fn read_range(&self, mut request: RangeRequest, whole_bytes_max: usize) -> Result<RangeOutput> {
        let (key_range, consistency) = self.prepare_range(&mut request)?;
        let view = self.view(consistency).await?;
        self.permissions(&view)?.read(&key_range)?;
        if request.range_end.is_empty()
            && request.revision <= 0
            && let Some(found) = self.try_get(&view, &request)?
        {
            return Ok(RangeOutput::Whole(found));
        }
        Box::pin(self.scan_range(view, request, key_range, whole_bytes_max)).await
    }

    /// Reads one current key without a scan; `None` if that needs waiting, for memory or for a repair.
    fn try_get(&self, view: &View, request: &RangeRequest) -> Result<Option<Reserved<RangeResponse>>> {
        let header = Some(self.header_of(view)?);
        let mut memory = self.memory().empty(MemoryKind::Responses);
        let found = view.query(|state| {
            quorate_kv::check_readable(state)?;
            quorate_kv::range_within(state, request, &mut |bytes| memory.try_grow(with_encoding(bytes)))
        });
        match found {
            Ok(Err(KvError::TooLarge)) | Err(ReadError(Reason::Corrupt(_))) => Ok(None),
            found => Ok(Some(Reserved { value: RangeResponse { header, ..found?? }, memory: Some(memory) })),
        }
    }

    async fn scan_range(
        &self,
        view: View,
        request: RangeRequest,
        key_range: KeyRange,
        whole_bytes_max: usize,
    ) -> Result<RangeOutput> {
        let page = (request.limit > 0).then(|| request.clone());
        let earlier = page.as_ref().and_then(|page| self.page_counts.take(page));
        let whole_bytes_max =
            if request.is_in_key_order() && !request.range_end.is_empty() { whole_bytes_max } else { usize::MAX };
        let store = self.clone();
        let permitted = key_range.clone();
        let read = move |view: &View, state: &dyn StateRef, reserve: Reserve<'_>| {
            store.permissions(view)?.read(&permitted)?;
            quorate_kv::check_readable(state)?;
            let header = Some(store.header_of(view)?);
            let mut is_large = false;
            let found = quorate_kv::range_page(state, &request, earlier.as_ref(), &mut |bytes| {
                is_large |= bytes > whole_bytes_max;
                !is_large && reserve(bytes)
            });
            if is_large {
                let mut measured = RangeStream::measure(state, &request, earlier.as_ref())?;
                measured.head.header = header;
                return Ok(RangeScan::Large(Box::new((measured, view.clone()))));
            }
            if found == Err(KvError::TooLarge) {
                reserve(quorate_kv::range_bytes(state, &request, whole_bytes_max.min(store.result_bytes_max())));
            }
            Ok(RangeScan::Whole(RangeResponse { header, ..found? }))
        };
        let Reserved { value, memory } = self.query_reserving(view.into(), Work::default(), read).await?;
        Ok(match value {
            RangeScan::Whole(value) => {
                self.page_counts.insert(page.and_then(|page| RemainingCount::after(&page, &value)));
                RangeOutput::Whole(Reserved { value, memory })
            }
            RangeScan::Large(large) => {
                let (MeasuredRange { head, kvs_bytes, keys, remaining, .. }, view) = *large;
                self.page_counts.insert(remaining);
                let pin = self.pinned_views.clone().try_acquire_owned();
                SCAN.pinned_views_max.record(pin.is_err());
                let source =
                    pin.map_or(ChunkSource::Newest(Consistency::Stale), |pin| ChunkSource::Pinned(Box::new(view), pin));
                let chunks = self.clone().chunks(keys, key_range, source, encode_keys).map_ok(into_bytes);
                RangeOutput::Chunked { head, chunks_bytes: kvs_bytes, chunks: chunks.boxed() }
            }
        })
    }

    /// # Errors
    /// The request is invalid, filters, or has a sort order other than ascending keys.
    pub(crate) fn range_stream(
        self,
        mut request: RangeRequest,
    ) -> Result<impl Stream<Item = Result<Reserved<RangeResponse>>> + Send> {
        let (key_range, consistency) = self.prepare_range(&mut request)?;
        let unsupported =
            Error::Unsupported("RangeStream does not support custom sort orders or revision filters: use Range");
        if sorts_implicitly(&request) {
            // The first key is known only once all are read, so the response is one chunk.
            let whole = async move { Box::pin(self.range(request)).await };
            return Ok(stream::once(whole).left_stream());
        }
        let range = RangeStream::new(request).ok_or(unsupported)?;
        Ok(self.chunks(range, key_range, ChunkSource::Newest(consistency), |chunk| chunk).right_stream())
    }

    fn prepare_range(&self, request: &mut RangeRequest) -> Result<(KeyRange, Consistency)> {
        request.normalize();
        request.check()?;
        self.record_key(&request.key);
        Ok((request.key_range(), if request.serializable { Consistency::Stale } else { Consistency::Linearizable }))
    }

    /// `finish` runs on the thread that read the chunk.
    fn chunks<T: Send + 'static>(
        self,
        range: RangeStream,
        key_range: KeyRange,
        source: ChunkSource,
        finish: fn(RangeResponse) -> T,
    ) -> impl Stream<Item = Result<Reserved<T>>> + Send {
        let budgets = self.options.budgets;
        let skip_inline = budgets.skip_inline();
        let bytes_max = budgets.batch().bytes as usize;
        stream::try_unfold(Some((range, source)), move |next| {
            let store = self.clone();
            let key_range = key_range.clone();
            async move {
                let Some((rest, source)) = next else { return Ok(None) };
                let (view, source) = match source {
                    // This node has applied the revision of the first chunk.
                    ChunkSource::Newest(consistency) => {
                        (store.view(consistency).await?.into(), ChunkSource::Newest(Consistency::Stale))
                    }
                    ChunkSource::Pinned(view, pin) => (ScanView::pinned(&view), ChunkSource::Pinned(view, pin)),
                };
                let header = store.header(0);
                let caller = store.clone();
                let read = move |view: &View, state: &dyn StateRef, reserve: Reserve<'_>| {
                    caller.permissions(view)?.read(&key_range)?;
                    quorate_kv::check_readable(state)?;
                    let found = rest.next(state, bytes_max, reserve);
                    if matches!(found, Err(KvError::TooLarge)) {
                        // A chunk ends with the value that reaches its limit.
                        reserve(bytes_max.saturating_add(caller.options.request_bytes_max));
                    }
                    let (mut chunk, rest) = found?;
                    chunk.header = chunk.header.map(|at| ResponseHeader { revision: at.revision, ..header });
                    Ok((finish(chunk), rest))
                };
                let found = Box::pin(store.query_reserving(view, skip_inline, read)).await?;
                let Reserved { value: (value, rest), memory } = found;
                Ok(Some((Reserved { value, memory }, rest.map(|rest| (rest, source)))))
            }
        })
    }
}

/// Whether the request has a sort target, but neither a sort order nor a filter. etcd streams such a range.
fn sorts_implicitly(request: &RangeRequest) -> bool {
    if request.sort_order() != SortOrder::None || request.is_in_key_order() {
        return false;
    }
    RangeRequest { sort_target: SortTarget::Key.into(), ..request.clone() }.is_in_key_order()
}

fn encode_keys(chunk: RangeResponse) -> Vec<u8> {
    RangeResponse { kvs: chunk.kvs, ..RangeResponse::default() }.encode_to_vec()
}

/// An encoded chunk, which keeps only the memory that it still needs.
fn into_bytes(mut chunk: Reserved<Vec<u8>>) -> Bytes {
    if let Some(memory) = &mut chunk.memory {
        memory.shrink(chunk.value.len());
    }
    Bytes::from_owner(chunk)
}
