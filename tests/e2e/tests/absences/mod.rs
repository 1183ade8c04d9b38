//! Architecture tests: no dependencies in the wrong direction, no code that would make a simulator run depend on more
//! than its seed, and one source layout. The rules cover what the `clippy.toml` files do not: keywords, whole modules,
//! and single folders of a package.

mod constants;
mod cycles;
mod examples;
mod features;
mod parallel_bindings;
mod source;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use cycles::{Modules, cycles, dependencies, module_path};
use source::{code_of, lines_with, without_unit_tests};

/// Code that is forbidden in some folders.
struct Rule {
    /// Words, paths or macros.
    needles: &'static [&'static str],
    /// The folders that the rule covers.
    within: &'static [&'static str],
    /// Folders in `within` that are exempt.
    except: &'static [&'static str],
    /// Whether unit tests are exempt.
    allowed_in_tests: bool,
    /// The reason, and what to do instead.
    why: &'static str,
}

const EVERYWHERE: &[&str] = &["core", "io", "server", "sim", "tests", "fuzz"];
const SIMULATED: &[&str] =
    &["core", "io/src", "sim/check/src", "sim/engine/src", "sim/model/src", "sim/src", "sim/store/src", HANDLE];
/// The binding to the real operating system, and the tests that run against it.
const OS_BINDING: &[&str] = &["io/src/runtime", "io/src/tokio"];
/// Simulated code in a package whose `clippy.toml` must allow the real world.
const HANDLE: &str = "server/store/src/handle";

/// Where `static` is allowed: the OS binding, a run's knobs, clocks, timers, meter and watchdog (each run has its own
/// thread), the failed reads of a running query, and the allocator of the simulator's binaries.
const STATICS: &[&str] = &[
    "core/src/tuning/run.rs",
    "io/src/runtime",
    "io/src/store/read_scope.rs",
    "io/src/tokio",
    "sim/engine/src/platform/clock.rs",
    "sim/engine/src/platform/meter.rs",
    "sim/engine/src/platform/time.rs",
    "sim/engine/src/platform/timers.rs",
    "sim/engine/src/platform/watchdog.rs",
    "sim/src/allocator.rs",
];

/// `max_width` in `rustfmt.toml`.
const COLUMNS_MAX: usize = 120;

const RULES: &[Rule] = &[
    Rule {
        needles: &["unsafe"],
        // These packages do not inherit the lints of the workspace.
        within: &["fuzz", "tests/docs"],
        except: &[],
        allowed_in_tests: false,
        why: "there is no unsafe code here",
    },
    Rule {
        needles: &["tokio::"],
        within: SIMULATED,
        // `on_tokio.rs` selects the platform of `Node::start`. The others use only tokio's I/O traits, for `h2`.
        except: &[
            "io/src/runtime",
            "io/src/tokio",
            "io/src/node/on_tokio.rs",
            "sim/engine/src/platform/stream.rs",
            "sim/src/workload/bursts/rest.rs",
        ],
        allowed_in_tests: true,
        why: "go through the Runtime and Net seams: tokio's scheduler, clock, channels and sockets are not simulated",
    },
    Rule {
        needles: &["openraft", "openraft_rt"],
        within: &["io/src/node"],
        except: &[],
        allowed_in_tests: true,
        why: "go through `raft/consensus.rs`, so that an openraft upgrade does not affect the node",
    },
    Rule {
        needles: &["std::time::Instant", "std::time::SystemTime", "SystemTime", "UNIX_EPOCH"],
        within: &[HANDLE],
        except: &[],
        allowed_in_tests: true,
        why: "use the Runtime seam's Instant: this clock is not simulated",
    },
    Rule {
        needles: &["std::thread", "std::fs", "std::net", "std::env", "std::process"],
        within: &["core", "io/src"],
        except: OS_BINDING,
        allowed_in_tests: true,
        why: "go through the Runtime, Disk and Net seams, and take settings as arguments",
    },
    Rule {
        needles: &["select!", "select_biased!"],
        within: &[HANDLE],
        except: &[],
        allowed_in_tests: true,
        why: "use the Runtime seam's select2, select3, select4: they are biased, and the macros choose at random",
    },
    Rule {
        needles: &["rand::rng", "rand::random", "rand::thread_rng", "ThreadRng", "SysRng", "OsRng", "getrandom"],
        within: &["core/kv", HANDLE],
        except: &[],
        allowed_in_tests: true,
        why: "draw from the Runtime seam's thread_rng, or take a seed: this randomness is not replayed",
    },
    Rule {
        needles: &["HashMap", "HashSet", "RandomState"],
        // The OS binding and the unit tests of `io` are exempt from its `clippy.toml`.
        within: &["io/src", HANDLE],
        except: &[],
        allowed_in_tests: false,
        why: "its order differs from process to process: use BTreeMap or BTreeSet",
    },
    Rule {
        needles: &["static", "thread_local!"],
        within: SIMULATED,
        except: STATICS,
        allowed_in_tests: true,
        why: "its value would outlive a run and change the next one",
    },
    Rule {
        needles: &["async", "await", "std::sync::mpsc"],
        within: &["core"],
        except: &[],
        allowed_in_tests: true,
        why: "core is pure and synchronous",
    },
    Rule {
        needles: &["#[test]", "#[cfg(test)]"],
        within: &["sim/check/src", "tests/e2e/src", "server/src/main.rs", "sim/src/main.rs"],
        except: &[],
        allowed_in_tests: false,
        why: "this target has `test = false`, so the test would never run: move it to the package's `tests` folder",
    },
];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().expect("the workspace is there")
}

