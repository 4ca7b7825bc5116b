//! The command line of offline verification, which `scribe-verify` and `scribe verify` share: flags, the files that they
//! name, and what is printed. Whether evidence holds is decided by [`evidence::verify`].

mod args;
mod events;
#[doc(hidden)]
pub mod guard;
mod moment;
mod output;
mod page;
mod receipt;
#[doc(hidden)]
pub mod replace;
pub mod sheet;

use std::{
    fs::{self, File},
    io::{self, Read, Write},
    path::{Path, PathBuf},
};

use proof::{
    cosignature::{Quorum, WitnessKey},
    evidence::{
        self, Bundle, Directory, Expected, Extent, KeptCheckpoint, MANIFEST_FILE, Rejection, Statement,
        Topic, Trust,
    },
    key::VerifierKey,
    terminal::printable,
};
use serde_json::{Value as Json, json};

pub use crate::{
    args::ExpectedArgs,
    events::write_csv,
    moment::{parse_bound, started_ms},
};

/// More than a ledger's keys, a checkpoint or a receipt can take.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// The [standing assumptions](Topic::StandingAssumption) of a plain bundle, in one line.
const STANDING_IN_BRIEF: &str = "that the senders reported the truth, that your keys are this ledger's, and that its clock never went back";

/// What is to be verified, and against what.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    /// The directory of a bundle, or a file with a receipt.
    pub path: &'a Path,
    /// Whose signatures count.
    pub trust: &'a Trust,
    /// What a bundle has to cover.
    pub expected: &'a ExpectedArgs,
    /// Files with checkpoints that the auditor has kept.
    pub checkpoints: &'a [PathBuf],
}

/// What a caller has computed from verified events, for the files of `--report` and `--csv`.
pub trait Answer {
    /// What the answer leaves out of the question. The verdict's first line names each.
    fn exceptions(&self) -> &[String];

    /// The first rows of the report: a heading and its lines.
    fn rows(&self) -> Vec<(&'static str, Vec<String>)>;

    /// Writes what the CSV has instead of all events.
    ///
    /// # Errors
    /// Those of `out`, or of a temporary file.
    fn write_csv(&self, out: &mut dyn Write) -> io::Result<()>;
}

/// What is printed for something that was verified.
#[derive(Debug)]
pub struct Report {
    headline: String,
    statements: Vec<Statement>,
    /// The last of the five lines that say all of a plain bundle.
    in_brief: Option<String>,
    /// Empty for a receipt.
    pub extent: Extent,
    /// For scripts.
    pub document: Json,
}

impl Report {
    /// For people: the result, what is not proven, and the details. The page of `--report` has the background, too.
    #[must_use]
    pub fn text(&self) -> String {
        let line = |text: &str| format!("{}\n", printable(text.as_bytes(), usize::MAX));
        if let Some(details) = &self.in_brief {
            let assumed = self.texts(|topic| topic == Topic::Assumption).join("; ");
            return format!(
                "{}Not proven:\n  {assumed}\n  {STANDING_IN_BRIEF}\n{details}\n",
                line(&self.headline)
            );
        }
        let mut not_proven = self.texts(|topic| matches!(topic, Topic::Gap | Topic::Assumption));
        let standing = self.texts(|topic| topic == Topic::StandingAssumption);
        not_proven.extend((!standing.is_empty()).then(|| standing.join("; ")));
        let details =
            self.statements.iter().filter(|it| !it.topic.is_unproven() && it.topic != Topic::Background);
        let mut text = line(&self.headline);
        for (heading, items) in
            [("Not proven:\n", not_proven), ("Details:\n", details.map(Statement::line).collect())]
        {
            text += heading;
            text.extend(items.into_iter().map(|item| format!("  {}", line(&item))));
        }
        text
    }

    fn except(&mut self, exception: &str) {
        self.headline += if self.extent.exceptions.is_empty() { ", but not " } else { ", nor " };
        self.headline += exception;
        self.extent.exceptions.push(exception.to_owned());
        self.statements.insert(0, Topic::Gap.says(exception));
        self.in_brief = None;
        for field in ["exceptions", "not_covered"] {
            if let Some(phrases) = self.document[field].as_array_mut() {
                phrases.push(exception.into());
            }
        }
    }

