//! Runs the commands from other systems' documentation verbatim against real nodes.
//!
//! Three things differ from a terminal. Free ports replace the documented ones. `quorate` replaces the other binary,
//! with the flags of `Walkthrough` first. A small parser for the documented flags replaces `curl`.

use std::collections::BTreeMap;
use std::process::Command;
use std::time::Duration;

use crate::binary::quorate;
use crate::directory::TestDir;
use crate::eventually::{DEADLINE, eventually};
use crate::http::{Client, Response, SendError};
use crate::ports::free_port;
use crate::process::Process;

/// One document's commands, run in a temporary directory.
#[derive(Debug)]
pub struct Walkthrough {
    directory: TestDir,
    /// Flags that precede the documented flags.
    flags: Vec<String>,
    ports: BTreeMap<u16, u16>,
}

impl Walkthrough {
    /// Creates a walkthrough for a document that uses `ports`.
    pub fn new(test: &str, flags: &[&str], ports: &[u16]) -> Self {
        Self {
            directory: TestDir::new(test),
            flags: flags.iter().map(|flag| (*flag).to_owned()).collect(),
            ports: ports.iter().map(|port| (*port, free_port())).collect(),
        }
    }

    /// The working directory of all commands.
    pub fn directory(&self) -> &TestDir {
        &self.directory
    }

    /// The free port that replaces a port of the document.
    pub fn port(&self, port: u16) -> u16 {
        self.ports[&port]
    }

    /// Replaces the documented ports in `text` with the free ones.
    pub fn map_ports(&self, text: &str) -> String {
        let mut mapped = String::new();
        let mut rest = text;
        while let Some(start) = rest.find(|c: char| c.is_ascii_digit()) {
            let digits = rest[start..].find(|c: char| !c.is_ascii_digit()).unwrap_or(rest.len() - start);
            let (number, after) = rest[start..].split_at(digits);
            mapped += &rest[..start];
            match number.parse().ok().and_then(|port: u16| self.ports.get(&port)) {
                Some(port) => mapped += &port.to_string(),
                None => mapped += number,
            }
            rest = after;
        }
        mapped + rest
    }

    /// Starts a documented command line: variables, a binary, flags.
    pub fn start(&self, name: &str, line: &str) -> Process {
        let mut command = quorate();
        self.apply_line(&mut command, line);
        self.run(name, command)
    }

    /// Starts a command in the walkthrough's directory, logging to `NAME.log`.
    pub fn run(&self, name: &str, mut command: Command) -> Process {
        command.current_dir(self.directory.path());
        Process::start(command, &self.directory.path().join(format!("{name}.log")))
    }

    /// Adds the variables and flags of a command line to `command`.
    pub fn apply_line(&self, command: &mut Command, line: &str) {
        let words = words(&self.map_ports(line));
        let is_variable = |word: &&String| word.split_once('=').is_some_and(|(name, _)| !name.starts_with('-'));
        let variables = words.iter().take_while(is_variable).count();
        for (name, value) in words[..variables].iter().filter_map(|word| word.split_once('=')) {
            command.env(name, value);
        }
        // Skip the name of the binary.
        command.args(&self.flags).args(&words[variables + 1..]);
    }

    /// Runs a documented `curl` command as soon as a server listens at its address.
    pub fn curl(&self, line: &str) -> Response {
        let request = Curl::parse(&self.map_ports(line));
        eventually(line, DEADLINE, || match request.send() {
            Ok(response) => Ok(response),
            Err(SendError::NotSent(error)) => Err(error.to_string()),
            // A `GET` changes nothing, so it can be retried.
            Err(SendError::Lost(error)) if request.method == "GET" => Err(error.to_string()),
            Err(SendError::Lost(error)) => panic!("{line}: {error}"),
        })
    }

    /// Retries a documented `curl` command, as a reader would, until the response has this status and body.
    pub fn curl_until(&self, line: &str, status: u16, body: &str) {
        eventually(line, DEADLINE, || {
            let response = self.curl(line);
            if (response.status, response.text().trim_end()) == (status, body) {
                Ok(())
            } else {
                Err(format!("{} {}", response.status, response.text()))
            }
        });
    }
}

/// Splits a line into words at spaces that are not between quotes, as a shell does.
fn words(line: &str) -> Vec<String> {
    let mut words = vec![String::new()];
    let mut quote = None;
    for c in line.chars() {
        match (quote, c) {
            (None, '\'' | '"') => quote = Some(c),
            (Some(open), c) if c == open => quote = None,
            (None, ' ') => words.push(String::new()),
            (_, c) => words.last_mut().expect("there is one").push(c),
        }
    }
    words.retain(|word| !word.is_empty());
    words
}

/// The request of a `curl` command.
struct Curl {
    method: String,
    port: u16,
    target: String,
    body: Option<String>,
}

impl Curl {
    fn parse(line: &str) -> Self {
        let words = words(line);
        let mut words = words.iter().map(String::as_str);
        assert_eq!(words.next(), Some("curl"), "{line}");
        let mut method = None;
        let mut url = None;
        let mut body = None;
        while let Some(word) = words.next() {
            match word {
                // There are no redirects to follow, and nothing is printed.
                "-L" | "-s" => {}
                "-d" => body = words.next().map(str::to_owned),
                "-X" => method = words.next().map(str::to_owned),
                word if word.starts_with("-X") => method = Some(word[2..].to_owned()),
                word if word.starts_with('-') => panic!("{line}: this test does not know the flag {word}"),
                word => url = Some(word.to_owned()),
            }
        }
        let url = url.unwrap_or_else(|| panic!("{line}: no address"));
        let (host, target) = url.trim_start_matches("http://").split_once('/').expect("a path");
        let port = host.rsplit_once(':').and_then(|(_, port)| port.parse().ok()).expect("a port");
        let default = if body.is_some() { "POST" } else { "GET" };
        Self { method: method.unwrap_or_else(|| default.to_owned()), port, target: format!("/{target}"), body }
    }

    fn send(&self) -> Result<Response, SendError> {
        let mut client = Client::new(self.port, Duration::from_secs(10));
        client.send(&self.method, &self.target, self.body.as_deref().map(str::as_bytes))
    }
}
