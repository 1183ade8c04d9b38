//! One answer of a wrong form for each rule of `answers`, and what is said about it.

use e2e::http::Response;

use super::answers::{page, read, write};
use super::history::Outcome;

const PROBLEM: &str = "application/problem+json";

fn answer(status: u16, headers: &[(&str, &str)], body: &str) -> Response {
    let headers = headers.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    Response { status, headers, body: body.into() }
}

/// A right answer to `GET` of a key, but for one header.
fn document(but: (&str, &str)) -> Response {
    let mut headers = [
        ("quorate-consistency", "linearizable"),
        ("quorate-revision", "5"),
        ("quorate-create-revision", "1"),
        ("quorate-mod-revision", "4"),
        ("quorate-version", "2"),
        ("etag", "\"4-f81d5c9a\""),
    ];
    headers.iter_mut().filter(|(name, _)| *name == but.0).for_each(|header| header.1 = but.1);
    answer(200, &headers, "1")
}

#[track_caller]
fn says<T>(said: Result<T, String>, complaint: &str) {
    let complained = said.err().expect("the answer is wrong");
    assert!(complained.starts_with(complaint), "{complained}");
}

#[test]
fn the_headers_of_a_document() {
    let key = b"a".to_vec();
    let right = read(&document(("", "")), &key, false).expect("it is right").expect("it says something");
    assert_eq!((right.revision, right.found[&key].tag()), (5, 4));
    says(read(&document(("quorate-consistency", "stale")), &key, false), "the consistency is Some(\"stale\")");
    says(read(&document(("quorate-revision", "")), &key, false), "no quorate-revision");
    says(read(&document(("quorate-version", "x")), &key, false), "no quorate-version");
    says(read(&document(("etag", "\"3-f81d5c9a\"")), &key, false), "the ETag is not that of revision 4");
    says(read(&document(("etag", "4")), &key, false), "\"4\" is not an ETag");
    says(read(&answer(418, &[], "tea"), &key, false), "unexpected answer 418");
}

#[test]
fn the_outcome_of_a_write() {
    let key = b"a".to_vec();
    let failure = |status, kind: &str, outcome: &str, headers: &[(&str, &str)]| {
        let body = format!(r#"{{"type": "urn:quorate:problem:{kind}", "outcome": "{outcome}"}}"#);
        write(&answer(status, &[&[("content-type", PROBLEM)], headers].concat(), &body), &key, None)
    };
    let retry = [("retry-after", "1")];
    let right = failure(503, "no-leader", "not-applied", &retry).expect("it is right");
    assert_eq!(right.0, Outcome::NotApplied);
    says(failure(503, "no-leader", "not-applied", &[]), "unexpected answer 503");
    says(failure(503, "tired", "not-applied", &retry), "unexpected answer 503");
    says(failure(504, "outcome-unknown", "not-applied", &[]), "outcome not-applied with status 504");
    says(write(&answer(200, &[], r#"{"revision": 1}"#), &key, Some(&"1".to_owned())), "no create_revision");
    says(write(&answer(200, &[], r#"{"revision": 1}"#), &key, None), "no deleted");
}

#[test]
fn the_shape_of_a_page() {
    let page = |keys: &[&str], next: &str, limit| {
        let item = |key: &&str| {
            format!(r#"{{"key": "{key}", "value": 1, "create_revision": 1, "mod_revision": 1, "version": 1}}"#)
        };
        let items: Vec<_> = keys.iter().map(item).collect();
        let body = format!(r#"{{"revision": 5, "items": [{}], "next": {next}}}"#, items.join(","));
        let headers = [("quorate-consistency", "linearizable"), ("quorate-revision", "5")];
        page(&answer(200, &headers, &body), &Vec::new(), None, limit, false)
    };
    assert!(page(&["a", "b%2Fc"], "null", 2).is_ok());
    assert!(page(&["a", "b"], "\"b\"", 2).is_ok());
    says(page(&["b", "a"], "null", 2), "'a' is out of order");
    says(page(&["a", "a"], "null", 2), "'a' is out of order");
    says(page(&["a%"], "null", 2), "a key that is not percent-encoded");
    says(page(&["a", "b", "c"], "null", 2), "3 keys, but the limit is 2");
    says(page(&["a"], "\"a\"", 2), "a page of 1 ends before the limit 2, and is not the last");
    says(page(&[], "\"a\"", 0), "an empty page that is not the last");
    says(page(&["a"], "1", 2), "next is 1");
}
