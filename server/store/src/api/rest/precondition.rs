//! Conditional requests (RFC 9110 §13): compare-and-swap with `If-Match` and `If-None-Match`.
//!
//! A write may have one of the two headers, with `*` or a list of tags. The state machine checks the condition when it
//! applies the write. A write with both, or with any other condition, is rejected: ignoring a condition could apply a
//! write that the client meant to prevent. Contrary to §9.3.4, the response to a `PUT` has the new tag even if
//! whitespace around the document was trimmed: the document is the same, and the client's next write may need the tag.
//!
//! A read may have both headers. `If-None-Match` omits a value that the client already has, but only a linearizable
//! read proves that the value is current. Dates are ignored, as §13.1.3 requires for resources without one.

use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, HeaderValue, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use quorate_core::ClusterId;
use quorate_kv::Condition;

use super::body::check_whole;
use crate::api::etag::{Etag, EtagList};
use crate::api::problem::Problem;

/// The condition of a write, if it has one.
pub(crate) fn of_write(headers: &HeaderMap, cluster: ClusterId) -> Result<Option<Condition>, Problem> {
    let known = [header::IF_MATCH, header::IF_NONE_MATCH];
    if let Some(other) = headers.keys().find(|name| is_precondition(name) && !known.contains(name)) {
        let detail = format!("a write cannot have the condition {other}; use If-Match or If-None-Match");
        return Err(Problem::invalid(detail));
    }
    match (if_match(headers, cluster)?, if_none_match(headers, cluster)?) {
        (Some(_), Some(_)) => Err(Problem::invalid("a write can have If-Match or If-None-Match, not both")),
        (condition, None) | (None, condition) => Ok(condition),
    }
}

pub(crate) fn if_match(headers: &HeaderMap, cluster: ClusterId) -> Result<Option<Condition>, Problem> {
    let condition = |tags| match tags {
        EtagList::Any => Condition::Present,
        // Weak tags match nothing here (§13.1.1).
        EtagList::Listed(tags) => Condition::ChangedAt(revisions(tags.into_iter().filter(|tag| !tag.weak))),
    };
    Ok(tags(headers, &header::IF_MATCH, cluster)?.map(condition))
}

pub(crate) fn if_none_match(headers: &HeaderMap, cluster: ClusterId) -> Result<Option<Condition>, Problem> {
    let condition = |tags| match tags {
        EtagList::Any => Condition::Absent,
        EtagList::Listed(tags) => Condition::NotChangedAt(revisions(tags.into_iter())),
    };
    Ok(tags(headers, &header::IF_NONE_MATCH, cluster)?.map(condition))
}

/// Rejects a write that cannot be conditional if it has a precondition, or a partial or compressed body.
pub(crate) fn check_none(headers: &HeaderMap) -> Result<(), Problem> {
    match headers.keys().find(|name| is_precondition(name)) {
        Some(name) => Err(Problem::invalid(format!("this request cannot have the condition {name}; send it without"))),
        None => check_whole(headers),
    }
}

/// Middleware that applies [`check_none`] to every write.
pub(crate) async fn reject_any(request: Request, next: Next) -> Response {
    match if request.method().is_safe() { Ok(()) } else { check_none(request.headers()) } {
        Ok(()) => next.run(request).await,
        Err(problem) => problem.for_write().into_response(),
    }
}

/// All conditional headers start with `If`, also in other standards (WebDAV's `If`, CalDAV's `If-Schedule-Tag-Match`).
fn is_precondition(name: &HeaderName) -> bool {
    name.as_str() == "if" || name.as_str().starts_with("if-")
}

/// The revisions of the tags that may belong to this cluster.
fn revisions(tags: impl Iterator<Item = Etag>) -> Vec<u64> {
    tags.filter_map(|tag| tag.revision).collect()
}

/// The tags in a header. Several headers with the same name are one list.
fn tags(headers: &HeaderMap, name: &HeaderName, cluster: ClusterId) -> Result<Option<EtagList>, Problem> {
    let lines: Vec<&[u8]> = headers.get_all(name).iter().map(HeaderValue::as_bytes).collect();
    if lines.is_empty() {
        return Ok(None);
    }
    let malformed =
        || Problem::invalid(format!("{name} must be * or a list of ETags, such as \"42\" or \"41\", \"42\""));
    EtagList::parse(&lines.join(&b","[..]), cluster).ok_or_else(malformed).map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(lines: &[(&'static str, &str)]) -> HeaderMap {
        let line = |(name, value): &(&'static str, &str)| {
            (HeaderName::from_static(name), HeaderValue::from_str(value).expect("a header's value"))
        };
        // `collect` would replace repeated headers.
        let mut headers = HeaderMap::new();
        for (name, value) in lines.iter().map(line) {
            headers.append(name, value);
        }
        headers
    }

    fn write(lines: &[(&'static str, &str)]) -> Option<Option<Condition>> {
        of_write(&headers(lines), ClusterId(0xf81d_5c9a_3697_6493)).ok()
    }

    #[test]
    fn write_preconditions_are_parsed() {
        use Condition::{Absent, ChangedAt, NotChangedAt, Present};
        assert_eq!(write(&[("accept", "*/*")]), Some(None));
        for (name, value, condition) in [
            ("if-match", "*", Present),
            ("if-match", " * ", Present),
            ("if-match", "\"42\"", ChangedAt(vec![42])),
            ("if-match", "\"41\" ,\t\"42\"", ChangedAt(vec![41, 42])),
            ("if-match", ",\"41\",, \"42\",", ChangedAt(vec![41, 42])),
            // No key can have such a tag: the condition never holds, and is not malformed.
            ("if-match", "W/\"42\"", ChangedAt(vec![])),
            ("if-match", "\"042\", \"+42\", \"\", \"a,b\", \"99999999999999999999\"", ChangedAt(vec![])),
            ("if-match", "\"42-gzip\", \"7\"", ChangedAt(vec![7])),
            ("if-match", "\"42-f81d5c9a\", \"43-36976493\", \"f81d5c9a\"", ChangedAt(vec![42])),
            ("if-none-match", "*", Absent),
            ("if-none-match", "\"42\"", NotChangedAt(vec![42])),
            ("if-none-match", "W/\"42\"", NotChangedAt(vec![42])),
        ] {
            assert_eq!(write(&[(name, value)]), Some(Some(condition)), "{name}: {value}");
        }
        let two = [("if-match", "\"41\""), ("if-match", "\"42\"")];
        assert_eq!(write(&two), Some(Some(ChangedAt(vec![41, 42]))));
    }

    #[test]
    fn malformed_and_unknown_preconditions_are_rejected() {
        for value in
            ["", ",", "42", "\"42", "42\"", "'42'", "\"4 2\"", "\"41\" \"42\"", "*, \"42\"", "w/\"42\"", "**", "\"*\""]
        {
            for name in ["if-match", "if-none-match"] {
                assert_eq!(write(&[(name, value)]), None, "{name}: {value}");
            }
        }
        for name in ["if-modified-since", "if-unmodified-since", "if-range", "if", "if-schedule-tag-match"] {
            assert_eq!(write(&[(name, "\"42\"")]), None, "{name}");
            assert_eq!(write(&[("if-match", "\"42\""), (name, "\"42\"")]), None, "{name}");
        }
        assert_eq!(write(&[("if-match", "*"), ("if-none-match", "*")]), None);
        assert_eq!(write(&[("if-match", "*"), ("if-match", "\"42\"")]), None);
    }
}