/// The Rust files below a folder, or none if there is no such folder.
fn rust_files(dir: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(dir) else { return Vec::new() };
    let mut paths: Vec<_> = entries.map(|entry| entry.expect("the folder can be read").path()).collect();
    paths.sort();
    let mut files = Vec::new();
    for path in paths {
        if path.is_dir() && !path.ends_with("target") {
            files.extend(rust_files(&path));
        } else if path.extension().is_some_and(|e| e == "rs") {
            files.push(path);
        }
    }
    files
}

/// All Rust files of the repository: the path from the root, and the content.
fn sources() -> Vec<(String, String)> {
    let root = root();
    let read = |path: PathBuf| {
        let name = path.strip_prefix(&root).expect("it was found below").to_string_lossy().into_owned();
        (name, fs::read_to_string(&path).expect("it can be read"))
    };
    let sources: Vec<_> = EVERYWHERE.iter().flat_map(|dir| rust_files(&root.join(dir))).map(read).collect();
    assert!(sources.len() > 50, "only {} source files were found", sources.len());
    sources
}

/// The modules below a package's `src`, without comments, literals and tests.
fn modules_of(package: &str) -> Modules {
    let dir = root().join(package);
    let modules = rust_files(&dir).into_iter().filter_map(|path| {
        let name = path.strip_prefix(&dir).expect("it was found below").to_string_lossy().into_owned();
        let code = code_of(&fs::read_to_string(&path).expect("it can be read"));
        (!is_test_file(&format!("/{name}"))).then(|| (module_path(&name), without_unit_tests(&code).to_owned()))
    });
    let modules: Modules = modules.collect();
    assert!(modules.len() > 1, "{package} has no files");
    modules
}

/// Whether a file contains only tests.
fn is_test_file(path: &str) -> bool {
    path.contains("/tests/") || path.ends_with("/tests.rs")
}

fn violations(rule: &Rule, path: &str, code: &str) -> Vec<String> {
    let applies = |dirs: &[&str]| {
        dirs.iter().any(|dir| path.strip_prefix(dir).is_some_and(|rest| rest.is_empty() || rest.starts_with('/')))
    };
    if !applies(rule.within) || applies(rule.except) || (rule.allowed_in_tests && is_test_file(path)) {
        return Vec::new();
    }
    let code = if rule.allowed_in_tests { without_unit_tests(code) } else { code };
    let found = |needle: &'static str| lines_with(code, needle).into_iter().map(move |line| (line, needle));
    let lines = rule.needles.iter().copied().flat_map(found);
    lines.map(|(line, needle)| format!("{path}:{line}: `{needle}`: {}", rule.why)).collect()
}

