//! `GET /watch`: streams the changes of a key or a prefix until the client disconnects. For backpressure, no events are
//! read until the client has consumed the previous ones.

mod message;

use std::convert::Infallible;

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, HeaderName, Uri, header};
use axum::response::IntoResponse;
use futures_util::{StreamExt, stream};
use quorate_kv::KeyRange;

use self::message::WatchMessage;
use super::api::{RestApi, RestResult};
use super::item;
use super::query::QueryParams;
use crate::api::problem::Problem;
use crate::api::watch_format::WatchFormat;
use crate::service::{EventFeed, FeedCursor};
use crate::tuning::WATCH;

pub(crate) async fn get(State(api): State<RestApi>, uri: Uri, headers: HeaderMap) -> RestResult {
    let query = QueryParams::parse(&uri, &["key", "prefix", "from_revision", "prev"])?;
    let range = key_range(&query)?;
    let after = resume_cursor(&query, &headers)?;
    let prev = query.flag("prev")?;
    let format = WatchFormat::of(&headers);
    let (feed, current) = EventFeed::open(&api.store, range, after, prev).await?;
    let mut first = Vec::new();
    let position = feed.position();
    WatchMessage::Watching { revision: position.revision, current }.write(format, &mut first, Some(position));
    let others = stream::unfold(Some(feed), move |feed| async move {
        let mut feed = feed?;
        Some(match feed.wait().await {
            Ok(()) => (next_chunk(&mut feed, format), Some(feed)),
            Err(why) => (format.failure(&why.into()), None),
        })
    });
    let body = Body::from_stream(stream::iter([first]).chain(others).map(Ok::<_, Infallible>));
    // Without this header, nginx buffers events.
    let unbuffered = (HeaderName::from_static("x-accel-buffering"), "no");
    Ok(([(header::CONTENT_TYPE, format.content_type()), unbuffered], body).into_response())
}

/// The available events, or else a progress message.
fn next_chunk(feed: &mut EventFeed, format: WatchFormat) -> Vec<u8> {
    let mut out = Vec::new();
    while !WATCH.feed_chunk_bytes.is_reached_by(out.len())
        && let Some(event) = feed.take()
    {
        if let Some(message) = WatchMessage::of(&event, feed.position()) {
            message.write(format, &mut out, Some(feed.position()));
        }
    }
    if out.is_empty() {
        WatchMessage::Progress { revision: feed.position().revision }.write(format, &mut out, Some(feed.position()));
    }
    out.shrink_to_fit();
    out
}

fn key_range(query: &QueryParams) -> RestResult<KeyRange> {
    match (query.get("key"), query.get("prefix")) {
        (Some(_), Some(_)) => Err(Problem::invalid_query("give key or prefix, not both")),
        (Some(key), None) => Ok(KeyRange::Key(item::checked_key(key)?)),
        (None, _) => Ok(item::prefix_range(&query.bytes("prefix"))),
    }
}

/// A reconnecting browser resends its original URL, so the header takes precedence.
fn resume_cursor(query: &QueryParams, headers: &HeaderMap) -> RestResult<Option<FeedCursor>> {
    let from = query.revision("from_revision")?;
    let Some(id) = headers.get("last-event-id").filter(|id| !id.is_empty()) else {
        return Ok(from.map(|from| FeedCursor { revision: from.saturating_sub(1), events: 0 }));
    };
    let detail = "Last-Event-ID must be the id of an event of this watch, such as 42 or 42.3";
    id.to_str().ok().and_then(message::position).map(Some).ok_or_else(|| Problem::invalid(detail))
}
