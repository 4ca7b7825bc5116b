//! `--id-field`: recognises events by their ids, in the stream and in the input.
//!
//! Removed events count as stored, but the stream no longer shows their ids. So the state file remembers each id that an import has
//! stored or skipped. Where it has none, an event of the input is recognised by the hash in an erased value's mark, or as part of a
//! file whose import has expired.

use std::io;

use base64::{Engine, prelude::BASE64_STANDARD};
use client::ClientError;
use hashbrown::{HashMap, HashSet};
use proof::Hash;
use search::query::FieldPath;
use types::Seq;

use super::{
    counted,
    fingerprint::{Digest, Prefix},
    ledger::Ledger,
    scan::Input,
    state::RememberedIds,
    writer::Writer,
};
use crate::{Failure, bar, import::args::ImportArgs, patience::until_answered};

const PAGE_EVENTS: usize = 10_000;

/// The hash of an event's id fields.
pub(super) type Id = [u8; 16];

#[derive(Default)]
pub(super) struct Ids {
    fields: Vec<(String, FieldPath)>,
    known: HashMap<Id, Known>,
    /// Events that were skipped although they differ from the one with their id.
    different: u64,
    /// The hashes of the stream's erased values.
    erased: HashSet<Hash>,
    /// The starts of files that have expired, and whose ids are not remembered.
    expired: HashSet<Prefix>,
    /// The stream's last readable event, and its position.
    pub(super) last_event: Option<(Digest, u64)>,
}

#[derive(Default)]
struct Known {
    /// A short hash of the id's event, unless that was removed.
    hash: Option<[u8; 2]>,
    is_remembered: bool,
}

impl Ids {
    /// None without `--id-field`.
    pub(super) fn new(args: &ImportArgs) -> Result<Option<Self>, Failure> {
        let invalid = || Failure::Usage(format!("--id-field is not a valid path: {}", FieldPath::SYNTAX));
        let fields = args.id_field.iter().map(|name| Some((name.clone(), FieldPath::parse(name)?)));
        let fields: Vec<_> = fields.collect::<Option<_>>().ok_or_else(invalid)?;
        Ok((!fields.is_empty()).then(|| Self { fields, ..Self::default() }))
    }

    /// Fails for an event without an id, which a repeated import could not recognise.
    pub(super) fn id_of(&self, event: &[u8]) -> io::Result<Id> {
        let (mut id, mut value) = (Vec::new(), Vec::new());
        for (name, path) in &self.fields {
            if path.read(event, &mut value).is_none() || value.is_empty() {
                return Err(io::Error::other(format!("has no {name}, which --id-field requires")));
            }
            id.extend(value.len().to_le_bytes());
            id.append(&mut value);
        }
        Ok(Digest::of(&id).0.to_le_bytes())
    }

    /// Notes an event of the input. Says whether it is the first with its id, and gives that id unless the state file has it.
    pub(super) fn note(&mut self, event: &[u8]) -> (bool, Option<Id>) {
        let (Ok(id), hash, count) = (self.id_of(event), short_hash(event), self.known.len()) else {
            return (true, None);
        };
        let known = self.known.entry(id).or_insert(Known { hash, is_remembered: false });
        self.different += u64::from(known.hash.is_some() && known.hash != hash);
        let was_remembered = std::mem::replace(&mut known.is_remembered, true);
        (self.known.len() > count, (!was_remembered).then_some(id))
    }

    /// These ids, as the state file keeps them.
    pub(super) fn to_remember(&self, ids: &[Id]) -> Option<RememberedIds> {
        let hashes = BASE64_STANDARD.encode(ids.as_flattened());
        (!ids.is_empty()).then(|| RememberedIds { fields: self.names(), hashes })
    }

    fn names(&self) -> Vec<String> {
        self.fields.iter().map(|(name, _)| name.clone()).collect()
    }

    /// Notes all events that the stream has, or has had.
    pub(super) async fn load(&mut self, writer: &Writer) -> Result<(), Failure> {
        let Writer { ledger, state, newest, .. } = writer;
        let stream = &ledger.stream;
        let end = ledger.end.ok_or_else(|| {
            Failure::Usage(format!(
                "--id-field needs an API key that may also read {stream}. Nothing was written"
            ))
        })?;
        self.read_stream(ledger, end).await?;
        // After the stream, of which more may have expired meanwhile.
        let expired_before = ledger.expired_before().await?;

        let (mut without_ids, names) = (HashSet::<u64>::new(), self.names());
        without_ids.extend(state.branch(*newest).map(|batch| batch.id));
        state.each_remembered(|batch, ids| {
            if ids.fields == names && without_ids.remove(&batch) {
                for id in BASE64_STANDARD.decode(ids.hashes).map_err(io::Error::other)?.as_chunks().0 {
                    self.known.entry(*id).or_default().is_remembered = true;
                }
            }
            Ok(())
        })?;
        let has_expired = |id| state.last_seq(id).is_some_and(|seq| seq < expired_before);
        let expired = || state.branch(*newest).filter(|batch| has_expired(batch.id));
        let marks = expired().filter(|batch| without_ids.contains(&batch.id)).flat_map(|batch| &batch.marks);
        self.expired.extend(marks.map(|mark| mark.stored));
        if expired_before > 0 && expired().next().is_none() {
            bar::say(&format!(
                "warning: events of {stream} before position {expired_before} have expired, so their ids cannot be \
                 checked, and the state file does not cover them. If the input contains any of them, they are stored \
                 again"
            ));
        }
        Ok(())
    }

    async fn read_stream(
        &mut self,
        Ledger { client, stream, .. }: &Ledger,
        end: u64,
    ) -> Result<(), ClientError> {
        let mut from = Seq(0);
        while from.0 < end {
            let page = until_answered(async || client.read_remains(stream, from, PAGE_EVENTS).await).await?;
            for (event, mark) in &page.events {
                if let Some(mark) = mark {
                    self.erased.insert(mark.value_sha256);
                } else if let Ok(id) = self.id_of(&event.value) {
                    self.known
                        .entry(id)
                        .or_insert(Known { hash: short_hash(&event.value), is_remembered: false });
                }
            }
            let last = page.events.iter().rfind(|(_, mark)| mark.is_none());
            self.last_event =
                last.map(|(event, _)| (Digest::of(&event.value), event.seq.0)).or(self.last_event);
            from = page.next;
        }
        Ok(())
    }

    /// Whether [`Ids::recall`] may find an id in an input.
    pub(super) fn may_recall(&self, input: &Input) -> bool {
        !self.erased.is_empty() || self.expired_events(input) > 0
    }

    /// How many of an input's first events were imported, and have expired.
    pub(super) fn expired_events(&self, input: &Input) -> u64 {
        let starts = input.prefixes.iter().chain([&input.source.all]);
        starts.filter(|start| self.expired.contains(*start)).map(|start| start.events).max().unwrap_or(0)
    }

    /// Notes the id of an event of the input if the stream has had that event.
    pub(super) fn recall(&mut self, event: &[u8], has_expired: bool) {
        if (has_expired || self.erased.contains(&Hash::of(event)))
            && let Ok(id) = self.id_of(event)
        {
            self.known.entry(id).or_default();
        }
    }

    pub(super) fn warn(&self) {
        if self.different > 0 {
            bar::say(&format!(
                "warning: {} skipped with a duplicate id but different content. To store such events, add a \
                 distinguishing field to --id-field (comma-separated)",
                counted(self.different, "event")
            ));
        }
    }
}

fn short_hash(event: &[u8]) -> Option<[u8; 2]> {
    Digest::of(event).0.to_le_bytes().first_chunk().copied()
}
