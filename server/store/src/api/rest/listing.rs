//! `GET /kv`: a page of keys, or all of them.
//!
//! Each page is a separate read, unless the listing is pinned to a revision, which `next` then carries. `next` is valid
//! as `after` both verbatim and re-encoded (see [`percent::cursor`]).

use axum::body::Body;
use axum::extract::State;
use axum::http::Uri;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use quorate::Consistency;
use quorate_core::probe;
use quorate_kv::{ListPage, Listing};

use super::api::{RestApi, RestResult};
use super::item::{self, KvJson};
use super::query::QueryParams;
use super::response::{document, holding, with_read_headers, write_json};
use super::store;
use crate::api::problem::Problem;
use crate::service::memory::Reserved;
use crate::service::{Error, Service};
use crate::tuning::SCAN;
use crate::util::percent;

pub(crate) async fn get(State(api): State<RestApi>, uri: Uri) -> RestResult {
    let query =
        QueryParams::parse(&uri, &["prefix", "limit", "after", "consistency", "revision", "keys_only", "delimiter"])?;
    let consistency = query.consistency()?;
    let (mut listing, is_pinned) = parse_listing(&query)?;
    if query.get("limit") == Some(b"all") {
        listing.items_max = usize::MAX;
        listing.bytes_max = SCAN.listing_chunk_bytes.get();
        return list_all(api.store, listing, consistency, is_pinned).await;
    }
    listing.items_max = query.limit(&api.limits).map_err(|problem| problem.or_value("all"))?;
    listing.bytes_max = api.limits.page_bytes_max;
    let Reserved { value: (revision, page), memory } = if is_pinned {
        pinned(&api.store, &listing, consistency).await?
    } else {
        unpinned(&api.store, &listing, consistency).await?
    };
    let body = render(&listing, revision, &page, is_pinned);
    drop(page);
    Ok(with_read_headers(holding(memory, body.into(), document), consistency, revision))
}

/// Parses everything except the limits. Also returns whether the listing is pinned.
fn parse_listing(query: &QueryParams) -> RestResult<(Listing, bool)> {
    let invalid = Problem::invalid_query;
    let after = query.get("after").map(|after| {
        percent::from_cursor(after)
            .ok_or_else(|| invalid("an after that begins with ~ must be the next of a page, as it is"))
    });
    let (after, carried) = after.transpose()?.map_or((None, None), |(after, revision)| (Some(after.into()), revision));
    let is_now = query.get("revision") == Some(b"now");
    let named = if is_now { None } else { query.revision("revision").map_err(|problem| problem.or_value("now"))? };
    if named.zip(carried).is_some_and(|(named, carried)| named != carried) {
        return Err(invalid("after is the next of a page at another revision; send it without a revision"));
    }
    if query.get("delimiter") == Some(b"") {
        return Err(invalid("the delimiter is empty; send one, such as delimiter=/, or leave it out"));
    }
    let prefix = query.bytes("prefix");
    let delimiter = query.bytes("delimiter");
    let revision = named.or(carried);
    let keys_only = query.flag("keys_only")?;
    Ok((Listing { prefix, after, delimiter, revision, keys_only, ..Listing::default() }, is_now || revision.is_some()))
}

/// A page and its revision, from a store that may have no history.
async fn unpinned(store: &Service, listing: &Listing, read: Consistency) -> RestResult<Reserved<(u64, ListPage)>> {
    let range = item::prefix_range(&listing.prefix);
    let view = store.read_keys(read, &range).await?;
    store::query(&view, |_| ())?;
    let copy = listing.clone();
    Ok(store.scan(view, &range, move |state, reserve| copy.page_within(state, reserve)).await?)
}

/// A page and its revision, at which further pages can be read.
async fn pinned(store: &Service, listing: &Listing, read: Consistency) -> RestResult<Reserved<(u64, ListPage)>> {
    let copy = listing.clone();
    let range = item::prefix_range(&listing.prefix);
    let found = store.read_history(read, &range, move |state, reserve| copy.page_within(state, reserve)).await?;
    Ok(found.map(|(current, page)| (listing.revision.unwrap_or(current), page)))
}

