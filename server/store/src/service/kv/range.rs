//! Range reads, whole or in chunks. A chunk is read once the previous one is consumed, so a slow client holds only one.

use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use prost::Message as _;
use quorate::{Bytes, Consistency, StateRef, View, Work};
use quorate_kv::api::{RangeRequest, RangeResponse, ResponseHeader};
use quorate_kv::{KeyRange, MeasuredRange, RangeStream, RemainingCount, Reserve};
use tokio::sync::OwnedSemaphorePermit;

use super::scans::ScanConsumer;
use crate::service::memory::{PoolPressure, Reserved};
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
        /// The pressure on the pool in which the chunks are reserved.
        demand: PoolPressure,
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
    Large(Box<MeasuredRange>),
}

impl Service {
    pub(crate) fn range(&self, request: RangeRequest) -> impl Future<Output = Result<Reserved<RangeResponse>>> {
        self.range_for(ScanConsumer::Request, request)
    }

    pub(crate) async fn range_for(&self, reader: ScanConsumer, range: RangeRequest) -> Result<Reserved<RangeResponse>> {
        match self.read_range(reader, range, usize::MAX).await? {
            RangeOutput::Whole(response) => Ok(response),
            RangeOutput::Chunked { .. } => Err(Error::unexpected_response()),
        }
    }

    /// For callers that can send chunks. A large response then needs little memory, unless it is sorted or filtered.
    pub(crate) async fn range_chunked(&self, request: RangeRequest) -> Result<RangeOutput> {
        self.read_range(ScanConsumer::Request, request, self.options.budgets.unchunked_range_bytes()).await
    }

    async fn read_range(
        &self,
        reader: ScanConsumer,
        mut request: RangeRequest,
        whole_bytes_max: usize,
    ) -> Result<RangeOutput> {
        let (key_range, consistency) = self.prepare_range(&mut request)?;
        let view = self.view(consistency).await?;
        self.permissions(&view)?.read(&key_range)?;
        let header = Some(self.header_of(&view)?);
        if request.range_end.is_empty() && request.revision <= 0 {
            let found = view
                .query(|state| quorate_kv::check_readable(state).and_then(|()| quorate_kv::range(state, &request)))??;
            return Ok(RangeOutput::Whole(RangeResponse { header, ..found }.into()));
        }
        let page = (request.limit > 0).then(|| request.clone());
        let earlier = page.as_ref().and_then(|page| self.page_counts.take(page));
        let whole_bytes_max =
            if request.is_in_key_order() && !request.range_end.is_empty() { whole_bytes_max } else { usize::MAX };
        let read = move |state: &dyn StateRef, reserve: Reserve<'_>| {
            quorate_kv::check_readable(state)?;
            let mut is_large = false;
            let found = quorate_kv::range_page(state, &request, earlier.as_ref(), &mut |bytes| {
                is_large |= bytes > whole_bytes_max;
                !is_large && reserve(bytes)
            });
            Ok(if is_large {
                RangeScan::Large(Box::new(RangeStream::measure(state, &request, earlier.as_ref())?))
            } else {
                RangeScan::Whole(found?)
            })
        };
        let Reserved { value, memory } = Box::pin(self.query_reserving(reader, Work::default(), &view, read)).await?;
        Ok(match value {
            RangeScan::Whole(found) => {
                let value = RangeResponse { header, ..found };
                self.page_counts.insert(page.and_then(|page| RemainingCount::after(&page, &value)));
                RangeOutput::Whole(Reserved { value, memory })
            }
            RangeScan::Large(measured) => {
                let MeasuredRange { head, kvs_bytes, keys, remaining, .. } = *measured;
                self.page_counts.insert(remaining);
                let encode =
                    |chunk: RangeResponse| RangeResponse { kvs: chunk.kvs, ..RangeResponse::default() }.encode_to_vec();
                let pin = self.pinned_views.clone().try_acquire_owned();
                SCAN.pinned_views_max.record(pin.is_err());
                let source =
                    pin.map_or(ChunkSource::Newest(Consistency::Stale), |pin| ChunkSource::Pinned(Box::new(view), pin));
                let chunks = self.clone().chunks(keys, key_range, source, encode).map_ok(Bytes::from_owner);
                RangeOutput::Chunked {
                    head: RangeResponse { header, ..head },
                    chunks_bytes: kvs_bytes,
                    chunks: chunks.boxed(),
                    demand: self.scans.demand(),
                }
            }
        })
    }

    /// # Errors
    /// The request is invalid, sorts or filters.
    pub(crate) fn range_stream(
        self,
        mut request: RangeRequest,
    ) -> Result<impl Stream<Item = Result<Reserved<RangeResponse>>> + Send> {
        let (key_range, consistency) = self.prepare_range(&mut request)?;
        let unsupported =
            Error::Unsupported("RangeStream does not support custom sort orders or revision filters: use Range");
        let range = RangeStream::new(request).ok_or(unsupported)?;
        Ok(self.chunks(range, key_range, ChunkSource::Newest(consistency), |chunk| chunk))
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
                        (store.view(consistency).await?, ChunkSource::Newest(Consistency::Stale))
                    }
                    ChunkSource::Pinned(view, pin) => (View::clone(&view), ChunkSource::Pinned(view, pin)),
                };
                store.permissions(&view)?.read(&key_range)?;
                let header = store.header(0);
                let read = move |state: &dyn StateRef, reserve: Reserve<'_>| {
                    quorate_kv::check_readable(state)?;
                    let (mut chunk, rest) = rest.next(state, bytes_max, reserve)?;
                    chunk.header = chunk.header.map(|at| ResponseHeader { revision: at.revision, ..header });
                    Ok((finish(chunk), rest))
                };
                let found = Box::pin(store.query_reserving(ScanConsumer::Stream, skip_inline, &view, read)).await?;
                let Reserved { value: (value, rest), memory } = found;
                Ok(Some((Reserved { value, memory }, rest.map(|rest| (rest, source)))))
            }
        })
    }
}
