//! Reads files as inputs: a plain or compressed file is one, and so is each member of a tar archive. The first pass,
//! [`Scan`], checks every input and takes its fingerprints.

use std::{
    collections::BTreeSet,
    fs::File,
    io::{self, BufRead, Read},
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
};

use base::wire::text::{Declared, SAMPLE_BYTES, UTF_16BE, UTF_16LE, as_utf8};
use input::files::Pattern;
use store::state::batch::Draft;

use super::{
    copies::SAMPLE_EVENTS,
    files,
    fingerprint::{Digest, Prefix, TextHasher},
    growing::OpenFiles,
    ids::Ids,
    known::Known,
    overlap::{KnownRuns, Runs},
    plan::{agreement, decoded_otherwise},
    state::{Mark, Source},
    warnings::Warnings,
};
use crate::{
    Failure, bar,
    import::{
        ImportArgs,
        args::{is_pipe, member_name},
        decoder::{Decoder, Findings, Form, Rules},
    },
};

/// The most text that is decoded at a time.
const PIECE_BYTES: usize = 256 << 10;

/// What the first pass has found in an input.
#[derive(Debug, Default)]
pub(super) struct Input {
    /// The file, as the arguments spell it.
    pub(super) path: PathBuf,
    /// Its index in the list of files.
    pub(super) file: usize,
    /// Whether an unfinished last event is left for a later run.
    pub(super) may_grow: bool,
    pub(super) source: Source,
    pub(super) findings: Findings,
    /// Why its text cannot be decoded. The scan passes such an input only if it was imported before.
    pub(super) refusal: Option<String>,
    /// The known prefixes that it begins with, ascending.
    pub(super) prefixes: Vec<Prefix>,
    /// Digests of starts of its text, among them all that are known.
    pub(super) texts: Vec<Digest>,
    /// See [`Runs::shared`].
    pub(super) shared_run: Option<(u64, String)>,
}

impl Input {
    fn form_by(&self, args: &ImportArgs) -> Form {
        args.form(&self.path, self.source.member.as_deref(), self.source.rules())
    }

    pub(super) fn decoder(&self, args: &ImportArgs) -> Decoder {
        Decoder::new(self.form_by(args), self.source.encoding())
    }

    pub(super) fn name(&self) -> String {
        member_name(&self.path, self.source.member.as_deref())
    }
}

pub(super) fn interrupted() -> Failure {
    Failure::Undecided("interrupted by a signal".to_owned())
}

/// Decodes an input. `take` gets each piece of text with the events that end in it, and at last an empty piece with the
/// events that the end of the input completes.
pub(super) fn decode(
    mut decoder: Decoder,
    may_grow: bool,
    text: &mut dyn BufRead,
    mut take: impl FnMut(&[u8], &Draft) -> io::Result<()>,
) -> io::Result<Findings> {
    let refused = |error: types::error::Error| io::Error::other(error.message().to_owned());
    if text.fill_buf()?.is_empty() {
        return Ok(Findings::new("empty", Vec::new()));
    }
    loop {
        let (piece, mut events) = (text.fill_buf()?, Draft::new());
        let piece = &piece[..piece.len().min(PIECE_BYTES)];
        if piece.is_empty() {
            let found = if may_grow { decoder.pause(&mut events) } else { decoder.finish(&mut events) };
            let found = found.map_err(refused)?;
            return take(piece, &events).map(|()| found);
        }
        decoder.push(piece, &mut events).map_err(refused)?;
        take(piece, &events)?;
        let bytes = piece.len();
        text.consume(bytes);
    }
}

/// A file in the list of files.
#[derive(Clone, Copy)]
struct Listed<'a> {
    index: usize,
    path: &'a Path,
    /// None for a file that the user has named, which counts as finished.
    open: Option<&'a OpenFiles>,
    encoding: Declared,
}

pub(super) struct Scan<'a> {
    pub(super) args: &'a ImportArgs,
    pub(super) known: &'a Known,
    pub(super) runs: KnownRuns,
    pub(super) stop: &'a AtomicBool,
    pub(super) warnings: &'a mut Warnings,
    /// Sees the key and value of each record.
    pub(super) preview: &'a mut dyn FnMut(&[u8], &[u8]),
}

