//! How the verdicts of `scribe verify` look.

mod sections;

use std::{
    io::{self, Write},
    ops::Range,
    path::{Path, PathBuf},
    time::{Duration, UNIX_EPOCH},
};

use proof::{Hash, key::VerifierKey, retention::Excused};
use serde_json::{Value as Json, json};
use types::plural::counted;
use verify::{CheckedNote, CosignedCheckpoint, LeftBehind, Report, digests::DigestTally, heads::Tally};

pub(super) use self::sections::Sections;
use super::{
    Format, Printer,
    heads::heads_json,
    printable,
    removed::{VERIFIED, first_line, write_removals},
};
use crate::{lost::numbered, verify::Unsigned};

/// A visit to a server in which everything held.
#[derive(Debug)]
pub struct Visited {
    /// Its URL.
    pub server: String,
    /// The log that the server shows.
    pub origin: String,
    /// Records under its checkpoint.
    pub size: u64,
    /// Their root.
    pub root: Hash,
    /// Who signed the checkpoint.
    pub signers: Vec<String>,
    /// Records under the checkpoint that was remembered; none at the first visit.
    pub earlier: Option<u64>,
    /// Whether the user said whom to believe.
    pub keys_given: bool,
    /// Records looked at.
    pub samples: u64,
    /// Records whose content was not read.
    pub unread: u64,
    /// Whether every record was asked for.
    pub is_all: bool,
    /// What the server did not give of those that were.
    pub excused: Excused,
    /// Of the expired ones, those that only the server calls events.
    pub on_trust: u64,
    /// Why the removals leave the verdict open.
    pub problem: Option<String>,
    /// What witnesses have cosigned, where that was asked for.
    pub cosigned: Option<CosignedCheckpoint>,
    /// Where the checkpoint is remembered.
    pub state: PathBuf,
}

/// What a verdict stands on, besides what was read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Terms<'a> {
    /// The keys that the files or the archive name themselves, where the user named none.
    pub(crate) named: &'a [VerifierKey],
    /// Why the signatures do not prove all records.
    pub(crate) unsigned: Option<&'a Unsigned>,
    /// How many records before stubs no signed root depends on.
    pub(crate) unlinked: u64,
    /// Whether a checkpoint was there to hold the end against: one that lies in an archive may be taken away with the
    /// records, and counts not.
    pub(crate) is_held: bool,
    /// Why it is not verified, although all that is there is whole; but for removals.
    pub(crate) doubt: Option<&'a str>,
    /// An archive that lies in the directory and was not looked at.
    pub(crate) archive: Option<&'a Path>,
    /// The heads of the key map, where they were checked.
    pub(crate) heads: Option<&'a Tally>,
    /// The digests of streams, where they were checked.
    pub(crate) digests: Option<&'a DigestTally>,
    /// What retention has removed, and what is taken on trust.
    pub(crate) excused: &'a Excused,
    /// The position up to which the user accepts policies and requests.
    pub(crate) accepted: Option<u64>,
}

impl Terms<'_> {
    /// All reasons why it is not verified.
    pub(crate) fn problem(&self) -> Option<String> {
        let doubts = self.unsigned.map(|unsigned| unsigned.why.as_str()).into_iter().chain(self.doubt);
        let all = doubts.map(str::to_owned).chain(self.excused.problem(self.accepted));
        all.reduce(|first, second| format!("{first}. Also, {second}"))
    }
}

impl<W: Write> Printer<W> {
    /// What was verified in a directory or an archive.
    pub(crate) fn report(&mut self, report: &Report, terms: &Terms<'_>) -> io::Result<()> {
        let Terms { named, archive, heads, digests, excused, .. } = terms;
        let digests = digests.filter(|digests| digests.checked + digests.unchecked > 0);
        if self.format == Format::Json {
            let mut document = report_json(report, named);
            if let Some(problem) = terms.problem() {
                document["verified"] = Json::Null;
                document["problem"] = problem.into();
            }
            if let Some(Unsigned { from, unknown_keys, .. }) = terms.unsigned {
                document["not_covered"]["unsigned"] = json!({ "from": from, "end": report.records.0 });
                document["unknown_keys"] = json!(unknown_keys);
            }
            if terms.unlinked > 0 {
                document["not_covered"]["unlinked_records"] = terms.unlinked.into();
            }
            if let Some(archive) = archive {
                document["not_covered"]["archive"] = archive.display().to_string().into();
            }
            if let Some(heads) = heads {
                document["key_map"] = heads_json(heads);
            }
            if excused.is_in_use {
                excused.write_fields(&mut document);
            } else if !excused.unchecked.is_empty() {
                document["unchecked"] = json!(excused.unchecked);
            }
            if let Some(DigestTally { checked, unchecked, unchecked_between, .. }) = digests {
                document["digests"] = json!({"checked": checked, "unchecked": unchecked, "unchecked_between": unchecked_between});
            }
            return self.line(&document);
        }
        writeln!(self.out, "{}", headline_of_files(report, terms))?;
        let mut sections = Sections::default();
        for why in terms.doubt.into_iter().chain(excused.doubt.as_deref()) {
            sections.not_proven(escaped(why));
        }
        add_signatures(&mut sections, report, terms);
        if let Some(heads) = heads {
            sections.heads(heads);
        }
        sections.removals(excused);
        if let Some(DigestTally { checked, unchecked, unchecked_between, .. }) = digests {
            sections.detail(format!("stream digests: {checked} checked"));
            if let Some((first, last)) = unchecked_between {
                sections.not_proven(format!(
                    "{} at positions {first} to {last} could not be checked, because this copy lacks their events or \
                     the stream's hash chain restarted. Later digests were checked assuming that these are correct",
                    counted(unchecked, "digest")
                ));
            }
        }
        add_files(&mut sections, report, terms);
        write!(self.out, "{sections}")
    }

