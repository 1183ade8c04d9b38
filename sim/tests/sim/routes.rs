//! No route, parameter or method of the server can be forgotten: the workload sends each one, or it is listed here.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::body::Body;
use axum::http::{Request, request::Parts};
use http_body_util::BodyExt;
use quorate::NodeConfig;
use quorate_kv::{Kv, Limits};
use quorate_sim::plan::RunPlan;
use quorate_sim::platform::{self, World, WorldConfig};
use quorate_sim::scenario;
use serde_json::Value;
use sim::run::record;
use tower::ServiceExt;

/// What the workload never sends, and why.
const EXCEPTIONS: [(&str, &str); 7] = [
    ("GET /ui", "a static page"),
    ("GET /openapi.json", "a static document, which this test reads"),
    ("GET /cluster/log-level", "the logger belongs to the process, which all simulated nodes share"),
    ("PUT /cluster/log-level", "likewise"),
    ("GET /cluster/metrics", "its sampler runs only in a real process; the tests of the web UI read it"),
    ("POST /quoratepb.Client/Put", "only the remote handle sends it, which the tests of `quorate-store-sim` run"),
    ("POST /quoratepb.Client/Txn", "likewise"),
];

/// Each run has one of these beside the protocols, so that its rare requests are drawn often enough.
const FEATURES: [&str; 7] = [
    "transactions history backups",
    "watches history",
    "leases idempotency transactions",
    "locks elections leases idempotency",
    "users idempotency",
    "members quota",
    "maintenance",
];
const SEEDS_MAX: u64 = 140;

#[test]
fn the_workload_sends_every_route_parameter_and_method() {
    let document = openapi();
    let mut missing: BTreeSet<_> = rest_routes(&document).chain(etcd_routes()).collect();
    for (route, _) in &EXCEPTIONS {
        assert!(missing.remove(*route), "the server has no {route}");
    }
    for seed in 0..SEEDS_MAX {
        let mut plan = scenario::plan(seed, 1);
        let drawn = RunPlan::draw(seed);
        plan.workload = drawn.workload;
        plan.heal_ms = drawn.heal_ms;
        // Clients transfer the leadership and add nodes only in a run that has faults.
        plan.workload.crash_per_mille = 1;
        plan.workload.api = format!("mixed rest grpc gateway {}", FEATURES[seed as usize % FEATURES.len()]);
        for request in record(&plan).0.history.iter().flat_map(|operation| operation.op.http_requests()) {
            for used in &uses(&document, &request) {
                missing.remove(used);
            }
        }
        if missing.is_empty() {
            return;
        }
    }
    panic!("no client sends {missing:#?}");
}

fn openapi() -> Value {
    platform::run(0, || async {
        let machine = World::new(WorldConfig::default()).machine("n1");
        let document = machine.boot(|on| async {
            let config = NodeConfig::in_memory("n1").listen("n1:2380").advertise("n1:2380");
            let node = platform::start(on, config, Arc::new(Kv)).await.expect("it has no disk");
            let request = Request::get("/openapi.json").body(Body::empty()).expect("it is valid");
            let response =
                quorate_store::api::app(node, Limits::default()).oneshot(request).await.expect("it cannot fail");
            response.into_body().collect().await.expect("it is complete").to_bytes()
        });
        let document = document.await.expect("nothing kills it");
        machine.kill();
        serde_json::from_slice(&document).expect("it is JSON")
    })
}

/// Each operation, alone and with each of its query parameters and headers.
fn rest_routes(document: &Value) -> impl Iterator<Item = String> {
    let mut routes = Vec::new();
    for (path, item) in document["paths"].as_object().expect("there are paths") {
        let operations = item.as_object().expect("a path item").iter().filter(|(_, it)| it["operationId"].is_string());
        // `OPTIONS` is an alias of `GET` on the probes, with the same handlers.
        for (method, operation) in operations.filter(|(method, _)| *method != "options") {
            let route = format!("{} {path}", method.to_uppercase());
            for parameter in [item, operation].into_iter().filter_map(|it| it["parameters"].as_array()).flatten() {
                let referenced = parameter["$ref"].as_str().and_then(|to| document.pointer(&to[1..]));
                let parameter = referenced.unwrap_or(parameter);
                let name = parameter["name"].as_str().expect("a name").to_lowercase();
                routes.extend((parameter["in"] != "path").then(|| format!("{route} with {name}")));
            }
            routes.push(route);
        }
    }
    routes.into_iter()
}

/// The gRPC path and the first gateway path of each method that the server's source registers.
fn etcd_routes() -> Vec<String> {
    let mut routes = Vec::new();
    for file in
        std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../server/store/src/api/etcd")).expect("it exists")
    {
        let source = std::fs::read_to_string(file.expect("it is readable").path()).unwrap_or_default();
        for service in source.split(".service(\"").skip(1) {
            let texts: Vec<_> = service.split('"').collect();
            for method in texts.windows(3).filter(|it| it[1].starts_with(", &[")) {
                routes.push(format!("POST /{}/{}", texts[0], method[0]));
                routes.extend((method[1] == ", &[").then(|| format!("POST /v3/{}", method[2])));
            }
        }
    }
    assert!(routes.len() > 90, "the source has another form now: {routes:?}");
    routes
}

/// The routes that a request uses, as [`rest_routes`] and [`etcd_routes`] name them.
fn uses(document: &Value, request: &Parts) -> Vec<String> {
    let path = request.uri.path();
    let templates = document["paths"].as_object().expect("there are paths").keys();
    let template = templates.filter(|template| matches(template, path)).max_by_key(|template| template.len());
    let route = format!("{} {}", request.method, template.map_or(path, String::as_str));
    let parameters = request.uri.query().into_iter().flat_map(|query| query.split('&'));
    let names =
        parameters.filter_map(|pair| pair.split('=').next()).chain(request.headers.keys().map(|it| it.as_str()));
    names.map(|name| format!("{route} with {name}")).chain([route.clone()]).collect()
}

/// A parameter at the end of a template may contain slashes.
fn matches(template: &str, path: &str) -> bool {
    let parts = template.split('/').count();
    let is_same = |(expected, part): (&str, &str)| expected == part || expected.starts_with('{');
    path.split('/').count() >= parts && template.split('/').zip(path.splitn(parts, '/')).all(is_same)
}
