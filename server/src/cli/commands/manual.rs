//! `quorate completions` and `quorate man`: shell completions and man pages, generated from the clap definition.

use std::fs;
use std::path::PathBuf;

use clap::{Args, Command};
use clap_complete::Shell;
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};
use serde_json::json;

use crate::cli::common::{AdminError, CmdResult, Console, OutputFlag, OutputFormat, Report, code};

/// Builds the definition of the whole command line.
pub(crate) type CommandBuilder = fn() -> Command;

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:
  source <(quorate completions bash)
  quorate completions zsh > ~/.zfunc/_quorate
  quorate completions fish > ~/.config/fish/completions/quorate.fish")]
pub(crate) struct Completions {
    /// The shell
    shell: Shell,
    /// Output format: the script, or JSON that contains it
    #[arg(short, long, value_name = "FORMAT", default_value = "text")]
    output: OutputFormat,
}

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:
  quorate man ~/.local/share/man/man1
  man quorate-lock")]
pub(crate) struct ManPages {
    /// Directory for the pages; created if missing. Existing pages are replaced
    dir: PathBuf,
    #[command(flatten)]
    output: OutputFlag,
}

impl Completions {
    pub(super) fn run(self, mut cli: Command, console: &mut Console) -> CmdResult {
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut cli, "quorate", &mut script);
        let json = || json!({ "shell": self.shell.to_string(), "script": String::from_utf8_lossy(&script) });
        if self.output == OutputFormat::Json { console.json(json().to_string()) } else { console.write(&script) }?;
        Ok(code::OK)
    }
}

impl ManPages {
    pub(super) fn run(self, cli: Command, console: &mut Console) -> CmdResult {
        // `help` would repeat every command as a page of its own.
        let mut cli = cli.disable_help_subcommand(true);
        cli.build();
        let written = fs::create_dir_all(&self.dir).and_then(|()| self.write(&cli));
        let pages = written.map_err(|error| AdminError::new(format!("{}: {error}", self.dir.display())))?;
        let dir = self.dir.display().to_string();
        let text = format!("{dir}: {pages} pages");
        let json = json!({ "dir": dir, "pages": pages });
        console.write(Report { text, json, raw: pages.to_string() }.render(self.output.format))?;
        Ok(code::OK)
    }

    /// Writes the pages of a command and its subcommands. Returns their number.
    fn write(&self, command: &Command) -> std::io::Result<usize> {
        let source = concat!("quorate ", env!("CARGO_PKG_VERSION"));
        let man = Man::new(command.clone().after_help(None::<&str>)).source(source).manual("Quorate");
        let mut page = Vec::new();
        man.render(&mut page)?;
        examples(command).to_writer(&mut page)?;
        fs::write(self.dir.join(man.get_filename()), page)?;
        let subcommand = command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set());
        Ok(1 + subcommand.map(|subcommand| self.write(subcommand)).sum::<std::io::Result<usize>>()?)
    }
}

/// The end of `--help`, line by line. `man` would otherwise fill it as one paragraph.
fn examples(command: &Command) -> Roff {
    let mut roff = Roff::new();
    for line in command.get_after_help().map(ToString::to_string).unwrap_or_default().lines() {
        match line.strip_suffix(':').filter(|_| !line.starts_with(' ')) {
            Some(heading) => roff.control("SH", [heading.to_uppercase().as_str()]).control("nf", []),
            None => roff.text([roman(line.strip_prefix("  ").unwrap_or(line))]),
        };
    }
    roff
}
