//! What shells and `man` are told of the programs: the same as `--help`, from the same source.

use std::{fs, io::Write, path::PathBuf};

use base::config::NodeArgs;
use clap::{Args, Command, CommandFactory, ValueEnum};
use clap_complete::Shell;
use clap_mangen::Man;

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

pub(super) fn pages(args: &ManualArgs) -> Result<(), Failure> {
    let write = || {
        fs::create_dir_all(&args.dir)?;
        clap_mangen::generate_to(help::command(), &args.dir)?;
        let mut page = Vec::new();
        Man::new(NodeArgs::command()).render(&mut page)?;
        fs::write(args.dir.join("scribe-node.1"), page)
    };
    write().map_err(|error| Failure::Usage(format!("failed to write to {}: {error}", args.dir.display())))
}
