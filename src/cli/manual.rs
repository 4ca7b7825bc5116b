//! What shells and `man` are told of the programs: the same as `--help`, from the same source.

use std::{
    fs,
    io::{self, Write},
    path::{Path, PathBuf},
};

use base::config::NodeArgs;
use clap::{Args, Command, CommandFactory, ValueEnum};
use clap_complete::Shell;
use clap_mangen::Man;
use scribe_verify::replace;

use super::{Failure, help, print::Printer};

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Program {
    Scribe,
    ScribeNode,
}

impl Program {
    fn command(self) -> Command {
        match self {
            Self::Scribe => help::command(),
            Self::ScribeNode => NodeArgs::command(),
        }
    }
}

#[derive(Debug, Args)]
pub(super) struct CompletionsArgs {
    /// The shell to generate completions for.
    shell: Shell,
    /// The program to generate completions for.
    #[arg(value_enum, default_value_t = Program::Scribe)]
    program: Program,
}

pub(super) fn completions<W: Write>(args: &CompletionsArgs, printer: &mut Printer<W>) -> Result<(), Failure> {
    let mut command = args.program.command();
    let name = command.get_name().to_owned();
    // The generator panics when its output is closed, so it writes into memory.
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut command, name, &mut script);
    Ok(printer.raw(&script)?)
}

#[derive(Debug, Args)]
pub(super) struct ManualArgs {
    /// Output directory, such as /usr/local/share/man/man1.
    dir: PathBuf,
}

/// Writes the page of a command, and those of its subcommands.
fn write_pages(command: Command, dir: &Path) -> io::Result<()> {
    for subcommand in command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set()) {
        write_pages(subcommand.clone(), dir)?;
    }
    let page = Man::new(command);
    replace::write(&dir.join(page.get_filename()), replace::SHARED, |mut file| page.render(&mut file))
}

pub(super) fn pages(args: &ManualArgs) -> Result<(), Failure> {
    let write = || {
        fs::create_dir_all(&args.dir)?;
        let mut scribe = help::command().disable_help_subcommand(true);
        scribe.build();
        write_pages(scribe, &args.dir)?;
        write_pages(NodeArgs::command(), &args.dir)
    };
    write().map_err(|error| Failure::Usage(format!("failed to write to {}: {error}", args.dir.display())))
}
