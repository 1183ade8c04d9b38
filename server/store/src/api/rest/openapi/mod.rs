//! `GET /openapi.json`: the REST API in OpenAPI 3.1.
//!
//! The source is a standard multi-file description whose root is `openapi.yaml`. This module bundles it into one
//! document. `server/tests/router/openapi.rs` compares that document with the router, and `tests/docs/openapi/run` with
//! the responses of a node.

use axum::response::Response;
use serde_json::{Value, json};
use yaml_rust2::{Yaml, YamlLoader};

use super::response;

const ROOT: &str = include_str!("openapi.yaml");
const PARTS: [(&str, &str); 8] = [
    ("auth.yaml", include_str!("auth.yaml")),
    ("cluster.yaml", include_str!("cluster.yaml")),
    ("common.yaml", include_str!("common.yaml")),
    ("coordination.yaml", include_str!("coordination.yaml")),
    ("diagnostics.yaml", include_str!("diagnostics.yaml")),
    ("keys.yaml", include_str!("keys.yaml")),
    ("node.yaml", include_str!("node.yaml")),
    ("problems.yaml", include_str!("problems.yaml")),
];

pub(crate) async fn get() -> Response {
    let mut document = parse(ROOT);
    document["info"]["version"] = env!("CARGO_PKG_VERSION").into();
    // The root's paths are only references to those of the parts.
    document["paths"].take();
    for (_, part) in PARTS {
        // In the bundle, every reference is local.
        let local = PARTS.iter().fold(part.to_owned(), |text, (file, _)| text.replace(&format!("{file}#"), "#"));
        merge(&mut document, parse(&local));
    }
    response::json(&document)
}

fn parse(text: &str) -> Value {
    to_json(&YamlLoader::load_from_str(text).expect("each file is YAML")[0])
}

fn to_json(yaml: &Yaml) -> Value {
    match yaml {
        Yaml::String(text) => json!(text),
        Yaml::Integer(number) => json!(number),
        Yaml::Real(_) => json!(yaml.as_f64()),
        Yaml::Boolean(flag) => json!(flag),
        Yaml::Array(items) => items.iter().map(to_json).collect(),
        Yaml::Hash(map) => {
            map.iter().map(|(k, v)| (k.as_str().expect("OpenAPI keys are strings"), to_json(v))).collect()
        }
        Yaml::Null | Yaml::Alias(_) | Yaml::BadValue => Value::Null,
    }
}

fn merge(into: &mut Value, more: Value) {
    match (into, more) {
        (Value::Object(into), Value::Object(more)) => {
            for (name, value) in more {
                merge(into.entry(name).or_insert(Value::Null), value);
            }
        }
        (into, more) => *into = more,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// Other tools follow the file names and the root's paths, which the bundle drops.
    #[test]
    fn references_name_the_right_file_and_the_root_lists_every_path() {
        let files = PARTS.into_iter().chain([("openapi.yaml", ROOT)]).map(|(name, text)| (name, parse(text)));
        let files: BTreeMap<_, _> = files.collect();
        for (name, document) in &files {
            for path in document["paths"].as_object().into_iter().flat_map(|paths| paths.keys()) {
                assert!(files["openapi.yaml"]["paths"].get(path).is_some(), "openapi.yaml lacks {path}");
            }
            let mut pending = vec![document];
            while let Some(value) = pending.pop() {
                if let Some((file, pointer)) = value["$ref"].as_str().and_then(|target| target.split_once('#')) {
                    let target = if file.is_empty() { document } else { &files[file] };
                    let pointer = pointer.replace("%7B", "{").replace("%7D", "}");
                    assert!(target.pointer(&pointer).is_some(), "{name}: {file}#{pointer} does not resolve");
                }
                pending.extend(value.as_object().into_iter().flat_map(|object| object.values()));
                pending.extend(value.as_array().into_iter().flatten());
            }
        }
    }
}
