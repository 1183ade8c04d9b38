//! The views of values that are not text. The files in `testdata` are what kube-apiserver 1.34 stored.

use super::api_client::ApiClient;
use super::page::{NARROW, UiPage, WIDE};

const DEPLOYMENT: &[u8] = include_bytes!("testdata/deployment.bin");
const POD: &[u8] = include_bytes!("testdata/pod.bin");
const SECRET: &[u8] = include_bytes!("testdata/secret.bin");
const POD_KEY: &str = "/registry/pods/shop/web-0";

/// A length-delimited protobuf field.
fn field(number: u8, content: &[u8]) -> Vec<u8> {
    let mut bytes = vec![number << 3 | 2];
    let mut length = content.len();
    while length >= 0x80 {
        bytes.push(length as u8 | 0x80);
        length >>= 7;
    }
    [&bytes, &[length as u8][..], content].concat()
}

/// An object of a kind that the page has no names for.
fn widget(name: &str, rest: &[u8]) -> Vec<u8> {
    let kind = [field(1, b"example.com/v1"), field(2, b"Widget")].concat();
    let object = [&field(1, &field(1, name.as_bytes())), rest].concat();
    [b"k8s\0".to_vec(), field(1, &kind), field(2, &object)].concat()
}

fn put_and_open(page: &UiPage, api: &ApiClient, key: &str, bytes: &[u8]) {
    api.put_bytes(key, bytes);
    page.go(&format!("keys/{key}"));
    page.shows("detail h2", key);
}

pub fn kubernetes_objects_are_decoded(page: &UiPage, api: &ApiClient) {
    put_and_open(page, api, "/registry/deployments/shop/web", DEPLOYMENT);
    page.shows("object", "in namespace shop · apps/v1");
    for text in ["replicas: 3", "image: nginx:1.27", "maxSurge: 25%", "creationTimestamp: 20"] {
        page.shows("fields", text);
    }

    put_and_open(page, api, "/registry/secrets/shop/database", SECRET);
    page.shows("fields", "type: Opaque");
    page.lacks("fields", "hunter2");
    page.click("fields > details:nth-child(2) > summary");
    page.shows("fields", "password: hunter2");
    page.click("tab-history");
    page.shows("history", "Show the changes of this Secret");
    page.lacks("history", "hunter2");

    put_and_open(page, api, POD_KEY, POD);
    for text in ["name: web-0", "app: web", "containerPort: 80", "memory: 128Mi", "phase: Pending"] {
        page.shows("fields", text);
    }
    page.shows("tree [title='/registry/'] .count", "3");
    page.screenshot("kubernetes");
    page.click("view-bytes");
    page.shows("dump", "000000 6b 38 73 00 0a 09 0a 02 76 31 12 03 50 6f 64 12  k8s.....v1..Pod.");
    page.screenshot("hex");
    page.resize(NARROW);
    for view in ["view-fields", "view-bytes", "view-edit"] {
        page.click(view);
        page.assert_fits(view);
    }
    page.resize(WIDE);

    let at = POD.windows(10).position(|bytes| bytes == b"nginx:1.27").expect("the pod has this image");
    api.put_bytes(POD_KEY, &[&POD[..at], b"nginx:1.28", &POD[at + 10..]].concat());
    page.click("tab-history");
    page.shows("history .change:first-child del", "image: nginx:1.27");
    page.shows("history .change:first-child ins", "image: nginx:1.28");
}

pub fn unusual_objects_do_not_break_the_page(page: &UiPage, api: &ApiClient) {
    put_and_open(page, api, "odd/unknown", &widget("w", &field(2, &[&[8, 42][..], &field(3, b"blue")].concat())));
    page.shows("object", "Widget");
    page.shows("fields", "#1: 42\n#3: blue");

    put_and_open(page, api, "odd/encrypted", b"k8s:enc:aescbc:v1:key1:\x9c\x01\xfe");
    page.shows("viewer", "encrypted this value (provider aescbc, key key1)");
    page.shows("dump", "k8s:enc:aescbc:v");

    put_and_open(page, api, "odd/truncated", &POD[..POD.len() / 2]);
    page.shows("viewer", "This object is malformed");
    page.shows("object", "web-0");

    put_and_open(page, api, "odd/deep", &widget("deep", &(0..5000).fold(Vec::new(), |inner, _| field(2, &inner))));
    page.shows("fields", "bytes)");

    put_and_open(page, api, "odd/wide", &widget("wide", &[0x10, 1].repeat(500_000)));
    page.shows("viewer", "too many fields");
    page.click("view-bytes");
    page.click("next-bytes");
    page.shows("viewer", "Bytes 4,097 to 8,192 of 1,000,");

    // Each prefix of a real object, and the object with each of its bytes changed.
    let check = "bytes.every((byte, at) => [bytes.slice(0, at), bytes.with(at, 255), bytes.with(at, byte ^ 2)]
        .every(changed => Array.isArray(module.outline(module.decode(changed)?.nodes ?? []))))";
    assert_eq!(page.evaluate("kubernetes", &format!("(bytes => {check})(Uint8Array.from({POD:?}))")), true);
}
