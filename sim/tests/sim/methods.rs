//! No public method can be forgotten: a simulated program calls each one, or it is listed here.

use std::collections::BTreeSet;
use std::path::Path;

use sim::replay::describe;
use sim::run::run;
use sim::workload::Preset;

/// The types that the program of a preset must use.
struct Api {
    preset: Preset,
    /// The folder with their `impl` blocks, from the root of the workspace.
    folder: &'static str,
    types: &'static [&'static str],
    /// The methods that no seed calls, and why.
    exceptions: &'static [(&'static str, &'static str)],
}

const HANDLE: Api = Api {
    preset: Preset::Applications,
    folder: "server/store/src",
    types: &["Store", "Lease", "Lock", "Watch", "RevisionWatch", "Scan", "Mirror", "Task"],
    exceptions: &[
        ("Store::builder", "it starts a node on tokio, with real files and sockets"),
        ("Store::connect", "the program runs only in members; the tests of `sim/store` have remote clients"),
        ("Store::stop", "it runs the shutdown of a real process; the simulator stops nodes through `Node`"),
        ("Store::api_urls", "a simulated process has no listeners"),
        ("Store::metrics", "the exporter belongs to a real process; the workload reads the same page at `/metrics`"),
    ],
};

/// `sim/src/applications/library` has the rules of these methods. The engine has more for some, in every run:
///
/// | methods | rules in `sim/engine/src/property.rs` |
/// |---|---|
/// | `start_on`, `stopped` | `NO_SPONTANEOUS_STOP`, `STOPS_WHEN_DISK_FAILS`, `CORRUPTION_IS_DETECTED` |
/// | `stop` | `STOPS_IN_TIME`, `ALL_WRITES_COMPLETE` |
/// | `remove_member` | `SERVES_WITH_A_QUORUM`, `FAILED_REMOVAL_INVISIBLE`, `LIVENESS` |
/// | `health` | `ALIVE`, `READINESS` |
/// | `node_id` | `ONE_IDENTITY` |
/// | `cluster` | `REPLICAS_AGREE` |
/// | `disk_full`, `machine_version` | `LIVENESS` |
///
/// No run has a command that is stuck for twelve request timeouts, after which `health` is not live.
/// `io/tests/nodes/slow_commands.rs` tests that. No rule checks that a transfer without a target picks the longest log.
const LIBRARY: Api = Api {
    preset: Preset::Library,
    folder: "io/src",
    types: &["Node", "typed::Node", "Applied", "LeadershipWatch"],
    exceptions: &[
        ("Node::start", "it chooses tokio, real files and sockets; `Node::start_on` is the same start on any platform"),
        ("Node::backup_status", "the engine calls it in the runs with an archive: see `ARCHIVE_CATCHES_UP`"),
        ("typed::Node::start", "it is `Node::start`, followed by `typed::Node::new`"),
    ],
};

const SEEDS_MAX: u64 = 60;

#[test]
fn applications_call_every_method_of_the_handle() {
    check(&HANDLE);
}

#[test]
fn library_program_calls_every_method_of_a_node() {
    check(&LIBRARY);
}

fn check(api: &Api) {
    let mut methods = BTreeSet::new();
    collect_methods(&Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(api.folder), api.types, &mut methods);
    for name in api.types {
        assert!(methods.iter().any(|it| type_of(it) == *name), "{} has no methods of {name}", api.folder);
    }
    let mut missing = methods.clone();
    for (method, _) in api.exceptions {
        assert!(missing.remove(*method), "{method} is listed as an exception, but there is no such method");
    }
    for seed in 0..SEEDS_MAX {
        let report = run(&api.preset.draw(seed), 0);
        assert!(report.violation.is_none(), "{}", describe(&report));
        let called = report.stats.reached.keys().filter_map(|counter| counter.strip_prefix("calls of "));
        for method in called.filter(|method| api.types.contains(&type_of(method))) {
            assert!(methods.contains(method), "seed {seed} counts calls of {method}, but there is no such method");
            let is_exception = api.exceptions.iter().any(|(listed, _)| *listed == method);
            assert!(!is_exception, "{method} is listed as an exception, but seed {seed} calls it");
            missing.remove(method);
        }
        if missing.is_empty() {
            return;
        }
    }
    panic!("no seed calls {missing:#?}; call each in sim/src/applications, or list it here with a reason");
}

fn type_of(method: &str) -> &str {
    method.rsplit_once("::").map_or(method, |(name, _)| name)
}

/// Adds the public methods of these types in all files below `path`, like `Store::put`.
fn collect_methods(path: &Path, types: &[&str], methods: &mut BTreeSet<String>) {
    if path.is_dir() {
        for entry in std::fs::read_dir(path).expect("it is a folder") {
            collect_methods(&entry.expect("it is readable").path(), types, methods);
        }
    } else if path.extension().is_some_and(|extension| extension == "rs") {
        // The library's second `Node` is only public under the name of its module.
        let module = if path.ends_with("typed.rs") { "typed::" } else { "" };
        let found = public_methods(&std::fs::read_to_string(path).expect("it is text"), types);
        methods.extend(found.into_iter().map(|method| format!("{module}{method}")));
    }
}

/// Skips what the documentation hides. Relies on rustfmt: an `impl` block begins and ends in the first column.
fn public_methods(source: &str, types: &[&str]) -> Vec<String> {
    let mut methods = Vec::new();
    let mut current = None;
    let mut is_hidden = false;
    for line in source.lines() {
        if line.starts_with("impl") {
            current = inherent_type(line).filter(|name| types.contains(name) && !is_hidden);
        } else if line == "}" {
            current = None;
        } else if let Some(name) = current.filter(|_| !is_hidden)
            && let Some(declaration) = line.strip_prefix("    pub ")
            && let Some((_, signature)) = declaration.split_once("fn ")
        {
            methods.push(format!("{name}::{}", identifier(signature)));
        }
        is_hidden = line.trim() == "#[doc(hidden)]";
    }
    methods
}

/// `Node` for `impl<P: Platform> Node<P> {`; `None` for the implementation of a trait.
fn inherent_type(header: &str) -> Option<&str> {
    if header.contains(" for ") {
        return None;
    }
    let rest = header.strip_prefix("impl ").or_else(|| Some(header.split_once("> ")?.1))?;
    rest.split(['<', ' ']).next()?.rsplit("::").next()
}

fn identifier(text: &str) -> &str {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap_or_default()
}

#[test]
fn only_public_methods_of_inherent_blocks_are_found() {
    let source = "impl<P: Platform> Node<P> {\n    pub async fn write<T>(&self) {}\n    pub(crate) fn inner() {}\n}\n\
                  impl Clone for Node {\n    fn clone(&self) {}\n}\n\
                  #[doc(hidden)]\nimpl Node {\n    pub fn old() {}\n}\n\
                  impl Node {\n    #[doc(hidden)]\n    pub fn raft() {}\n}\n\
                  impl Other {\n    pub fn other() {}\n}\n\
                  impl crate::Node {\n    pub const fn id(&self) {}\n}\n";
    assert_eq!(public_methods(source, &["Node"]), ["Node::write", "Node::id"]);
}
