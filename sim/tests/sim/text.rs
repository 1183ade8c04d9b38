//! Failures are sentences, with keys and values as text.

use model::api::kv::{KeyValue, KvRequest, KvResponse, Page, Put, RangeResult};
use model::api::{ByteString, KeyRange, Response};
use model::text::first_difference;
use sim::run::record;
use sim::workload::Preset;

/// What only `Debug` prints.
const DEBUG_MARKS: [&str; 4] = ["Some(", "Ok(", "Err(", " { "];

#[test]
fn requests_show_keys_and_values_as_text() {
    let put = KvRequest::Put(Put { key: "a".into(), value: b"1\xff\n".into(), lease: 7, ..Put::default() });
    assert_eq!(put.to_string(), r#"put "a" = "1\xff\n" with lease 7"#);
    assert_eq!(KeyRange::prefix("a/").to_string(), r#"the prefix "a/""#);
    let long = ByteString::from(format!("start{}end", "x".repeat(992))).to_string();
    assert!(long.starts_with("\"startx") && long.ends_with("xend\" (1000 B)") && long.len() < 70, "{long}");
}

#[test]
fn first_difference_is_named_where_the_text_is_shortened() {
    let expected = items(100);
    let mut received = expected.clone();
    received[70].value = format!("{}y{}", "x".repeat(500), "x".repeat(499)).into();
    let range =
        |kvs: &[KeyValue]| Response::Kv(KvResponse::Range(RangeResult { kvs: kvs.to_vec(), ..Default::default() }));
    assert_eq!(range(&received).to_string(), range(&expected).to_string());

    let difference = first_difference(&range(&received), &range(&expected)).expect("a value differs");
    assert!(difference.starts_with("item 71 is \"k70\" = "), "{difference}");
    assert!(difference.ends_with("(the values differ from byte 500 on)"), "{difference}");
    let difference = first_difference(&range(&expected[..99]), &range(&expected)).expect("an item is missing");
    assert!(difference.starts_with("item 100 is none, but the model has \"k99\""), "{difference}");
    assert_eq!(first_difference(&range(&expected), &range(&expected)), None);
}

#[test]
fn page_that_ends_early_differs_only_without_a_cursor() {
    let page = |count, next| Response::Kv(KvResponse::Page(Page { kvs: items(count), next, ..Page::default() }));
    assert_eq!(first_difference(&page(2, Some("cursor".to_owned())), &page(3, None)), None);
    assert!(first_difference(&page(2, None), &page(3, None)).is_some());
}

#[test]
fn recorded_runs_have_no_debug_dumps() {
    let mut applied = 0;
    for seed in 0..4 {
        let (report, events) = record(&Preset::Mixed.draw(seed));
        assert!(!report.history.is_empty());
        let events = events.into_iter().filter(|event| event.kind == "raft apply" || event.kind.starts_with("client "));
        let events: Vec<_> = events.collect();
        applied += events.iter().filter(|event| event.kind == "raft apply").count();
        let operations = report.history.iter().map(ToString::to_string);
        for text in operations.chain(events.into_iter().map(|event| event.subject)) {
            assert!(!DEBUG_MARKS.iter().any(|mark| text.contains(mark)), "seed {seed}: {text}");
        }
    }
    assert!(applied > 0, "no command was described");
}

fn items(count: usize) -> Vec<KeyValue> {
    let item =
        |number| KeyValue { key: format!("k{number}").into(), value: "x".repeat(1000).into(), ..Default::default() };
    (0..count).map(item).collect()
}
