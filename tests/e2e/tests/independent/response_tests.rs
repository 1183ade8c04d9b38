//! One malformed response for each rule of `responses`, and the expected error.

use e2e::http::Response;

use super::history::WriteOutcome;
use super::responses::{parse_get, parse_page, parse_write};

const PROBLEM: &str = "application/problem+json";

fn response(status: u16, headers: &[(&str, &str)], body: &str) -> Response {
    let headers = headers.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    Response { status, headers, body: body.into() }
}

/// A valid response to a `GET` of a key, with one header replaced.
fn document(replaced: (&str, &str)) -> Response {
    let mut headers = [
        ("quorate-consistency", "linearizable"),
        ("quorate-revision", "5"),
        ("quorate-create-revision", "1"),
        ("quorate-mod-revision", "4"),
        ("quorate-version", "2"),
        ("etag", "\"4-f81d5c9a\""),
    ];
    headers.iter_mut().filter(|(name, _)| *name == replaced.0).for_each(|header| header.1 = replaced.1);
    response(200, &headers, "1")
}

#[track_caller]
fn assert_error<T>(result: Result<T, String>, expected: &str) {
    let error = result.err().expect("the response is invalid");
    assert!(error.starts_with(expected), "{error}");
}

#[test]
fn malformed_get_headers_are_detected() {
    let key = b"a".to_vec();
    let valid =
        parse_get(&document(("", "")), &key, false).expect("the response is valid").expect("the response has a state");
    assert_eq!((valid.revision, valid.found[&key].tag()), (5, 4));
    assert_error(
        parse_get(&document(("quorate-consistency", "stale")), &key, false),
        "the consistency is Some(\"stale\")",
    );
    assert_error(parse_get(&document(("quorate-revision", "")), &key, false), "no quorate-revision");
    assert_error(parse_get(&document(("quorate-version", "x")), &key, false), "no quorate-version");
    assert_error(parse_get(&document(("etag", "\"3-f81d5c9a\"")), &key, false), "the ETag is not that of revision 4");
    assert_error(parse_get(&document(("etag", "4")), &key, false), "\"4\" is not an ETag");
    assert_error(parse_get(&response(418, &[], "tea"), &key, false), "unexpected response 418");
}

#[test]
fn malformed_write_responses_are_detected() {
    let key = b"a".to_vec();
    let failure = |status, kind: &str, outcome: &str, headers: &[(&str, &str)]| {
        let body = format!(r#"{{"type": "urn:quorate:problem:{kind}", "outcome": "{outcome}"}}"#);
        parse_write(&response(status, &[&[("content-type", PROBLEM)], headers].concat(), &body), &key, None)
    };
    let retry = [("retry-after", "1")];
    let valid = failure(503, "no-leader", "not-applied", &retry).expect("the response is valid");
    assert_eq!(valid.0, WriteOutcome::NotApplied);
    assert_error(failure(503, "no-leader", "not-applied", &[]), "unexpected response 503");
    assert_error(failure(503, "tired", "not-applied", &retry), "unexpected response 503");
    assert_error(failure(504, "outcome-unknown", "not-applied", &[]), "outcome not-applied with status 504");
    assert_error(
        parse_write(&response(200, &[], r#"{"revision": 1}"#), &key, Some(&"1".to_owned())),
        "no create_revision",
    );
    assert_error(parse_write(&response(200, &[], r#"{"revision": 1}"#), &key, None), "no deleted");
}

#[test]
fn malformed_pages_are_detected() {
    let page = |keys: &[&str], next: &str, limit| {
        let item = |key: &&str| {
            format!(r#"{{"key": "{key}", "value": 1, "create_revision": 1, "mod_revision": 1, "version": 1}}"#)
        };
        let items: Vec<_> = keys.iter().map(item).collect();
        let body = format!(r#"{{"revision": 5, "items": [{}], "next": {next}}}"#, items.join(","));
        let headers = [("quorate-consistency", "linearizable"), ("quorate-revision", "5")];
        parse_page(&response(200, &headers, &body), &Vec::new(), None, limit, false)
    };
    assert!(page(&["a", "b%2Fc"], "null", 2).is_ok());
    assert!(page(&["a", "b"], "\"b\"", 2).is_ok());
    assert_error(page(&["b", "a"], "null", 2), "'a' is out of order");
    assert_error(page(&["a", "a"], "null", 2), "'a' is out of order");
    assert_error(page(&["a%"], "null", 2), "a key that is not percent-encoded");
    assert_error(page(&["a", "b", "c"], "null", 2), "3 keys, but the limit is 2");
    assert_error(page(&["a"], "\"a\"", 2), "a page of 1 ends before the limit 2, and is not the last");
    assert_error(page(&[], "\"a\"", 0), "an empty page that is not the last");
    assert_error(page(&["a"], "1", 2), "next is 1");
}