    fn texts(&self, is_wanted: impl Fn(Topic) -> bool) -> Vec<String> {
        self.statements.iter().filter(|it| is_wanted(it.topic)).map(|it| it.text.clone()).collect()
    }
}

/// What is printed for scripts if something was not verified; nothing after a usage error.
#[must_use]
pub fn document_of(rejection: &Rejection) -> Option<Json> {
    match rejection {
        Rejection::Usage(_) => None,
        Rejection::Removed { document, .. } => Some(document.clone()),
        Rejection::Wrong(problem) => Some(json!({ "verified": false, "problem": problem })),
        _ => Some(json!({ "verified": null, "problem": rejection.to_string() })),
    }
}

/// Verifies a bundle or a receipt.
///
/// # Errors
/// As [`evidence::verify`], and [`Rejection::Usage`] for a file that is not what its flag takes.
pub fn verify(request: &Request<'_>) -> Result<Report, Rejection> {
    output::check_paths(request)?;
    if !request.path.is_dir() {
        return receipt::verify(request);
    }
    write_files(
        request,
        verify_bundle(request, &Directory::new(request.path), request.expected.expected()),
        None,
    )
}

/// Verifies the bundle of a request, as `bundle` reads it, against what is `expected` of it. Calls `answer` only if the bundle is verified.
///
/// # Errors
/// As [`verify`], and those of `answer`.
pub fn verify_and_answer<A: Answer>(
    request: &Request<'_>,
    bundle: &dyn Bundle,
    expected: Expected,
    answer: impl FnOnce(&Report) -> Result<A, Rejection>,
) -> Result<(Report, A), Rejection> {
    output::check_paths(request)?;
    match verify_bundle(request, bundle, expected).and_then(|report| Ok((answer(&report)?, report))) {
        Ok((answer, mut report)) => {
            answer.exceptions().iter().for_each(|exception| report.except(exception));
            Ok((write_files(request, Ok(report), Some(&answer))?, answer))
        }
        Err(rejection) => write_files(request, Err(rejection.clone()), None).and(Err(rejection)),
    }
}

fn write_files(
    request: &Request<'_>,
    outcome: Result<Report, Rejection>,
    answer: Option<&dyn Answer>,
) -> Result<Report, Rejection> {
    let written = output::write(request, &outcome, answer);
    // A rejection keeps its exit code, whatever becomes of the files.
    outcome.and_then(|report| written.map(|()| report))
}

fn verify_bundle(
    request: &Request<'_>,
    bundle: &dyn Bundle,
    mut expected: Expected,
) -> Result<Report, Rejection> {
    // An export is private to its owner, and another account would see no file in it.
    fs::read_dir(request.path).map_err(|error| {
        Rejection::Undecided(format!("cannot tell: failed to list {}: {error}", request.path.display()))
    })?;
    if !evidence::is_bundle(bundle) {
        return Err(Rejection::Usage(format!(
            "{} is not evidence: it has no {MANIFEST_FILE}. Pass the directory that `scribe export --evidence` wrote. \
             For a backup or a data directory, use `scribe verify` without a stream or range",
            request.path.display()
        )));
    }
    for path in request.checkpoints {
        let name = path.display();
        let kept = KeptCheckpoint::parse(name.to_string(), &read_checkpoint(path)?)
            .map_err(|error| Rejection::Usage(format!("{name} is not a saved checkpoint: {error}")))?;
        expected.checkpoints.push(kept);
    }
    let verdict = evidence::verify(bundle, request.trust, &expected, started_ms())?;
    let headline = verdict.lines.into_iter().next().unwrap_or_default();
    let next = verdict.ends.map(|ends| format!(". To verify the next range, add --after {ends}"));
    Ok(Report {
        headline,
        in_brief: verdict.is_plain.then(|| format!("Details: see --format json{}", next.unwrap_or_default())),
        statements: verdict.statements,
        extent: verdict.extent,
        document: verdict.document,
    })
}

/// Refuses a path at which there is nothing.
///
/// # Errors
/// [`Rejection::Usage`].
pub fn check_exists(path: &Path) -> Result<(), Rejection> {
    if path.exists() {
        return Ok(());
    }
    Err(Rejection::Usage(format!("{} does not exist", path.display())))
}

/// The quorum of `--witness` and `--quorum`; none without witnesses.
///
/// # Errors
/// [`Rejection::Usage`] for a count that the witnesses cannot reach.
pub fn quorum_of(witnesses: &[WitnessKey], count: Option<usize>) -> Result<Option<Quorum>, Rejection> {
    let quorum = (!witnesses.is_empty()).then(|| Quorum::new(witnesses.to_vec(), count));
    quorum.transpose().map_err(|error| Rejection::Usage(error.to_string()))
}

/// What `--key`, `--keys` and the quorum stand for.
///
/// # Errors
/// [`Rejection::Usage`] if `saved` is not an answer of `/api/v1/keys`.
pub fn trust_of(
    keys: &[VerifierKey],
    saved: Option<&Path>,
    quorum: Option<Quorum>,
) -> Result<Trust, Rejection> {
    let mut trust = Trust::default();
    (trust.keys, trust.quorum) = (keys.to_vec(), quorum);
    if let Some(path) = saved {
        trust.add_saved_keys(&read(path)?).map_err(|error| {
            Rejection::Usage(format!("{} is not a saved response of /api/v1/keys: {error}", path.display()))
        })?;
    }
    Ok(trust)
}

/// Reads the file of a `--checkpoint`. A badly saved file says nothing about the ledger.
///
/// # Errors
/// [`Rejection::Usage`].
pub fn read_checkpoint(path: &Path) -> Result<Vec<u8>, Rejection> {
    let bytes = read(path)?;
    let cause = match KeptCheckpoint::parse(String::new(), &bytes) {
        Ok(_) => return Ok(bytes),
        Err(_) if bytes.is_empty() => "the file is empty".to_owned(),
        Err(_) if bytes.contains(&b'\r') => "its lines end in CRLF; convert it with dos2unix".to_owned(),
        Err(error) => error.to_string(),
    };
    Err(Rejection::Usage(format!("{} is not a saved checkpoint: {cause}", path.display())))
}

/// Reads a file that the user has named, without a byte order mark.
fn read(path: &Path) -> Result<Vec<u8>, Rejection> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes))
        .map_err(|error| Rejection::Usage(format!("failed to read {}: {error}", path.display())))?;
    match &bytes[..] {
        [0xef, 0xbb, 0xbf, text @ ..] => Ok(text.to_vec()),
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => Err(Rejection::Usage(format!(
            "{} is UTF-16 (the default of PowerShell's > operator): save it as UTF-8",
            path.display()
        ))),
        _ => Ok(bytes),
    }
}
