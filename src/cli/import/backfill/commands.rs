//! The commands that import inputs in doubt. Each is parsed and run on its files, without a ledger, before the user sees it.

use std::{collections::BTreeMap, path::Path, sync::atomic::AtomicBool};

use clap::{Arg, Args, CommandFactory, FromArgMatches};
use input::files::Pattern;
use proof::terminal::shell_word;

use super::{
    known::Known,
    scan::{Input, Scan},
    warnings::Warnings,
};
use crate::{
    Cli,
    import::{ImportArgs, doubt::Doubt},
};

/// A file may need another flag once it has the first, as `--separator` after `--csv`.
const TRIALS_MAX: usize = 3;

/// Imports the inputs that need the same flags.
struct Command {
    paths: Vec<String>,
    /// The options that leave out the other members of its archives and folders.
    excluded: Vec<String>,
    flags: Vec<String>,
    /// The indexes of its inputs.
    inputs: Vec<usize>,
}

/// Tries the advice of each doubt on the inputs that are wanted. A doubt whose advice fails names the cause in its place.
///
/// Returns the commands if all of them work.
pub(super) fn try_advice(
    args: &ImportArgs,
    inputs: &mut [Input],
    is_wanted: impl Fn(usize) -> bool,
    stop: &AtomicBool,
) -> Option<Vec<String>> {
    let (mut lines, mut causes) = (Vec::new(), Vec::new());
    for mut command in commands(args, inputs) {
        let is_changed = !command.flags.is_empty() || !command.excluded.is_empty();
        let tried = Vec::from_iter(
            command.inputs.iter().filter(|at| is_changed && is_wanted(**at)).map(|at| &inputs[*at]),
        );
        let outcome = command.complete(&tried, stop);
        for at in &command.inputs {
            match (&mut inputs[*at].findings.doubt, &outcome) {
                (Some(doubt), _) if doubt.flags.is_empty() => {}
                (Some(doubt), Ok(())) => doubt.flags.clone_from(&command.flags),
                (Some(doubt), Err(cause)) => doubt.fails(cause),
                (None, _) => {}
            }
        }
        causes.extend(outcome.err());
        let words = [command.paths, given_options(|_| true), command.excluded, command.flags].concat();
        lines.push(format!("scribe import{}", quoted(&words)));
    }
    let mut doubts = Vec::from_iter(inputs.iter_mut().filter_map(|input| input.findings.doubt.as_mut()));
    if doubts.iter().any(|doubt| doubt.flags.is_empty()) {
        return None;
    }
    let Some(cause) = causes.first() else { return Some(lines) };
    doubts.first_mut()?.fails(cause);
    None
}

impl Command {
    /// Adds the flags that the inputs turn out to need, too. Fails with the cause.
    fn complete(&mut self, inputs: &[&Input], stop: &AtomicBool) -> Result<(), String> {
        for _ in 0..TRIALS_MAX {
            match self.run(inputs, stop)? {
                None => return Ok(()),
                Some(doubt) if doubt.flags.is_empty() => return Err(doubt.what),
                Some(doubt) => self.flags.extend(doubt.flags),
            }
        }
        Err("each flag needs another".to_owned())
    }

    /// The first doubt that remains.
    fn run(&self, inputs: &[&Input], stop: &AtomicBool) -> Result<Option<Doubt>, String> {
        let own = given_options(|option| !option.is_global_set());
        let words = [&own[..], &self.excluded, &self.flags, &["--".to_owned()], &self.paths].concat();
        let parser = ImportArgs::augment_args(clap::Command::new("import").no_binary_name(true));
        let args = (parser.try_get_matches_from(words))
            .and_then(|matches| ImportArgs::from_arg_matches(&matches))
            .map_err(|_| "the options of this command rule that out".to_owned())?;
        let (known, warnings, preview) =
            (&Known::default(), &mut Warnings::default(), &mut |_: &[u8], _: &[u8]| {});
        let mut scan = Scan { args: &args, known, runs: Default::default(), stop, warnings, preview };
        for members in inputs.chunk_by(|a, b| a.file == b.file) {
            let path = &members[0].path;
            let read = scan.once_more(members[0]).map_err(|error| format!("{}: {error}", path.display()))?;
            let mut read: BTreeMap<_, _> =
                read.into_iter().map(|input| (input.source.member, input.findings)).collect();
            if let Some(lost) = members.iter().find(|member| !read.contains_key(&member.source.member)) {
                return Err(format!(
                    "--exclude cannot tell {} from another member: unpack the archive",
                    lost.name()
                ));
            }
            if read.values().any(|findings| findings.omits_entries) {
                return Err(format!(
                    "{} has other content between those elements, which would be left out",
                    path.display()
                ));
            }
            if let Some(doubt) = read.values_mut().find_map(|findings| findings.doubt.take()) {
                return Ok(Some(doubt));
            }
        }
        Ok(None)
    }
}

