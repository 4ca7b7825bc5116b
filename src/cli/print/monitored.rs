//! How the findings of `scribe monitor` look.

use std::{
    io::{self, Write},
    path::Path,
};

use proof::{Hash, retention::Excused};
use serde_json::json;
use types::{Op, TimestampMs, plural::counted};
use verify::heads::Tally;

use super::{
    Format, Printer,
    heads::heads_json,
    removed::{VERIFIED, first_line, write_removals},
    verdict::{Sections, escaped, utc},
};

/// An entry that was watched for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hit {
    /// Its position.
    pub index: u64,
    /// What was watched for.
    pub key: String,
    /// What a record has done to that key, and when; none in logs of another kind.
    pub record: Option<(Op, TimestampMs)>,
}

/// A look at a log in which everything held.
#[derive(Debug)]
pub struct Monitored<'a> {
    /// The log.
    pub origin: &'a str,
    /// Entries under its checkpoint.
    pub size: u64,
    /// Their root.
    pub root: &'a Hash,
    /// Who has signed the checkpoint.
    pub signers: &'a [String],
    /// How many are new since the last look.
    pub new: u64,
    /// Whether they could be looked at, and not only their hashes.
    pub has_entries: bool,
    /// The heads of the key map, where they were checked.
    pub(crate) heads: Option<&'a Tally>,
    /// The expired events that were passed.
    pub excused: &'a Excused,
    /// Why they leave the verdict open.
    pub problem: Option<&'a str>,
    /// Where the checkpoint is remembered.
    pub state: &'a Path,
}

impl<W: Write> Printer<W> {
    /// An entry that was watched for.
    pub(crate) fn hit(&mut self, hit: &Hit) -> io::Result<()> {
        let Hit { index, key, record } = hit;
        if self.format == Format::Json {
            let (op, time) = record.map(|(op, time)| (op.name(), time)).unzip();
            return self
                .line(&json!({ "hit": { "seq": index, "key": key, "op": op, "timestamp_ms": time } }));
        }
        let key = escaped(key);
        match record {
            Some((op, time)) => {
                writeln!(self.out, "record {index}: {} {key}, {}", op.name(), utc(time / 1_000))
            }
            None => writeln!(self.out, "entry {index}: contains {key}"),
        }
    }

    /// What was checked.
    pub(crate) fn monitored(&mut self, seen: &Monitored<'_>) -> io::Result<()> {
        let Monitored { origin, size, root, signers, new, has_entries, heads, excused, problem, state } =
            seen;
        if self.format == Format::Json {
            let mut document = json!({
                "verified": true, "origin": origin, "size": size, "root": root, "signers": signers, "new": new,
                "entries_checked": has_entries, "values_checked": false, "state": state.display().to_string(),
            });
            if let Some(heads) = heads {
                document["key_map"] = heads_json(heads);
            }
            write_removals(&mut document, excused, *problem);
            return self.line(&document);
        }
        let (verb, except) = first_line(excused, 0, problem.is_some());
        let (entries, origin) = (counted(size, "entry"), escaped(origin));
        // The state file does not say whether earlier runs read their entries, or skipped them with --from-now.
        let what = if verb != VERIFIED || (*has_entries && new == size) {
            format!("{entries} of {origin}, {new} of them new")
        } else if *has_entries && *new > 0 {
            format!("the checkpoint and the newest {new} of the {entries} of {origin}")
        } else {
            format!("the checkpoint of {entries} of {origin}, {new} of them new")
        };
        writeln!(self.out, "{verb} {what}, root {root}{except}")?;
        let mut sections = Sections::default();
        sections.detail(format!("signed by {}", escaped(&signers.join(", "))));
        sections.removals(excused);
        if !has_entries {
            sections.not_proven("the contents of the entries; --hashes-only checks their hashes only");
        }
        let earlier = if new < size {
            format!(", and {} from earlier runs,", counted(size - new, "entry"))
        } else {
            String::new()
        };
        sections.not_proven(format!(
            "that stored keys and values{earlier} are intact; scribe verify --all reads them"
        ));
        if let Some(heads) = heads {
            sections.heads(heads);
        }
        sections.detail(format!("state saved in {}", escaped(&state.display().to_string())));
        write!(self.out, "{sections}")
    }
}
