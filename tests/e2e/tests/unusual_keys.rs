//! Keys that an HTTP server might normalize, confuse or truncate, and documents that a JSON library would change.

use std::collections::BTreeMap;

use e2e::{Cluster, DEADLINE, eventually, http};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};

/// Leaves the characters that give a path its structure.
const KEEPING_PATHS: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'/');

fn keys() -> impl Iterator<Item = Vec<u8>> {
    let paths = ["a", "A", "b", ".", "..", "a/..", "a/../b", "/", "//", "/a", "a/", "a/b", "a//b", "a/./b", "kv/a"];
    let signs = ["%", "%2F", "a%2Fb", "+", " ", "a b", "a+b", "?", "a?prefix=b", "a&limit=1", "#", "\"", "\\", "*"];
    let unicode = ["\u{e9}", "e\u{301}", "\u{1f980}", "\u{feff}"];
    let bytes: [&[u8]; 6] = [b"\0", b"a\0", b"a\0b", b"\xff", b"\xff\xff", b"a\n\r\x7f"];
    let long = [vec![b'k'; 4096], [vec![b'k'; 4095], b"l".to_vec()].concat(), vec![0xff; 4096]];
    let texts = paths.into_iter().chain(signs).chain(unicode).map(str::as_bytes);
    texts.chain(bytes).map(<[u8]>::to_vec).chain(long)
}

/// A different document for each number. The first has the maximum size.
fn document(number: usize) -> String {
    match number % 5 {
        _ if number == 0 => format!("\"{}\"", "y".repeat((1 << 20) - 2)),
        0 => format!("{{\"by\": {number}, \"max\": 9007199254740993, \"max\":-0.0e-0}}"),
        1 => format!("[ 1e999,\t{number} , null,\n{{}}, 0.10000000000000000000000001]"),
        2 => format!("{{\"\":\"\\u0000\\\"\\/\u{1f980}\\ud83e\\udd80\",\"{number}\":[]}}"),
        3 => format!("100000000000000000000{number}"),
        _ => format!("{}{number}{}", "[".repeat(96), "]".repeat(96)),
    }
}

/// Lists one key per page, so that each key is a cursor.
fn list_keys(port: u16) -> Vec<Vec<u8>> {
    let mut listed = Vec::new();
    let mut target = "/kv?limit=1".to_owned();
    for _ in 0..=keys().count() {
        let page = eventually("a page", DEADLINE, || match http::get(port, &target)? {
            page if page.status == 200 => Ok(page.json()),
            failed => Err(failed.text().to_owned()),
        });
        let items = page["items"].as_array().expect("a list");
        listed.extend(items.iter().map(|item| percent_decode_str(item["key"].as_str().expect("a key")).collect()));
        let Some(next) = page["next"].as_str() else { return listed };
        target = format!("/kv?limit=1&after={next}");
    }
    panic!("the listing does not end");
}

#[test]
fn unusual_keys_and_documents_survive_replication_and_a_crash() {
    let mut cluster = Cluster::started("unusual-keys", 3);
    let written: BTreeMap<_, _> = keys().zip((0..).map(document)).collect();
    for (number, (key, value)) in written.iter().enumerate() {
        cluster.put(number % 3, &percent_encode(key, KEEPING_PATHS).to_string(), value);
    }
    for index in 0..3 {
        cluster.nodes[index].kill();
        cluster.start(index);
    }
    cluster.wait_leader();
    for node in &cluster.nodes {
        let mut client = node.client();
        for (key, value) in &written {
            let encoded = percent_encode(key, NON_ALPHANUMERIC).to_string();
            let read = eventually("a read", DEADLINE, || client.get(&encoded, false).done());
            assert!(read.found.is_some_and(|item| item.value == *value), "{encoded} at {}", node.name);
        }
        assert_eq!(list_keys(node.api_port), Vec::from_iter(written.keys().cloned()));
    }
}