fn commands(args: &ImportArgs, inputs: &[Input]) -> Vec<Command> {
    // Yesterday's file of the same log needs the same flags, even if it has no long event.
    let kind = |input: &Input| {
        let findings = &input.findings;
        let is_plain_text = findings.multiline_flags.is_none() && findings.form.starts_with("lines of text");
        (
            findings.form.clone(),
            findings.multiline_flags.clone(),
            is_plain_text.then(|| log_name(&input.name())),
        )
    };
    let mut needed = BTreeMap::new();
    for input in inputs {
        let Some(doubt) = &input.findings.doubt else { continue };
        let without_starts = (input.findings.form.clone(), None, Some(log_name(&input.name())));
        for kind in [kind(input), without_starts] {
            needed.entry(kind).or_insert(&doubt.flags);
        }
    }
    let flags_of = |input: &Input| match &input.findings.doubt {
        Some(doubt) => doubt.flags.clone(),
        None => needed.get(&kind(input)).map_or_else(Vec::new, |flags| (*flags).clone()),
    };
    let mut groups = BTreeMap::<_, Vec<usize>>::new();
    let with_events = || {
        inputs.iter().enumerate().filter(|(_, input)| input.source.all.events > 0 || input.source.is_waiting)
    };
    with_events().for_each(|(at, input)| groups.entry(flags_of(input)).or_default().push(at));
    let is_only = groups.len() == 1;
    let command = |(flags, group): (Vec<String>, Vec<usize>)| {
        let mut paths = Vec::from_iter(group.iter().map(|at| &inputs[*at].path));
        paths.dedup();
        // A named file would count as finished.
        let keeps_folders = is_only || group.iter().any(|at| inputs[*at].source.is_waiting);
        let others = with_events().filter(|(at, _)| group.binary_search(at).is_err());
        let names = others.filter_map(|(_, input)| match paths.contains(&&input.path) {
            true => input.source.member.clone(),
            false => keeps_folders.then(|| input.path.display().to_string()),
        });
        let excluded = names.flat_map(|name| ["--exclude".to_owned(), Pattern::escape(&name)]).collect();
        let paths = if keeps_folders { Vec::from_iter(&args.file) } else { paths };
        let paths = paths.iter().map(|path| path.to_string_lossy().into_owned()).collect();
        Command { paths, excluded, flags, inputs: group }
    };
    groups.into_iter().map(command).collect()
}

/// What the files of one log have in common: their path without numbers, dates and compression.
pub(super) fn log_name(path: &str) -> String {
    let path = Path::new(path);
    let is_compressed =
        path.extension().is_some_and(|end| ["gz", "zst", "zstd", "lz4"].iter().any(|name| end == *name));
    let path = if is_compressed { path.with_extension("") } else { path.to_owned() };
    path.to_string_lossy().replace(|c: char| c.is_ascii_digit() || ".-_".contains(c), "")
}

/// Words for a shell, each behind a space.
pub(super) fn quoted(words: &[String]) -> String {
    words.iter().map(|word| format!(" {}", shell_word(word))).collect()
}

/// The words of the wanted options of this process's command line.
pub(super) fn given_options(is_wanted: impl Fn(&Arg) -> bool) -> Vec<String> {
    let command = Cli::command();
    let of_import = command.find_subcommand("import").into_iter().flat_map(clap::Command::get_arguments);
    let known = Vec::from_iter(command.get_arguments().chain(of_import));
    let words = std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned());
    let (mut words, mut wanted) = (words.take_while(|word| word != "--"), Vec::new());
    while let Some(word) = words.next() {
        let name = word.strip_prefix("--").and_then(|rest| rest.split('=').next());
        let Some(option) = known.iter().find(|option| name.is_some() && option.get_long() == name) else {
            continue;
        };
        let value =
            (option.get_action().takes_values() && !word.contains('=')).then(|| words.next()).flatten();
        if is_wanted(option) {
            wanted.extend([word].into_iter().chain(value));
        }
    }
    wanted
}
