//! Checks the `quorate` commands that are not run here against `--help`: those in prose and in `tested by` blocks.

use std::collections::BTreeMap;

use e2e::{output, quorate};

use super::markdown::{Marker, blocks, code_spans};
use super::pages::{assert_none, manual};

/// The help texts by the arguments before `--help`. A command that does not exist has none.
#[derive(Default)]
struct Help(BTreeMap<Vec<String>, Option<String>>);

impl Help {
    fn of(&mut self, arguments: &[&str]) -> Result<&str, String> {
        let text = self.0.entry(arguments.iter().map(|word| (*word).to_owned()).collect()).or_insert_with(|| {
            let mut command = quorate();
            command.args(arguments).arg("--help");
            let output = output(command);
            output.status.success().then(|| String::from_utf8(output.stdout).expect("UTF-8"))
        });
        text.as_deref().ok_or_else(|| format!("there is no `quorate {}`", arguments.join(" ")))
    }

    /// Checks the subcommands and the flags in `arguments`.
    fn check(&mut self, arguments: &[&str]) -> Result<(), String> {
        let mut command = Vec::new();
        let arguments = arguments.strip_prefix(&["help"]).unwrap_or(arguments);
        for word in arguments.iter().take_while(|word| word.starts_with(|c: char| c.is_ascii_lowercase())) {
            if !self.of(&command)?.contains("\nCommands:\n") {
                break;
            }
            command.push(*word);
        }
        // A dialect has its own flags.
        command.extend(arguments.windows(2).find(|pair| pair[0] == "--dialect").unwrap_or_default());
        // Only the lines that define a flag count: descriptions also mention the flags of other commands.
        let definitions = self.of(&command)?.lines().map(str::trim).filter(|line| line.starts_with('-'));
        let words = definitions
            .flat_map(|line| line.split([' ', ',', '[', '=']).take_while(|word| !word.contains('<')).take(3));
        let known: Vec<&str> = words.collect();
        let flags = arguments.iter().filter(|word| word.starts_with('-') && **word != "-");
        match flags.filter_map(|word| word.split('=').next()).find(|flag| !known.contains(flag)) {
            Some(flag) => Err(format!("there is no flag {flag}")),
            None => Ok(()),
        }
    }
}

/// The arguments of `quorate` in a command line, also after `kubectl exec … --` or variables.
fn arguments(line: &str) -> Option<Vec<&str>> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let is_binary = |at: &usize| {
        let is_first = *at == 0 || words[at - 1] == "--" || words[at - 1].contains('=');
        is_first && words[*at].rsplit('/').next() == Some("quorate")
    };
    let rest = &words[(0..words.len()).find(is_binary)? + 1..];
    Some(rest.iter().copied().take_while(|word| !["--", "|", "||", "&&", ">", "#"].contains(word)).collect())
}

#[test]
fn commands_that_are_not_run_exist() {
    let mut help = Help::default();
    let mut problems = Vec::new();
    for (path, page) in manual() {
        let mut lines = code_spans(&page);
        for block in blocks(&page).iter().filter(|block| matches!(block.marker, Some(Marker::TestedBy(_)))) {
            lines.extend(block.text.replace("\\\n", "").lines().map(|line| line.trim_start_matches("$ ").to_owned()));
        }
        for line in &lines {
            let problem = arguments(line).and_then(|arguments| help.check(&arguments).err());
            problems.extend(problem.map(|why| format!("{path}: `{line}`: {why}")));
        }
    }
    assert_none(&problems);
}

#[test]
fn unknown_commands_and_flags_are_rejected() {
    let mut help = Help::default();
    let mut is_accepted = |line| help.check(&arguments(line).expect("it runs quorate")).is_ok();
    assert!(is_accepted("quorate member add n4 --wait --api=n1:8080 -h"));
    for line in ["quorate dance", "quorate member dance", "quorate member add --wai", "kubectl exec a -- /quorate -Z"] {
        assert!(!is_accepted(line), "{line}");
    }
}