    /// What was verified of a server.
    pub(crate) fn visited(&mut self, visited: &Visited) -> io::Result<()> {
        if self.format == Format::Json {
            return self.line(&visited_json(visited));
        }
        let Visited { server, size, root, samples, .. } = visited;
        let (origin, state) = (escaped(&visited.origin), escaped(&visited.state.display().to_string()));
        let (verb, except) = first_line(&visited.excused, visited.on_trust, visited.problem.is_some());
        let except =
            if visited.is_all { except } else { except.replacen(", ", "; the samples are valid, ", 1) };
        let mut records = counted(size, "record");
        if verb == VERIFIED && !visited.is_all && visited.unread > 0 {
            records = format!("the checkpoint and a sample of {samples} of the {records}");
        }
        writeln!(self.out, "{verb} {records} of {origin} at {server}, root {root}{except}")?;
        let mut sections = Sections::default();
        sections.detail(format!("signed by {}", escaped(&visited.signers.join(", "))));
        if let Some(CosignedCheckpoint { by, .. }) = &visited.cosigned {
            let by: Vec<String> =
                by.iter().map(|(witness, secs)| format!("{witness} at {}", utc(*secs))).collect();
            sections.detail(format!("cosigned by {}", escaped(&by.join(", "))));
        }
        if let Some(earlier) = visited.earlier {
            sections
                .detail(format!("consistent with the saved checkpoint of {}", counted(earlier, "record")));
        } else {
            sections.not_proven(
                "that the history was never rewritten (first visit: there is no earlier checkpoint to compare)",
            );
            if !visited.keys_given {
                sections.not_proven(
                    "the server's identity (FIRST VISIT: trusting the server's verifier keys); compare them with a trusted \
                     copy, or pin them with --key",
                );
            }
        }
        sections.detail(if visited.is_all && visited.unread > 0 {
            let (read, removed) =
                (counted(size - visited.unread, "record"), counted(visited.unread, "removed record"));
            format!("read {read} and the hashes of {removed}; together they match the signed root")
        } else if visited.unread == 0 && samples < size {
            format!("all records were read ({size}) and match the signed root")
        } else {
            format!("{} sampled, each with a valid inclusion proof", counted(samples, "record"))
        });
        sections.removals(&visited.excused);
        if !visited.is_all && visited.unread > 0 {
            let unread = counted(visited.unread, "record");
            sections
                .not_proven(format!("the contents of {unread} outside the sample; --all reads every record"));
        }
        sections.detail(format!("checkpoint saved in {state}"));
        write!(self.out, "{sections}")
    }

    /// Prints text unchanged.
    pub(crate) fn text(&mut self, text: &str) -> io::Result<()> {
        self.out.write_all(text.as_bytes())
    }
}

/// Who has signed which records.
fn add_signatures(sections: &mut Sections, report: &Report, terms: &Terms<'_>) {
    for CheckedNote { name, origin, size, signers } in &report.checkpoints {
        let (name, origin, records) = (escaped(name), escaped(origin), counted(size, "record"));
        let signers = escaped(&signers.join(", "));
        sections.detail(format!("agrees with {name}: {records} of {origin}, signed by {signers}"));
    }
    if report.earlier_checkpoints > 0 || report.checkpoints_left_out > 0 {
        let earlier = counted(report.earlier_checkpoints, "earlier checkpoint");
        let others = match report.checkpoints_left_out {
            0 => String::new(),
            others => format!("; skipped {}", counted(others, "older checkpoint")),
        };
        sections.detail(format!("agrees with {earlier} in the archive{others}"));
    }
    if !report.checkpoints.is_empty() && !terms.named.is_empty() {
        sections.not_proven(format!(
            "the signer's identity: {} came from the ledger itself; pin the keys you trust with --key",
            counted(terms.named.len(), "verifier key")
        ));
    }
    // The error that follows the verdict says why, and what to do.
    if let Some(Unsigned { from, .. }) = terms.unsigned {
        sections.not_proven(format!(
            "who wrote the records from position {from}: no trusted key has signed them"
        ));
    } else if let Some(records) = unsigned(report) {
        let records = numbered("record", records);
        sections.not_proven(format!("who wrote {records} (not covered by a signed checkpoint)"));
    } else if report.checkpoints.is_empty() {
        sections.not_proven("who wrote these records; pass --key to check their signature");
    }
}