impl Scan<'_> {
    /// Reads all files. Any file that is refused fails the scan.
    pub(super) fn run(mut self, paths: &[PathBuf]) -> Result<Vec<Input>, Failure> {
        let ids = Ids::new(self.args)?;
        // Listed before any file's size is taken, since a logger may finish its line and close the file in between.
        let open = self.args.file.iter().any(|path| path.is_dir()).then(OpenFiles::list);
        let named = BTreeSet::from_iter(&self.args.file);
        let (mut inputs, done) = (Vec::new(), AtomicU64::new(0));
        // One large file shows its events, and many show how many are left.
        let (total, unit) = match paths.len() {
            1 => (None, "events checked"),
            files => (Some(files as u64), "files checked"),
        };
        let unseen = AtomicU64::new(0);
        let (files, events) = if total.is_some() { (&done, &unseen) } else { (&unseen, &done) };
        bar::watched(total, unit, &done, || {
            for (index, path) in paths.iter().enumerate() {
                let open = open.as_ref().filter(|_| !named.contains(path));
                let scanned = self.file_in_its_encoding(
                    Listed { index, path, open, encoding: self.args.encoding },
                    ids.as_ref(),
                    events,
                );
                if self.stop.load(Ordering::Relaxed) {
                    return Err(interrupted());
                }
                let scanned = scanned.map_err(|error| {
                    let advice = if self.args.is_backfill() { files::EXCLUDE } else { "" };
                    Failure::Usage(format!("{}: {error}{advice}. Nothing was written", path.display()))
                })?;
                for mut input in scanned {
                    for warning in std::mem::take(&mut input.findings.warnings) {
                        self.warnings.add(&input.name(), &warning);
                    }
                    inputs.push(input);
                }
                files.fetch_add(1, Ordering::Relaxed);
            }
            Ok(())
        })?;
        for pattern in self.args.exclude.iter().filter_map(Pattern::unmatched) {
            self.warnings.add(&self.args.name(), &format!("--exclude {pattern:?} matches no file or folder"));
        }
        if inputs.iter().all(|input| input.source.all.events == 0 && !input.source.is_waiting) {
            return Err(self.args.unreadable(&"no records found"));
        }
        Ok(inputs)
    }

    /// Reads a file in the encoding that its import has begun with. Another would store its known events a second time.
    fn file_in_its_encoding(
        &mut self,
        file: Listed<'_>,
        ids: Option<&Ids>,
        events: &AtomicU64,
    ) -> io::Result<Vec<Input>> {
        let (mut inputs, known) = (self.file_as_before(file, ids, events)?, self.known);
        let marks = Vec::from_iter(inputs.iter().map(|input| decoded_otherwise(input, known).cloned()));
        let mut encodings = Vec::from_iter(marks.iter().flatten().map(|mark| mark.source.encoding()));
        // 0.1.6 and earlier releases have read UTF-16 that nothing declared.
        encodings.extend([Some(UTF_16LE), Some(UTF_16BE)]);
        let mut tried = vec![file.encoding];
        for encoding in encodings {
            let may_help = |(input, mark): (&Input, &Option<Mark>)| {
                mark.as_ref().is_some_and(|mark| {
                    mark.source.encoding() == encoding || agreement(input, mark).is_none()
                })
            };
            if tried.contains(&encoding) || !inputs.iter().zip(&marks).any(may_help) {
                continue;
            }
            tried.push(encoding);
            let others = self.file_as_before(Listed { encoding, ..file }, ids, &AtomicU64::new(0));
            for ((input, mark), mut other) in inputs.iter_mut().zip(&marks).zip(others.unwrap_or_default()) {
                if mark.as_ref().is_some_and(|mark| agreement(&other, mark) > agreement(input, mark)) {
                    let is_overruled =
                        file.encoding.is_some() && !known.marks.contains_key(&other.source.all);
                    let warning =
                        "an earlier import began this file in another encoding, so it is read as before";
                    other.findings.warnings.extend(is_overruled.then(|| warning.to_owned()));
                    *input = other;
                }
            }
        }
        for (input, mark) in inputs.iter_mut().zip(marks) {
            let Some(why) = &input.refusal else { continue };
            let Some(Mark { source: old, stored, .. }) = mark else {
                let member = input.source.member.iter().map(|member| format!("{member}: "));
                return Err(io::Error::other(String::from_iter(member) + why));
            };
            if old.text != input.source.text || stored != old.all {
                input.findings.warnings.push(format!("its new events are not imported, because {why}"));
            }
            input.source.all = stored;
        }
        Ok(inputs)
    }

    /// Reads a file by the rules that its import has begun with. Other rules would store its known events a second time.
    fn file_as_before(
        &mut self,
        file: Listed<'_>,
        ids: Option<&Ids>,
        events: &AtomicU64,
    ) -> io::Result<Vec<Input>> {
        let Known { of_0_1_4, marks, texts, .. } = self.known;
        // The stored ids were read by the old rules, in whichever file.
        let is_old = self.args.rules == Rules::Of0_1_4 || ids.is_some() && !of_0_1_4.is_empty();
        let current = match is_old {
            true => self.file(file, Rules::Of0_1_4, ids, events),
            false => self.file_since_0_1_5(file, ids, events),
        };
        let is_in_doubt = |input: &Input| {
            let longest = input.prefixes.iter().rev().find_map(|prefix| marks.get(prefix));
            input.findings.differs_in_0_1_4 && longest.is_none_or(|(mark, _)| !mark.source.has_current_rules)
        };
        if of_0_1_4.is_empty() || current.as_ref().is_ok_and(|inputs| !inputs.iter().any(is_in_doubt)) {
            return current;
        }
        let Ok(old) = self.file(file, Rules::Of0_1_4, ids, &AtomicU64::new(0)) else { return current };
        let is_known = |input: &Input| {
            input.prefixes.iter().chain(&input.source.samples).any(|prefix| of_0_1_4.contains(prefix))
                || input
                    .texts
                    .iter()
                    .filter_map(|text| texts.get(text))
                    .flatten()
                    .any(|mark| !mark.source.has_current_rules)
        };
        if current.is_err() && old.iter().any(is_known) {
            return Ok(old);
        }
        let choose = |(current, mut old): (Input, Input)| {
            let warning = "an earlier release began to import this file, so it is split as before; new files get one event for \
                           each OTLP record, and CSV without padding";
            old.findings.warnings.push(warning.to_owned());
            if is_in_doubt(&current) && is_known(&old) { old } else { current }
        };
        Ok(current?.into_iter().zip(old).map(choose).collect())
    }

    /// Leaves parts apart in a file of which some are stored that way.
    fn file_since_0_1_5(
        &mut self,
        file: Listed<'_>,
        ids: Option<&Ids>,
        events: &AtomicU64,
    ) -> io::Result<Vec<Input>> {
        let Known { of_0_1_6, marks, .. } = self.known;
        let current = self.file(file, Rules::Current, ids, events)?;
        // Joining would change the ids of Docker's lines, which the stream may have without any state file knowing.
        let is_text_in_id = self.args.id_field.iter().any(|field| field == "log");
        let is_in_doubt = |input: &Input| {
            let longest = input.prefixes.iter().rev().find_map(|prefix| marks.get(prefix));
            let may_be_old = !of_0_1_6.is_empty() && longest.is_none_or(|(mark, _)| !mark.source.joins_parts);
            input.findings.differs_in_0_1_6 && (is_text_in_id || may_be_old)
        };
        if !current.iter().any(is_in_doubt) {
            return Ok(current);
        }
        let old = self.file(file, Rules::Of0_1_6, ids, &AtomicU64::new(0))?;
        let stored = |input: &Input| {
            let prefixes = input.prefixes.iter().chain(&input.source.samples);
            prefixes.filter(|prefix| of_0_1_6.contains(*prefix)).map(|prefix| prefix.events).max()
        };
        let choose = |(current, mut old): (Input, Input)| {
            if !is_in_doubt(&current) || !is_text_in_id && stored(&old) <= stored(&current) {
                return current;
            }
            let warning = match is_text_in_id {
                true => "--id-field has the field log, so the parts of a long line stay separate events",
                false => {
                    "an earlier release began to import this file, so it is split as before; new files get whole entries"
                }
            };
            old.findings.warnings.extend((!marks.contains_key(&old.source.all)).then(|| warning.to_owned()));
            old
        };
        Ok(current.into_iter().zip(old).map(choose).collect())
    }

    /// Reads the file of an input that other arguments have found.
    pub(super) fn once_more(
        &mut self,
        Input { file, path, may_grow, source, .. }: &Input,
    ) -> io::Result<Vec<Input>> {
        let open = (*may_grow && !self.args.file.contains(path)).then(OpenFiles::list);
        self.file(
            Listed { index: *file, path, open: open.as_ref(), encoding: source.encoding() },
            Rules::Current,
            None,
            &AtomicU64::new(0),
        )
    }

    fn file(
        &mut self,
        Listed { index: file, path, open, encoding }: Listed<'_>,
        rules: Rules,
        ids: Option<&Ids>,
        events: &AtomicU64,
    ) -> io::Result<Vec<Input>> {
        let (mut source, mut inputs) = (Source::read_by(rules), Vec::new());
        source.encoding = encoding.map(|encoding| encoding.name().to_owned());
        let mut may_grow = false;
        let bytes: Box<dyn Read + Send> = if path == Path::new("-") {
            Box::new(io::stdin())
        } else if is_pipe(path) {
            Box::new(File::open(path)?)
        } else {
            let opened = File::open(path)?;
            let about = opened.metadata()?;
            source.path = std::path::absolute(path)?.display().to_string();
            (source.identity, source.file_bytes) = (files::identity(&about), about.len());
            may_grow = open.map_or(Ok(false), |open| open.may_grow(path, &opened, &about))?;
            // Both passes end here, however the file grows.
            Box::new(opened.take(about.len()))
        };
        let (is_events, excluded, mut warnings) =
            (self.args.stream.is_some(), &self.args.exclude[..], Warnings::default());
        let warn = &mut |member: &str, warning: &str| warnings.add(&member_name(path, Some(member)), warning);
        let mut visit = |member: Option<&str>, text: &mut dyn BufRead| {
            let source = Source { member: member.map(str::to_owned), ..source.clone() };
            let mut input = Input { path: path.to_owned(), file, may_grow, source, ..Input::default() };
            self.input(&mut input, text, ids, events).map_err(|error| match member {
                Some(member) => io::Error::other(format!("{member}: {error}")),
                None => error,
            })?;
            inputs.push(input);
            Ok(())
        };
        match is_events {
            true => {
                input::files::for_each_chosen(bytes, &mut input::files::Choice { excluded, warn }, &mut visit)
            }
            false => visit(None, &mut input::files::decompress(bytes)?),
        }?;
        Ok(inputs)
    }

    fn input(
        &mut self,
        input: &mut Input,
        text: &mut dyn BufRead,
        ids: Option<&Ids>,
        count: &AtomicU64,
    ) -> io::Result<()> {
        input.source.flags = input.form_by(self.args).flags();
        let (mut hasher, mut runs, mut has_directives) = (TextHasher::default(), Runs::default(), false);
        let (mut all, mut before_last, mut before_end) = <(Prefix, Prefix, Prefix)>::default();
        let mut start = Vec::new();
        (&mut *text).take(SAMPLE_BYTES as u64).read_to_end(&mut start)?;
        let text = &mut start.as_slice().chain(text);
        if let Err(why) = as_utf8(&start, input.source.encoding()) {
            // The bytes alone tell whether the file was imported before.
            while !self.known.texts.is_empty()
                && let piece @ [_, ..] = text.fill_buf()?
            {
                hasher.push(piece, |start| self.known.lengths(start));
                let bytes = piece.len();
                text.consume(bytes);
            }
            (input.source.text, input.texts) = (hasher.text(), hasher.candidates);
            input.refusal = Some(types::error::Error::from(why).message().to_owned());
            return Ok(());
        }
        let mut findings = decode(input.decoder(self.args), input.may_grow, text, |piece, events| {
            if self.stop.load(Ordering::Relaxed) {
                return Err(io::Error::other("interrupted"));
            }
            hasher.push(piece, |start| self.known.lengths(start));
            before_end = all;
            for (_, key, event) in events.operations() {
                let digest = Digest::of(event);
                (before_last, all) = (all, all.then(digest));
                runs.push(digest, &self.runs);
                has_directives |= event.starts_with(b"#Fields:");
                if let Some(Err(error)) = ids.map(|ids| ids.id_of(event)) {
                    return Err(io::Error::other(format!("event {} {error}", all.events)));
                }
                if self.known.prefixes.contains(&all) {
                    input.prefixes.push(all);
                }
                if SAMPLE_EVENTS.contains(&all.events) {
                    input.source.samples.push(all);
                }
                (self.preview)(key, event);
            }
            count.fetch_add(events.len() as u64, Ordering::Relaxed);
            Ok(())
        })?;
        if let Some(why) = findings.title.take() {
            if input.prefixes.is_empty() {
                return Err(io::Error::other(why));
            }
            let warning = "the first row looks like a title, but an earlier import took it as the column names, so this one does too";
            findings.warnings.push(warning.to_owned());
        }
        input.source.is_waiting = findings.is_waiting;
        if before_end != all {
            input.source.complete = vec![before_end, before_last];
            input.source.complete.dedup();
        }
        (input.source.all, input.source.text) = (all, hasher.text());
        (input.findings, input.texts) = (findings, hasher.candidates);
        (input.source.runs, input.shared_run) = (runs.remembered(), runs.shared);
        self.runs.add(&input.source);
        if has_directives {
            let warning =
                "header lines, such as #Fields, count as events; search with !~ `^#` to leave them out";
            input.findings.warnings.push(warning.to_owned());
        }
        Ok(())
    }
}
