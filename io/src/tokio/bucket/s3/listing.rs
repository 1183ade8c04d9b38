//! Lists a page of objects with ListObjectsV2.

use std::io;

use percent_encoding::percent_decode_str;
use ureq::http::Method;

use super::client::{S3Call, S3Request};
use super::failure::AttemptFailure;
use super::xml::XmlDocument;
use crate::platform::bucket::{ListedObject, ListingPage};

/// S3 returns empty pages while it skips delete markers. This ends a listing that would do so permanently.
const EMPTY_PAGES_MAX: usize = 10_000;

/// A response, in which the names are whole keys.
struct ListResponse {
    objects: Vec<ListedObject>,
    is_truncated: bool,
    continuation_token: Option<String>,
}

/// `prefix`, `after` and the returned names are relative to `root`.
pub(super) fn list(call: &S3Call<'_>, root: &str, prefix: &str, after: &str) -> io::Result<ListingPage> {
    let key_prefix = format!("{root}{prefix}");
    let start_after = format!("{root}{after}");
    let mut continuation_token: Option<String> = None;
    for _ in 0..EMPTY_PAGES_MAX {
        let mut query = vec![("list-type", "2"), ("encoding-type", "url"), ("prefix", &key_prefix)];
        if let Some(token) = &continuation_token {
            query.push(("continuation-token", token));
        } else if !after.is_empty() && after >= prefix {
            // A smaller `after` excludes nothing, and some servers reject one that does not start with the prefix.
            query.push(("start-after", &start_after));
        }
        let request = S3Request { query: &query, ..S3Request::new(Method::GET, "") };
        let response = call.with_retries(|| {
            let document = XmlDocument::parse(call.fetch(&request)?.body());
            let response = document.and_then(|document| parse(&document));
            response.ok_or_else(|| AttemptFailure::malformed("the server returned a malformed listing"))
        })?;
        let page = page_of(response.objects, response.is_truncated, root, prefix, after)?;
        if !page.is_truncated || !page.objects.is_empty() {
            return Ok(page);
        }
        if response.continuation_token.is_none() || response.continuation_token == continuation_token {
            break;
        }
        continuation_token = response.continuation_token;
    }
    Err(io::Error::other("the server returns only empty pages; remove expired delete markers from the bucket"))
}

fn page_of(
    keys: Vec<ListedObject>,
    is_truncated: bool,
    root: &str,
    prefix: &str,
    after: &str,
) -> io::Result<ListingPage> {
    let mut objects = Vec::with_capacity(keys.len());
    for object in keys {
        let Some(name) = object.name.strip_prefix(root) else { continue };
        // Consoles create empty objects that stand for folders.
        if name.starts_with(prefix) && name > after && !name.ends_with('/') {
            objects.push(ListedObject { name: name.to_owned(), bytes: object.bytes });
        }
    }
    // The next page starts after the last name, so it could skip objects.
    if is_truncated && !objects.is_sorted_by(|left, right| left.name < right.name) {
        return Err(io::Error::other("the server does not list keys in order; use a prefix that has only the archive"));
    }
    objects.sort_by(|left, right| left.name.cmp(&right.name));
    Ok(ListingPage { objects, is_truncated })
}

fn parse(document: &XmlDocument) -> Option<ListResponse> {
    let is_truncated = document.text("ListBucketResult/IsTruncated")?.parse().ok()?;
    let continuation_token = document.text("ListBucketResult/NextContinuationToken").map(str::to_owned);
    let is_encoded = document.text("ListBucketResult/EncodingType") == Some("url");
    let mut objects = Vec::new();
    let mut key = None;
    let mut size = None;
    for element in &document.elements {
        match element.path.as_str() {
            "ListBucketResult/Contents/Key" if is_encoded => key = Some(decode(&element.text)),
            "ListBucketResult/Contents/Key" => key = Some(element.text.clone()),
            "ListBucketResult/Contents/Size" => size = element.text.parse().ok(),
            "ListBucketResult/Contents" => objects.push(ListedObject { name: key.take()?, bytes: size.take()? }),
            _ => {}
        }
    }
    Some(ListResponse { objects, is_truncated, continuation_token })
}

/// S3 encodes a space as `+`.
fn decode(key: &str) -> String {
    percent_decode_str(&key.replace('+', " ")).decode_utf8_lossy().into_owned()
}
