//! Runs blocks in one shell, in a private directory and network namespace, where every port is free.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use e2e::{Process, TestDir, eventually, quorate};

use super::markdown::{Block, Marker};

/// When the first process of a PID namespace exits, the kernel kills all the others.
const NAMESPACES: [&str; 5] = ["--net", "--pid", "--mount-proc", "--fork", "--kill-child"];

/// A page can restart its nodes many times, so it gets longer than a single wait does.
const DEADLINE: Duration = Duration::from_secs(300);

/// Sets up what the commands expect on a reader's machine. `cargo` builds nothing: the binary exists.
const PRELUDE: &str = r#"
set -euo pipefail
ip link set lo up
trap 'echo "exit code $?: $BASH_COMMAND"' ERR
cargo() {
  case "$*" in
    'run --release')
      quorate 2> node.log &
      until curl -sf localhost:8080/readyz > /dev/null; do sleep 0.05; done ;;
    'test --workspace') ;;
    *) echo "this test cannot run cargo $*"; return 1 ;;
  esac
}
"#;

pub fn can_isolate() -> bool {
    Command::new("unshare").args(NAMESPACES).arg("true").status().is_ok_and(|status| status.success())
}

pub fn is_runnable(block: &Block) -> bool {
    matches!((&block.marker, &*block.language), (None, "sh" | "console") | (Some(Marker::SentTo { .. }), "json"))
}

/// The commands of a `console` block, each with its expected output.
fn transcript(text: &str) -> Vec<(String, String)> {
    let mut steps = Vec::<(String, String)>::new();
    for line in text.lines() {
        match (line.strip_prefix("$ "), steps.last_mut()) {
            (Some(command), _) => steps.push((command.to_owned(), String::new())),
            (None, Some((command, _))) if command.ends_with('\\') => command.extend(["\n", line]),
            (None, Some((_, output))) => output.extend([line, "\n"]),
            (None, None) => panic!("a `console` block begins with a command: {line}"),
        }
    }
    steps
}

/// Returns the script, and the `console` commands with their expected outputs. Command N prints to `$PRINTED/N`.
fn script(blocks: &[Block]) -> (String, Vec<(String, String)>) {
    let mut script = PRELUDE.to_owned();
    let mut steps = Vec::new();
    for Block { line, language, text, marker } in blocks {
        script += &format!("echo; echo '-- the block in line {line}'\n");
        if let Some(Marker::SentTo { method, path }) = marker {
            script +=
                &format!("curl -sS --fail-with-body -X {method} 'localhost:8081{path}' --data-binary @- <<'END'\n");
            script += &format!("{text}END\n");
        } else if language == "console" {
            for step in transcript(text) {
                script += &format!("{{ {}\n}} > \"$PRINTED/{}\"\n", step.0, steps.len());
                steps.push(step);
            }
        } else {
            script += text;
        }
    }
    (script + "touch \"$PRINTED/end\"\n", steps)
}

/// Runs the blocks in order, and panics if a command fails or prints something else than the page says.
pub fn run(page: &str, blocks: &[Block]) {
    let directory = TestDir::new(&format!("docs-{}", page.replace('/', "-")));
    let [bin, work, printed] = ["bin", "work", "printed"].map(|name| directory.path().join(name));
    for dir in [&bin, &work.join("target/release")] {
        fs::create_dir_all(dir).expect("the test's directory is writable");
        symlink(quorate().get_program(), dir.join("quorate")).expect("the test's directory is writable");
    }
    fs::create_dir(&printed).expect("the test's directory is writable");

    let (script, steps) = script(blocks);
    let mut bash = Command::new("unshare");
    bash.args(NAMESPACES).args(["bash", "-c", &script]).current_dir(work);
    // A developer's proxy, variables and saved tokens must not change what the commands do.
    bash.env_clear().env("HOME", directory.path()).env("PRINTED", &printed);
    bash.env("PATH", format!("{}:{}", bin.display(), std::env::var("PATH").unwrap_or_default()));
    let began = Instant::now();
    let mut shell = Process::start(bash, &directory.path().join("shell.log"));
    let status = eventually(page, DEADLINE, || shell.exit_status().ok_or_else(|| "it is still running".to_owned()));
    println!("{page}: {:.1?}", began.elapsed());
    assert!(printed.join("end").exists(), "{page} stops early, with {status}");
    compare(page, &steps, &printed);
}

fn compare(page: &str, steps: &[(String, String)], printed: &Path) {
    for (index, (command, expected)) in steps.iter().enumerate() {
        let printed = fs::read_to_string(printed.join(index.to_string())).expect("the command has printed UTF-8");
        assert_eq!(printed.trim_end(), expected.trim_end(), "{page}: {command}");
    }
}