#[test]
fn no_source_file_has_forbidden_code() {
    let mut found = Vec::new();
    for (name, source) in sources() {
        let code = code_of(&source);
        found.extend(RULES.iter().flat_map(|rule| violations(rule, &name, &code)));
    }
    assert!(found.is_empty(), "{} places:\n{}", found.len(), found.join("\n"));
}

/// A [`Rule`] cannot say this, because it ignores string literals.
#[test]
fn debug_output_is_forbidden_in_the_servers_violations() {
    const FOLDERS: [&str; 3] = ["sim/model/src/rules/", "sim/src/workload/client/", "sim/src/workload/log/"];
    const DEBUG_FORMATS: [&str; 3] = [":?}", ":#?}", ":x?}"];
    let sources = sources();
    let mut found = Vec::new();
    for folder in FOLDERS {
        let files: Vec<_> =
            sources.iter().filter(|(name, _)| name.starts_with(folder) && !is_test_file(name)).collect();
        assert!(!files.is_empty(), "{folder} has no files");
        for (name, source) in files {
            let lines = (1..).zip(without_unit_tests(source).lines());
            let with_debug = lines.filter(|(_, line)| DEBUG_FORMATS.iter().any(|format| line.contains(format)));
            found.extend(with_debug.map(|(number, _)| format!("{name}:{number}")));
        }
    }
    assert!(found.is_empty(), "failures are sentences: use `Display` from sim/model/src/text in\n{}", found.join("\n"));
}

/// A rule whose folder has moved would pass without checking anything.
#[test]
fn every_path_in_a_rule_exists() {
    for path in RULES.iter().flat_map(|rule| rule.within.iter().chain(rule.except)) {
        assert!(root().join(path).exists(), "a rule names {path}, which does not exist");
    }
}

#[test]
fn rules_match_only_within_their_scope() {
    for rule in RULES {
        for needle in rule.needles {
            let code = format!("fn f() {{\n  {needle} x;\n}}\n");
            let path = format!("{}/x.rs", rule.within[0]);
            assert!(!violations(rule, &path, &code).is_empty(), "{needle}");
            assert!(violations(rule, "elsewhere/x.rs", &code).is_empty(), "{needle}");
            for exempt in rule.except {
                assert!(violations(rule, &format!("{exempt}/x.rs"), &code).is_empty(), "{needle}");
            }
            let in_test = format!("#[cfg(test)]\nmod tests {{\n{code}}}\n");
            assert_eq!(violations(rule, &path, &in_test).is_empty(), rule.allowed_in_tests, "{needle}");
        }
    }
}

/// The packages' sources, each with its known import cycles. Do not add new cycles.
const PACKAGES: [(&str, &[&str]); 11] = [
    ("core/src", &[]),
    ("core/kv/src", &[]),
    ("io/src", &[]),
    ("server/src", &[]),
    ("server/store/src", &[]),
    ("sim/check/src", &[]),
    ("sim/engine/src", &[]),
    ("sim/model/src", &[]),
    ("sim/src", &[]),
    ("sim/store/src", &[]),
    ("tests/e2e/src", &[]),
];

/// Sibling modules have no import cycles, so that each can be read after those that it imports. `compat` is exempt: it
/// aliases items of other modules, which re-export the aliases under their released paths.
#[test]
fn sibling_modules_have_no_import_cycles() {
    for (package, known) in PACKAGES {
        let mut modules = modules_of(package);
        modules.retain(|module, _| module.first().is_none_or(|top| top != "compat"));
        assert_eq!(cycles(&modules), known, "{package}");
    }
}