/// All keys at one revision. An error closes the connection and leaves the client with incomplete JSON.
async fn list_all(store: Service, listing: Listing, read: Consistency, is_pinned: bool) -> RestResult {
    let first = if is_pinned {
        pinned(&store, &listing, read).await?
    } else {
        let first = unpinned(&store, &listing, read).await?;
        // A listing that fits into one chunk needs no history.
        if first.value.1.next.is_none() {
            first
        } else {
            drop(first);
            let copy = listing.clone();
            let range = item::prefix_range(&listing.prefix);
            // These are current values, which the `CORRUPT` alarm does not hide.
            store.scan_keys(read, &range, move |state, reserve| copy.page_within(state, reserve)).await?
        }
    };
    // The HTTP server reserves the memory of each chunk from here on.
    let (revision, page) = first.value;
    if !SCAN.listing_chunk_bytes.record(page.next.is_some()) {
        return Ok(with_read_headers(document(render(&listing, revision, &page, false)), read, revision));
    }
    let first_after = listing.after.clone();
    let listing = Listing { revision: Some(revision), ..listing };
    let mut chunks =
        ListingStream { store, listing, first_after, section: Some(ListingSection::Items), is_empty: true };
    let first = chunks.render(head(revision), &page);
    let rest = stream::try_unfold(chunks, ListingStream::next);
    Ok(with_read_headers(document(Body::from_stream(stream::iter([Ok(first)]).chain(rest))), read, revision))
}

/// A full listing in progress. With a delimiter it scans the keys twice, because all items precede all groups.
/// Only one chunk is held while the client reads.
struct ListingStream {
    store: Service,
    listing: Listing,
    /// Where the second pass begins.
    first_after: Option<Bytes>,
    /// `None` at the end.
    section: Option<ListingSection>,
    /// Whether the array has no element yet.
    is_empty: bool,
}

#[derive(Clone, Copy)]
enum ListingSection {
    Items,
    Groups,
}

impl ListingStream {
    async fn next(mut self) -> Result<Option<(Bytes, Self)>, Error> {
        while self.section.is_some() {
            let page =
                self.store.continue_listing(&item::prefix_range(&self.listing.prefix), self.listing.clone()).await?;
            let chunk = self.render(Vec::new(), &page.value);
            if !chunk.is_empty() {
                return Ok(Some((chunk, self)));
            }
        }
        Ok(None)
    }

    /// Appends a page to `json` and advances past it.
    fn render(&mut self, mut json: Vec<u8>, page: &ListPage) -> Bytes {
        match self.section {
            Some(ListingSection::Items) => write_items(&mut json, &mut self.is_empty, &self.listing, page),
            _ => write_groups(&mut json, &mut self.is_empty, page),
        }
        self.listing.after.clone_from(&page.next);
        // A page prefetches rows for `items_max` items, even those that then exceed its byte limit.
        let items = page.kvs.len() + page.groups.len();
        self.listing.items_max = items + items / 8 + 1;
        match (&page.next, self.section) {
            (Some(_), _) => {}
            (None, Some(ListingSection::Items)) if !self.listing.delimiter.is_empty() => {
                probe!("listing: a listing in chunks starts its second pass for the groups");
                json.extend_from_slice(BEFORE_GROUPS);
                self.section = Some(ListingSection::Groups);
                self.is_empty = true;
                self.listing.after = self.first_after.take();
                self.listing.keys_only = true;
            }
            (None, _) => {
                write_end(&mut json, None);
                self.section = None;
            }
        }
        json.into()
    }
}

const BEFORE_GROUPS: &[u8] = b"],\"prefixes\":[";

fn render(listing: &Listing, revision: u64, page: &ListPage, is_pinned: bool) -> Vec<u8> {
    let mut json = head(revision);
    write_items(&mut json, &mut true, listing, page);
    if !listing.delimiter.is_empty() {
        json.extend_from_slice(BEFORE_GROUPS);
        write_groups(&mut json, &mut true, page);
    }
    write_end(&mut json, page.next.as_ref().map(|after| percent::cursor(after, is_pinned.then_some(revision))));
    json
}

fn head(revision: u64) -> Vec<u8> {
    format!("{{\"revision\":{revision},\"items\":[").into_bytes()
}

fn write_items(json: &mut Vec<u8>, is_empty: &mut bool, listing: &Listing, page: &ListPage) {
    for kv in &page.kvs {
        write_element(json, is_empty, &if listing.keys_only { KvJson::without_value(kv) } else { KvJson::of(kv) });
    }
}

fn write_groups(json: &mut Vec<u8>, is_empty: &mut bool, page: &ListPage) {
    for group in &page.groups {
        write_element(json, is_empty, &percent::encode(group));
    }
}

fn write_element(json: &mut Vec<u8>, is_empty: &mut bool, element: &impl serde::Serialize) {
    if !std::mem::take(is_empty) {
        json.push(b',');
    }
    write_json(json, element);
}

fn write_end(json: &mut Vec<u8>, next: Option<String>) {
    json.extend_from_slice(b"],\"next\":");
    write_element(json, &mut true, &next);
    json.push(b'}');
}
