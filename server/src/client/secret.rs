//! Reads passwords and tokens from a file, a variable or a prompt. Never from arguments, which others can read.

use std::fmt;
use std::fs::{File, OpenOptions};
use std::io::{self, BufRead, BufReader, IsTerminal, Write};
use std::path::Path;

use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};

/// Longer than any password or token. Keeps a wrong file out of memory.
const BYTES_MAX: u64 = 16 << 10;

/// Text that `Debug` redacts.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Secret(String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

impl Secret {
    pub(crate) fn text(&self) -> &str {
        &self.0
    }

    /// An empty variable counts as unset.
    pub(crate) fn from_env(name: &str) -> Option<Self> {
        std::env::var(name).ok().filter(|text| !text.is_empty()).map(Self)
    }

    /// Reads the first line of a file; `-` is standard input. `what` names the secret in the error.
    pub(crate) async fn read(what: &str, path: &Path) -> Result<Self, String> {
        let is_input = path == Path::new("-");
        let file = path.to_owned();
        let first = move || {
            if is_input { first_line(io::stdin().lock()) } else { first_line(BufReader::new(File::open(file)?)) }
        };
        let read = blocking(first).await;
        let name = if is_input { "the standard input".to_owned() } else { path.display().to_string() };
        read.map_err(|error| format!("cannot read the {what} from {name}: {error}"))
    }

    /// Prompts on the terminal without echo. `None` if there is no terminal.
    pub(crate) async fn prompt(prompt: &str) -> Result<Option<Self>, String> {
        let terminal = io::stderr().is_terminal().then(|| OpenOptions::new().read(true).write(true).open("/dev/tty"));
        let Some(Ok(terminal)) = terminal else { return Ok(None) };
        let read = async {
            let mut no_echo = EchoGuard::new(terminal)?;
            write!(no_echo.terminal, "{prompt}: ")?;
            let terminal = no_echo.terminal.try_clone()?;
            blocking(move || first_line(BufReader::new(terminal))).await
        };
        read.await.map(Some).map_err(|error| format!("cannot read the password: {error}"))
    }
}

/// Disables the terminal's echo until it is dropped, which also happens when a signal ends the command.
struct EchoGuard {
    terminal: File,
    before: Termios,
}

impl EchoGuard {
    fn new(terminal: File) -> io::Result<Self> {
        let before = tcgetattr(&terminal)?;
        let mut no_echo = before.clone();
        no_echo.local_modes.remove(LocalModes::ECHO);
        tcsetattr(&terminal, OptionalActions::Now, &no_echo)?;
        Ok(Self { terminal, before })
    }
}

impl Drop for EchoGuard {
    fn drop(&mut self) {
        let _ = tcsetattr(&self.terminal, OptionalActions::Now, &self.before);
        let _ = writeln!(self.terminal);
    }
}

/// Reads on a blocking thread, so that a signal can end the wait.
async fn blocking(read: impl FnOnce() -> io::Result<Secret> + Send + 'static) -> io::Result<Secret> {
    tokio::task::spawn_blocking(read).await?
}

/// Spaces are part of a password. A byte order mark and the line ending are not.
fn first_line(from: impl BufRead) -> io::Result<Secret> {
    let mut line = String::new();
    if from.take(BYTES_MAX).read_line(&mut line)? as u64 == BYTES_MAX {
        return Err(io::Error::other("its first line has 16 KiB or more; is this the right file?"));
    }
    match line.trim_start_matches('\u{feff}').trim_end_matches(['\n', '\r']) {
        "" => Err(io::Error::other("it is empty")),
        line => Ok(Secret(line.to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_is_the_first_line_and_redacted_in_debug() {
        for text in [" a b ", " a b \n", " a b \r\nnotes\n", "\u{feff} a b \r\n"] {
            let secret = first_line(text.as_bytes()).expect("a line");
            assert_eq!((secret.text(), format!("{secret:?}").as_str()), (" a b ", "Secret"));
        }
        assert!(
            first_line(&b"\nx"[..]).is_err()
                && first_line(&b"\xff"[..]).is_err()
                && first_line(BufReader::new(io::repeat(b'x'))).is_err()
        );
    }
}
