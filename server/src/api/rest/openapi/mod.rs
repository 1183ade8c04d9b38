//! `GET /openapi.json`: the REST API in OpenAPI 3.1.
//!
//! The YAML files in this folder are merged into one document. They are OpenAPI with three short forms:
//!
//! | written | becomes |
//! |---|---|
//! | `$ref: schemas/Item` | `$ref: "#/components/schemas/Item"` |
//! | `properties: {key: …, lease?: …}` | an object that requires all properties without a `?` |
//! | `problems: [read, key-not-found]` in an operation | a response for each status of these types and groups of `problems.yaml` |
//!
//! `server/tests/router/openapi.rs` compares the document with the router, and `tests/openapi/run` with the answers of a node.

use std::collections::{BTreeMap, BTreeSet};

use axum::response::Response;
use serde_json::{Map, Value, json};
use yaml_rust2::{Yaml, YamlLoader};

use super::response;

const PARTS: [&str; 8] = [
    include_str!("common.yaml"),
    include_str!("keys.yaml"),
    include_str!("coordination.yaml"),
    include_str!("cluster.yaml"),
    include_str!("insight.yaml"),
    include_str!("auth.yaml"),
    include_str!("node.yaml"),
    include_str!("problems.yaml"),
];
const URN: &str = "urn:quorate:problem:";

pub(crate) async fn get() -> Response {
    response::json(&document())
}

fn document() -> Value {
    let mut document = json!({ "info": { "version": env!("CARGO_PKG_VERSION") } });
    for part in PARTS {
        merge(&mut document, to_json(&YamlLoader::load_from_str(part).expect("each part is YAML")[0]));
    }
    let problems = members(&mut document).remove("problems").expect("one part has the problems");
    let paths = members(&mut document["paths"]).values_mut();
    for operation in paths.flat_map(|path| members(path).values_mut()).filter_map(Value::as_object_mut) {
        let named = operation.remove("problems").unwrap_or_default();
        merge(&mut operation["responses"], responses(&named, &problems));
    }
    for (name, row) in problems["types"].as_object().into_iter().flatten() {
        let value = json!({ "type": format!("{URN}{name}"), "status": row[0], "title": row[1], "detail": row[2] });
        document["components"]["examples"][name] = json!({ "summary": row[1], "value": value });
    }
    document
}

/// The responses of an operation that has the `named` problems, and those that every request can have.
fn responses(named: &Value, problems: &Value) -> Value {
    let mut by_status: BTreeMap<u64, BTreeSet<&str>> = BTreeMap::new();
    let mut open: Vec<&str> = strings(named).chain(["any"]).collect();
    while let Some(name) = open.pop() {
        match problems["types"][name][0].as_u64() {
            Some(status) => _ = by_status.entry(status).or_default().insert(name),
            None => open.extend(strings(problems["groups"].get(name).expect("a name is of a type or of a group"))),
        }
    }
    let response = |(status, names): (u64, BTreeSet<&str>)| {
        let line = |name: &&str| format!("- `{name}`: {}\n", problems["types"][name][1].as_str().unwrap_or_default());
        let examples: Value = names.iter().map(|name| (*name, reference(&format!("examples/{name}")))).collect();
        let mut response = json!({
            "description": names.iter().map(line).collect::<String>(),
            "content": { "application/problem+json": { "schema": reference("schemas/Problem"), "examples": examples } },
        });
        if let Some(headers) = problems["headers"].get(status.to_string()) {
            response["headers"] = headers.clone();
        }
        (status.to_string(), response)
    };
    by_status.into_iter().map(response).collect()
}

fn to_json(yaml: &Yaml) -> Value {
    match yaml {
        Yaml::String(text) => json!(text),
        Yaml::Integer(number) => json!(number),
        Yaml::Real(_) => json!(yaml.as_f64()),
        Yaml::Boolean(is) => json!(is),
        Yaml::Array(items) => items.iter().map(to_json).collect(),
        Yaml::Hash(pairs) => {
            let name = |name: &Yaml| name.as_str().map_or_else(|| to_json(name).to_string(), str::to_owned);
            expand_shorthands(pairs.iter().map(|(key, value)| (name(key), to_json(value))).collect())
        }
        Yaml::Null | Yaml::Alias(_) | Yaml::BadValue => Value::Null,
    }
}

/// An object without the short forms of references and properties.
fn expand_shorthands(mut object: Map<String, Value>) -> Value {
    if let Some(Value::String(target)) = object.get_mut("$ref") {
        target.insert_str(0, "#/components/");
    }
    if let Some(Value::Object(properties)) = object.remove("properties") {
        let required: Vec<_> = properties.keys().filter(|name| !name.ends_with('?')).collect();
        object.extend((!required.is_empty()).then(|| ("required".to_owned(), json!(required))));
        let properties = properties.into_iter().map(|(name, schema)| (name.trim_end_matches('?').to_owned(), schema));
        object.insert("properties".to_owned(), properties.collect());
        object.entry("type").or_insert(json!("object"));
    }
    object.into()
}

fn reference(target: &str) -> Value {
    json!({ "$ref": format!("#/components/{target}") })
}

fn merge(into: &mut Value, more: Value) {
    match (into, more) {
        (Value::Object(into), Value::Object(more)) => {
            more.into_iter().for_each(|(name, value)| merge(into.entry(name).or_insert(Value::Null), value));
        }
        (into, more) => *into = more,
    }
}

fn members(object: &mut Value) -> &mut Map<String, Value> {
    object.as_object_mut().expect("OpenAPI has an object here")
}

fn strings(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str)
}