/// Which files were read, and which were not.
fn add_files(sections: &mut Sections, report: &Report, terms: &Terms<'_>) {
    if let (Some(first), Some(last)) = (report.cold.first(), report.cold.last()) {
        let numbers = if first == last { first.to_string() } else { format!("{first} to {last}") };
        sections.not_proven(format!(
            "the contents of {} ({numbers}) stored only in the archive; only their hashes were verified, so also run scribe \
             verify --archive",
            counted(report.cold.len(), "segment")
        ));
    }
    if let Some(why) = report.open_end.as_ref().filter(|_| terms.doubt.is_none()) {
        sections.not_proven(format!("that the archive is complete: {}", escaped(why)));
    }
    if !terms.is_held {
        sections.not_proven(
            "that no segments are missing at the end; to check, pass a saved checkpoint with --checkpoint",
        );
    }
    if let Some(wal) = report.wal {
        let size = format!("{}, {} bytes", counted(wal.files, "file"), wal.bytes);
        sections.not_proven(format!(
            "any records that are not sealed yet; they are in the write-ahead log only ({size})"
        ));
    }
    if let Some(archive) = terms.archive {
        let archive = escaped(&archive.display().to_string());
        sections.not_proven(format!(
            "the archive in this directory; verify it with: scribe verify --archive {archive}"
        ));
    }
    if let Some(last) = report.last_log {
        let (raw, file) = (report.raw_bytes, report.file_bytes);
        sections.detail(format!("size: {raw} bytes of keys and values, {file} bytes stored"));
        sections.detail(format!(
            "last Raft log entry in these segments: index {}, term {}",
            last.index, last.term
        ));
    }
    for name in &report.unfinished {
        // Only an archive has whole segments that nothing names.
        let why = if name.ends_with(".seg") {
            "being written, left behind by a crash, or an older copy that may still contain removed records"
        } else {
            "being written, or left behind by a crash"
        };
        sections.detail(format!("skipped: {} ({why})", escaped(name)));
    }
    for name in &report.stray {
        sections.detail(format!("skipped: {} (not a segment)", escaped(name)));
    }
    for left in &report.left_behind {
        sections.detail(left_behind(report, left));
    }
    for what in &report.damaged_earlier {
        sections.detail(format!("damaged, but not needed: {}", escaped(what)));
    }
}

/// The first line of a verdict. It has to be true for a reader who reads no other.
fn headline_of_files(report: &Report, terms: &Terms<'_>) -> String {
    let (Report { records, segments, root, cold, .. }, excused) = (report, terms.excused);
    let all = format!("{} in {}, root {root}", counted(records, "record"), counted(segments, "segment"));
    let if_any = |count: u64, one: &str, many: &str| match count {
        0 => None,
        1 => Some(format!("1 {one}")),
        _ => Some(format!("{count} {many}")),
    };
    let (expired, erased) = (excused.expired_records, excused.erased_records);
    if excused.doubt.is_some() {
        let missing = [if_any(expired, "event", "events"), if_any(erased, "value", "values")];
        let missing = Vec::from_iter(missing.into_iter().flatten()).join(" and ");
        return format!("not verified: {all}; the removal of {missing} is not proven to be authorized");
    }
    if let Some(Unsigned { from, .. }) = terms.unsigned {
        let signed = if *from == 0 { "none of them".to_owned() } else { format!("only the first {from}") };
        return format!("not verified: {all}; a trusted key has signed {signed}");
    }
    if !excused.undeleted.is_empty() {
        return format!(
            "not verified: {all}; this copy still holds data that its ledger has erased or expired"
        );
    }
    if !cold.is_empty() && report.wal.is_none() {
        return format!("not verified: {all}; this copy lacks the records of {} of the segments", cold.len());
    }
    let is_unjudged = excused.is_in_use && terms.digests.is_none();
    let exceptions = [
        if_any(expired, "event has expired", "events have expired"),
        if_any(erased, "value is erased", "values are erased"),
        if_any(cold.len() as u64, "segment is only in the archive", "segments are only in the archive"),
        if_any(terms.unlinked, "other record is not proven", "other records are not proven"),
        is_unjudged.then(|| "some records were removed and the removals were not checked".to_owned()),
        excused
            .problem(terms.accepted)
            .map(|_| "you have not accepted the removals with --accept-removals".to_owned()),
        terms.doubt.map(|_| "the verdict is inconclusive".to_owned()),
    ];
    let exceptions = match Vec::from_iter(exceptions.into_iter().flatten()).split_last() {
        None => return format!("verified {all}"),
        Some((only, [])) => only.clone(),
        Some((last, others)) => format!("{} and {last}", others.join(", ")),
    };
    match terms.problem() {
        None => format!("verified {all}, but {exceptions}"),
        Some(_) => format!("not verified: {all}; {exceptions}"),
    }
}