/// The HTTP layer is below the APIs. What it shares with the REST API belongs outside `api/rest`, as `api::problem` is.
#[test]
fn http_layer_does_not_name_the_rest_api() {
    let is_below = |module: &[String], parent: &[&str]| module.get(..parent.len()).is_some_and(|top| top == parent);
    let modules = modules_of("server/store/src");
    for parent in [&["http"][..], &["api", "rest"]] {
        assert!(modules.keys().any(|module| is_below(module, parent)), "the server has no module {parent:?}");
    }
    for (module, code) in modules.iter().filter(|(module, _)| is_below(module, &["http"])) {
        assert!(!code.contains("api::rest"), "{} names api::rest", module.join("::"));
    }
    // This also finds use trees and re-exports.
    for (module, target) in dependencies(&modules) {
        let is_forbidden = is_below(module, &["http"]) && is_below(&target, &["api", "rest"]);
        assert!(!is_forbidden, "{} imports from {}", module.join("::"), target.join("::"));
    }
}

/// rustfmt does not wrap comments, string literals or most macros.
#[test]
fn no_line_exceeds_120_columns() {
    let mut found = Vec::new();
    for (name, source) in sources() {
        let long = (1..).zip(source.lines()).filter(|(_, line)| line.chars().count() > COLUMNS_MAX);
        found.extend(long.map(|(number, _)| format!("{name}:{number}")));
    }
    assert!(found.is_empty(), "{} lines exceed {COLUMNS_MAX} columns:\n{}", found.len(), found.join("\n"));
}

#[test]
fn module_with_a_folder_is_in_mod_rs() {
    let root = root();
    for (name, _) in sources() {
        let folder = Path::new(&name).with_extension("");
        assert!(rust_files(&root.join(&folder)).is_empty(), "move {name} to {}/mod.rs", folder.display());
    }
}

/// Cargo does not build a file that no `mod` declares, so its tests would never run.
#[test]
fn every_file_of_a_test_binary_is_a_module() {
    let root = root();
    let packages =
        ["core", "core/kv", "io", "server", "server/store", "sim", "sim/check", "sim/engine", "sim/store", "tests/e2e"];
    assert!(packages.iter().all(|package| root.join(package).join("Cargo.toml").exists()), "a package has moved");
    for path in packages.iter().flat_map(|package| rust_files(&root.join(package).join("tests"))) {
        let module = if path.ends_with("mod.rs") { path.with_file_name("") } else { path.with_extension("") };
        let name = module.file_name().expect("it has one").to_string_lossy();
        let parents = ["main.rs", "mod.rs"].map(|parent| fs::read_to_string(module.with_file_name(parent)));
        // Without a parent module, cargo builds the file as a test binary.
        for parent in parents.into_iter().flatten().filter(|_| name != "main") {
            assert!(code_of(&parent).contains(&format!("mod {name};")), "no `mod` names {}", path.display());
        }
    }
}

