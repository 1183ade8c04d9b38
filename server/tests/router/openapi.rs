//! `/openapi.json` describes exactly what the router serves. Its source is in `server/store/src/api/rest/openapi`.

use std::collections::BTreeSet;

use super::*;

async fn document(server: &Server) -> Value {
    server.get("/openapi.json").await.ok().json()
}

fn members(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

/// The target of a reference; any other value unchanged.
fn resolved<'a>(document: &'a Value, value: &'a Value) -> &'a Value {
    let Some(target) = value["$ref"].as_str() else { return value };
    document.pointer(&target[1..]).unwrap_or_else(|| panic!("there is nothing at {target}"))
}

/// A path of this pattern, with `part` for each `{name}`.
fn filled(pattern: &str, part: &str) -> String {
    pattern.split('/').map(|one| if one.starts_with('{') { part } else { one }).collect::<Vec<_>>().join("/")
}

/// Excludes etcd's API, the UI's files, axum's fallback, and routes that only reject an empty name.
fn is_rest_route(path: &str) -> bool {
    let first = path.split('/').nth(1).unwrap_or_default();
    let is_etcd =
        matches!(first, "v3" | "v3beta" | "health" | "version") || (first.contains('.') && path[1..].contains('/'));
    !is_etcd && !path.starts_with("/ui/") && !first.starts_with('{') && (path == "/" || !path.ends_with('/'))
}

#[track_caller]
fn assert_same(what: &str, served: &BTreeSet<String>, described: &BTreeSet<String>) {
    let missing = Vec::from_iter(served - described);
    let extra = Vec::from_iter(described - served);
    assert!(
        missing.is_empty() && extra.is_empty(),
        "{what}: in server/store/src/api/rest/openapi add {missing:#?} and remove {extra:#?}"
    );
}

#[tokio::test]
async fn routes_and_methods_are_those_of_the_router() {
    let server = Server::start().await;
    // `Debug` is the only way to list a router's paths.
    let router = format!("{:?}", server.app);
    let mut served = BTreeSet::new();
    for path in router.split('"').filter(|text| text.starts_with('/') && is_rest_route(text)) {
        let response = server.send("TRACE", &filled(path, "1"), "").await;
        let methods = response.header("allow").expect(path).split(',').filter(|method| *method != "HEAD");
        served.extend(methods.map(|method| format!("{method} {}", filled(path, "{}"))));
    }
    let mut described = BTreeSet::new();
    for (path, methods) in members(&document(&server).await["paths"]) {
        described
            .extend(members(methods).map(|(method, _)| format!("{} {}", method.to_uppercase(), filled(path, "{}"))));
    }
    assert_same("routes", &served, &described);
    assert_eq!(server.get("/").await.json()["links"]["openapi"], "/openapi.json");
}

#[tokio::test]
async fn query_parameters_are_those_that_each_route_knows() {
    let server = Server::start().await;
    let document = document(&server).await;
    let mut served = BTreeSet::new();
    let mut described = BTreeSet::new();
    // Probes ignore unknown parameters, so no error lists their known ones.
    for (path, methods) in
        members(&document["paths"]).filter(|(path, _)| !path.starts_with("/livez") && !path.starts_with("/readyz"))
    {
        for (method, operation) in members(methods) {
            let method = method.to_uppercase();
            let response = server.send(&method, &format!("{}?unknown=1", filled(path, "1")), "").await;
            let error = if response.status == 400 { response.json()["detail"].clone() } else { Value::Null };
            let known = error.as_str().and_then(|detail| detail.split_once("the parameters of this path are: "));
            let known = known.into_iter().flat_map(|(_, names)| names.split(", ")).filter(|name| *name != "none");
            served.extend(known.map(|name| format!("{method} {path}?{name}")));
            let parameters =
                operation["parameters"].as_array().into_iter().flatten().map(|one| resolved(&document, one));
            let names = parameters.filter(|one| one["in"] == "query").filter_map(|one| one["name"].as_str());
            described.extend(names.map(|name| format!("{method} {path}?{name}")));
        }
    }
    assert_same("query parameters", &served, &described);
}

/// Each row `Variant: "name", STATUS, "title";` of the table of problem types.
fn problem_types() -> BTreeSet<String> {
    let (_, table) =
        include_str!("../../store/src/api/problem.rs").split_once("\nproblem_types! {").expect("the table");
    let rows = table.lines().take_while(|line| *line != "}").filter(|line| line.ends_with("\";"));
    let row = |line: &str| {
        let pieces = Vec::from_iter(line.split('"'));
        format!("{}: {}, {}", pieces[1], pieces[2].trim_matches([',', ' ']), pieces[3])
    };
    rows.map(row).collect()
}

#[tokio::test]
async fn types_of_problems_are_those_in_the_code() {
    let document = document(&Server::start().await).await;
    let responses = document["components"]["responses"].to_string();
    let row = |(name, example): (&String, &Value)| {
        // No documented operation can return `method-not-allowed`.
        assert!(
            responses.contains(&format!("/examples/{name}\"")) || name == "method-not-allowed",
            "no operation has {name}"
        );
        let status = serde_json::from_value(example["value"]["status"].clone()).expect("a number");
        let status = StatusCode::from_u16(status).ok().and_then(|status| status.canonical_reason()).expect("a status");
        format!(
            "{name}: {}, {}",
            status.to_uppercase().replace(' ', "_"),
            example["value"]["title"].as_str().expect("text")
        )
    };
    assert_same("problems", &problem_types(), &members(&document["components"]["examples"]).map(row).collect());
}

#[tokio::test]
async fn references_resolve_and_operation_ids_are_unique() {
    let document = document(&Server::start().await).await;
    let mut open = vec![&document];
    let mut names = BTreeSet::new();
    let mut used = BTreeSet::new();
    while let Some(value) = open.pop() {
        resolved(&document, value);
        used.extend(value["$ref"].as_str());
        assert!(value["operationId"].as_str().is_none_or(|name| names.insert(name)), "{}", value["operationId"]);
        for (name, member) in members(value) {
            assert!(!name.contains(' '), "a text with a comma needs quotes in YAML: {name:?}");
            open.push(member);
        }
        open.extend(value.as_array().into_iter().flatten());
    }
    for kind in ["schemas", "parameters", "headers", "responses"] {
        for (name, _) in members(&document["components"][kind]) {
            assert!(used.contains(format!("#/components/{kind}/{name}").as_str()), "nothing refers to {kind}/{name}");
        }
    }
}