/// Records that are behind every checkpoint; none where there is no checkpoint of files, which need not have one.
fn unsigned(report: &Report) -> Option<Range<u64>> {
    let newest = report.checkpoints.iter().map(|note| note.size).max();
    let newest = newest.or_else(|| report.epoch.map(|_| 0))?;
    (newest < report.records.0).then_some(newest..report.records.0)
}

/// What an earlier epoch holds that this one does not go on from.
fn left_behind(report: &Report, left: &LeftBehind) -> String {
    let (epoch, records) = (left.epoch, numbered("record", left.from.0..left.end.0));
    let own = report.epoch.map_or_else(String::new, |own| format!("epoch {own}"));
    format!(
        "epoch {epoch} holds {records}, which {own} does not include (scribe restore --epoch {epoch} restores that epoch as a \
         separate ledger)"
    )
}

/// As [`left_behind`], all of it, for scripts.
pub(crate) fn left_behind_json(report: &Report) -> Json {
    let left = report.left_behind.iter();
    left.map(|left| json!({ "epoch": left.epoch, "from": left.from.0, "end": left.end.0 })).collect()
}

pub(super) fn escaped(text: &str) -> String {
    printable(text.as_bytes(), usize::MAX)
}

fn report_json(report: &Report, named: &[VerifierKey]) -> Json {
    let checkpoints = report.checkpoints.iter().map(|note| {
        json!({ "file": note.name, "origin": note.origin, "size": note.size, "signers": note.signers })
    });
    let mut document = json!({
        "verified": true,
        "records": report.records.0,
        "segments": report.segments,
        "root": report.root,
        "last_log": report.last_log.map(|last| json!({ "term": last.term, "index": last.index.0 })),
        "last_timestamp_ms": report.last_timestamp_ms,
        "raw_bytes": report.raw_bytes,
        "file_bytes": report.file_bytes,
        "checkpoints": checkpoints.collect::<Json>(),
        "unfinished": report.unfinished,
        "stray": report.stray,
        "not_covered": {
            "cold_segments": report.cold,
            "wal": report.wal.map(|wal| json!({ "files": wal.files, "bytes": wal.bytes })),
        },
    });
    if let Some(unsigned) = unsigned(report) {
        document["not_covered"]["unsigned"] = json!({ "from": unsigned.start, "end": unsigned.end });
    }
    if let Some(epoch) = report.epoch {
        document["epoch"] = epoch.into();
        document["earlier_checkpoints"] = report.earlier_checkpoints.into();
        document["checkpoints_left_out"] = report.checkpoints_left_out.into();
        document["open_end"] = json!(report.open_end);
        document["left_behind"] = left_behind_json(report);
        document["damaged_earlier"] = json!(report.damaged_earlier);
    }
    if !named.is_empty() {
        document["keys_named"] = named.iter().map(ToString::to_string).collect();
    }
    document
}

/// A time as HTTP writes it.
pub(super) fn utc(secs: u64) -> String {
    // Beyond any calendar it is a number.
    let time = (secs < 253_402_300_800).then(|| UNIX_EPOCH + Duration::from_secs(secs));
    time.map_or_else(|| secs.to_string(), httpdate::fmt_http_date)
}

fn visited_json(visited: &Visited) -> Json {
    let cosigned = visited.cosigned.as_ref().map(|cosigned| {
        let by = cosigned.by.iter().map(|(witness, secs)| json!({ "witness": witness, "time": secs }));
        json!({ "size": cosigned.checkpoint.size(), "by": by.collect::<Json>() })
    });
    let mut document = json!({
        "cosigned": cosigned,
        "verified": true,
        "server": visited.server,
        "origin": visited.origin,
        "size": visited.size,
        "root": visited.root,
        "signers": visited.signers,
        "earlier_size": visited.earlier,
        "first_visit": visited.earlier.is_none(),
        "samples": visited.samples,
        "unread": visited.unread,
        "state": visited.state.display().to_string(),
    });
    write_removals(&mut document, &visited.excused, visited.problem.as_deref());
    document
}