fn cargo(args: &[&str]) -> String {
    let output = Command::new(env!("CARGO")).args(args).current_dir(root()).output().expect("cargo runs");
    assert!(output.status.success(), "cargo {args:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("cargo writes UTF-8")
}

fn dependencies_of(package: &str) -> Vec<String> {
    let tree = cargo(&["tree", "-p", package, "-e", "normal", "--prefix", "none", "--locked", "--offline"]);
    tree.lines().filter_map(|line| line.split_whitespace().next()).map(str::to_owned).collect()
}

/// The pure core depends on no crate that has a scheduler, a clock, files, sockets or randomness.
#[test]
fn core_is_built_from_pure_crates() {
    let crates = dependencies_of("quorate-core");
    assert!(crates.iter().any(|name| name == "bytes"), "{crates:?}");
    let impure = ["tokio", "madsim", "axum", "hyper", "openraft", "openraft-rt", "rand", "getrandom", "redb", "libc"];
    for name in impure.iter().chain(&["mio", "rustix", "futures-util", "futures-core", "futures-channel", "tracing"]) {
        assert!(!crates.iter().any(|found| found == name), "quorate-core is built from {name}");
    }
}

/// The checker has no dependencies, so that it can check histories from any program.
#[test]
fn checker_crate_has_no_dependencies() {
    assert_eq!(dependencies_of("quorate-check"), ["quorate-check"]);
}

/// A user who tests a state machine in the simulator compiles neither our state machine nor the server.
#[test]
fn public_simulator_does_not_depend_on_the_server() {
    let crates = dependencies_of("quorate-sim");
    assert!(crates.iter().any(|name| name == "quorate"), "{crates:?}");
    for name in ["quorate-store", "quorate-kv", "axum", "hyper", "tower", "http-body-util", "clap", "mimalloc"] {
        assert!(!crates.iter().any(|found| found == name), "quorate-sim is built from {name}");
    }
}

/// A program that embeds the store keeps its own command line, logger and allocator.
#[test]
fn embedded_store_does_not_depend_on_the_command_line() {
    let crates = dependencies_of("quorate-store");
    assert!(crates.iter().any(|name| name == "axum"), "{crates:?}");
    for name in ["quorate-server", "clap", "tracing-subscriber", "mimalloc", "signal-hook-registry", "hdrhistogram"] {
        assert!(!crates.iter().any(|found| found == name), "quorate-store is built from {name}");
    }
}

/// Dependencies between packages are layered. The server contains no test code.
#[test]
fn dependencies_point_one_way() {
    const ALLOWED: [(&str, &[&str]); 13] = [
        ("quorate-core", &[]),
        ("quorate-kv", &["quorate-core"]),
        ("quorate", &["quorate-core", "quorate-kv"]),
        ("quorate-store", &["quorate-core", "quorate-kv", "quorate"]),
        ("quorate-server", &["quorate-core", "quorate-kv", "quorate", "quorate-store"]),
        ("quorate-check", &[]),
        ("quorate-sim", &["quorate-core", "quorate", "quorate-check"]),
        // Its tests enable a feature by depending on the package itself.
        (
            "quorate-store-sim",
            &["quorate-kv", "quorate", "quorate-store", "quorate-check", "quorate-sim", "quorate-store-sim"],
        ),
        // The reference model shares no code with production.
        ("reference-model", &["quorate-check"]),
        (
            "sim",
            &[
                "quorate-core",
                "quorate-kv",
                "quorate",
                "quorate-store",
                "quorate-check",
                "quorate-sim",
                "reference-model",
                "e2e-tests",
            ],
        ),
        ("e2e-tests", &["quorate-core", "quorate-kv", "quorate-check"]),
        ("example-project", &["quorate", "quorate-sim"]),
        ("manual-examples", &["quorate", "quorate-store"]),
    ];
    let metadata = cargo(&["metadata", "--no-deps", "--format-version", "1", "--locked", "--offline"]);
    let metadata: serde_json::Value = serde_json::from_str(&metadata).expect("cargo writes JSON");
    let packages = metadata["packages"].as_array().expect("a list");
    assert!(packages.len() >= 4, "the workspace has {} packages", packages.len());
    let ours: Vec<_> = packages.iter().map(|package| package["name"].as_str().expect("a name")).collect();
    for package in packages {
        let name = package["name"].as_str().expect("a name");
        let (_, allowed) =
            ALLOWED.iter().find(|(known, _)| *known == name).unwrap_or_else(|| panic!("{name} is not in the table"));
        for dependency in package["dependencies"].as_array().expect("a list") {
            let dependency = dependency["name"].as_str().expect("a name");
            assert!(
                !ours.contains(&dependency) || allowed.contains(&dependency),
                "{name} depends on {dependency}: dependencies point one way, {name} may have {allowed:?}"
            );
        }
    }
}

#[test]
fn the_product_has_no_test_scaffolding() {
    let crates = dependencies_of("quorate-server");
    for name in ["madsim", "proptest", "libfuzzer-sys", "quorate-check", "quorate-sim", "sim", "e2e-tests"] {
        assert!(!crates.iter().any(|found| found == name), "the server is built from {name}");
    }
    assert!(crates.iter().any(|found| found == "openraft"), "{crates:?}");
}
