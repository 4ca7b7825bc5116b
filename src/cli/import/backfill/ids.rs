//! `--id-field`: recognises events by their ids, in the stream and in the input.

use std::io;

use hashbrown::HashMap;
use proof::types::Seq;
use search::query::FieldPath;

use super::{counted, fingerprint::Digest, ledger::Ledger};
use crate::cli::{Failure, bar, import::args::ImportArgs, patience::until_answered};

const PAGE_EVENTS: usize = 10_000;

pub(super) struct Ids {
    fields: Vec<(String, FieldPath)>,
    /// For each id, a short hash of its event.
    known: HashMap<[u8; 16], u32>,
    /// Events that were skipped although they differ from the one with their id.
    different: u64,
}

impl Ids {
    /// None without `--id-field`.
    pub(super) fn new(args: &ImportArgs) -> Result<Option<Self>, Failure> {
        let invalid = || Failure::Usage(format!("--id-field is not a valid path: {}", FieldPath::SYNTAX));
        let fields = args.id_field.iter().map(|name| Some((name.clone(), FieldPath::parse(name)?)));
        let fields: Vec<_> = fields.collect::<Option<_>>().ok_or_else(invalid)?;
        Ok((!fields.is_empty()).then(|| Self { fields, known: HashMap::new(), different: 0 }))
    }

    /// Fails for an event without an id, which a repeated import could not recognise.
    pub(super) fn id_of(&self, event: &[u8]) -> io::Result<[u8; 16]> {
        let (mut id, mut value) = (Vec::new(), Vec::new());
        for (name, path) in &self.fields {
            if path.read(event, &mut value).is_none() || value.is_empty() {
                return Err(io::Error::other(format!("has no {name}, which --id-field names")));
            }
            id.extend(value.len().to_le_bytes());
            id.append(&mut value);
        }
        Ok(Digest::of(&id).0.to_le_bytes())
    }

    /// Notes an event, and says whether it is the first with its id.
    pub(super) fn is_new(&mut self, event: &[u8]) -> bool {
        let (Ok(id), hash, count) = (self.id_of(event), Digest::of(event).0 as u32, self.known.len()) else {
            return true;
        };
        self.different += u64::from(*self.known.entry(id).or_insert(hash) != hash);
        self.known.len() > count
    }

    /// Notes all events of the stream.
    pub(super) async fn load(&mut self, Ledger { client, stream, end, .. }: &Ledger) -> Result<(), Failure> {
        let end = end.ok_or_else(|| {
            Failure::Usage(format!(
                "--id-field needs an API key that may also read {stream}. Nothing was written"
            ))
        })?;
        let mut from = Seq(0);
        while from.0 < end {
            let page = until_answered(async || client.read_events(stream, from, PAGE_EVENTS).await).await?;
            page.events.iter().for_each(|event| _ = self.is_new(&event.value));
            from = page.next;
        }
        self.different = 0;
        Ok(())
    }

    pub(super) fn warn(&self) {
        if self.different > 0 {
            bar::say(&format!(
                "warning: {} skipped for a known id, but with other content; to store those, add a field that tells \
                 them apart to --id-field, after a comma",
                counted(self.different, "event")
            ));
        }
    }
}
