//! The `ETag` of a key (RFC 9110 §8.8.3): its modify revision and its cluster, as in `"42-f81d5c9a"`.
//!
//! A cluster restored from a backup or created with `--force-new-cluster` reuses revisions of the old cluster. The old
//! cluster's tags must not match them, or a client could overwrite a document that it has never seen. A client may also
//! build a tag from a revision alone, `"42"`, which matches in any cluster.

use axum::http::HeaderValue;
use quorate_core::ClusterId;

/// The tag of a key that was last modified at `mod_revision`.
pub(crate) fn of(mod_revision: u64, cluster: ClusterId) -> HeaderValue {
    let tag = format!("\"{mod_revision}-{:08x}\"", cluster_prefix(cluster));
    HeaderValue::try_from(tag).expect("digits in quotes are a valid header value")
}

/// The first eight digits of the cluster id, enough to distinguish a cluster from its few predecessors.
fn cluster_prefix(cluster: ClusterId) -> u64 {
    cluster.0 >> 32
}

/// The value of `If-Match` or `If-None-Match`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum EtagList {
    Any,
    Listed(Vec<Etag>),
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Etag {
    pub(crate) weak: bool,
    /// `None` if the tag is from another cluster or server.
    pub(crate) revision: Option<u64>,
}

impl EtagList {
    /// Parses `*` or a list of tags. `None` if malformed.
    pub(crate) fn parse(list: &[u8], cluster: ClusterId) -> Option<Self> {
        if list.trim_ascii() == b"*" {
            Some(Self::Any)
        } else {
            tags(list, &format!("-{:08x}", cluster_prefix(cluster))).map(Self::Listed)
        }
    }
}

/// Parses one or more tags, ignoring empty list elements (§5.6.1.2).
fn tags(list: &[u8], suffix: &str) -> Option<Vec<Etag>> {
    let mut tags = Vec::new();
    let mut rest = list.trim_ascii_start();
    while !rest.is_empty() {
        if rest[0] != b',' {
            let (tag, after) = tag_of(rest, suffix)?;
            tags.push(tag);
            rest = after.trim_ascii_start();
        }
        if !rest.is_empty() {
            rest = rest.strip_prefix(b",")?.trim_ascii_start();
        }
    }
    (!tags.is_empty()).then_some(tags)
}

/// Parses the leading tag and returns the remainder (§8.8.3).
fn tag_of<'a>(text: &'a [u8], suffix: &str) -> Option<(Etag, &'a [u8])> {
    let (weak, quoted) = text.strip_prefix(b"W/").map_or((false, text), |strong| (true, strong));
    let opaque = quoted.strip_prefix(b"\"")?;
    let end = opaque.iter().position(|byte| *byte == b'"')?;
    let after = &opaque[end + 1..];
    let opaque = &opaque[..end];
    // No server issues the tag "*". A client that sends it in quotes means *.
    if opaque == b"*" || opaque.iter().any(|byte| *byte <= b' ' || *byte == 0x7f) {
        return None;
    }
    let text = std::str::from_utf8(opaque).ok();
    let text = text.map(|text| text.strip_suffix(suffix).unwrap_or(text));
    let number = text.and_then(|text| Some((text, text.parse::<u64>().ok()?)));
    // 042 and +42 are different tags from 42.
    let revision = number.filter(|(text, number)| number.to_string() == *text).map(|(_, number)| number);
    Some((Etag { weak, revision }, after))
}
