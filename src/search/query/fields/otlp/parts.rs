//! Reads an event in two parts: the head, which has the resource and the scope, and the record. Events in a row mostly have one head.

use super::{
    BODY, Cursor, EVENT_NAME, Fields, Path, Record, START, Step, TimeSource, Wanted, fields_bytes_max, json,
    push_content, record, within,
};

/// How the server ends each event, behind its record.
const END: &[u8] = b"]}]}]}";

/// The start of an event, up to its first record.
#[derive(Clone, Debug)]
pub(in crate::query) struct OtlpHead(Vec<u8>);

impl OtlpHead {
    /// None for an event without a list of records, or with a head of more than `bytes_max`.
    pub fn of(event: &[u8], bytes_max: usize) -> Option<Self> {
        let (start, mut len) = (&event[..event.len().min(bytes_max)], None);
        within(
            &mut Cursor::new(start.get(START.len() - 1..)?),
            &["scopeLogs", "logRecords"],
            &mut |cursor| {
                len = (cursor.peek()? == b'[').then(|| start.len() - cursor.left_bytes() + 1);
                // Ends the walk.
                None
            },
        );
        Some(Self(start[..len?].to_vec()))
    }

    /// Whether an event has this head.
    #[inline]
    pub fn begins(&self, event: &[u8]) -> bool {
        event.starts_with(&self.0)
    }

    /// An event with this head and no record.
    pub fn alone(&self) -> Vec<u8> {
        [&self.0[..], END].concat()
    }

    /// All that `| json` finds in the head. None for a flawed head, and for one that changes which fields a record gives.
    pub fn fields(&self) -> Option<Fields> {
        let mut fields = Fields::default();
        begin(&mut fields, self.0.len());
        self.add_fields(&mut fields).map(|()| fields)
    }

    /// As [`OtlpHead::fields`], behind the fields that are set.
    pub fn add_fields(&self, fields: &mut Fields) -> Option<()> {
        fields.is_of_otlp = true;
        json::extract(&self.alone(), &Wanted::All, fields)?;
        (fields.check().is_ok() && !fields.has(EVENT_NAME)).then_some(())
    }

    pub const fn capacity_bytes(&self) -> usize {
        self.0.capacity()
    }

    /// Replaces `fields` with those of the record in an event that has this head. The body gives none if it `is_line`. None for a
    /// flaw, and unless the event ends with its first record.
    pub fn record<'a>(&self, event: &'a [u8], is_line: bool, fields: &mut Fields) -> Option<Record<'a>> {
        begin(fields, event.len());
        self.add_record(event, is_line, fields)
    }

    /// As [`OtlpHead::record`], behind the fields that are set.
    pub fn add_record<'a>(&self, event: &'a [u8], is_line: bool, fields: &mut Fields) -> Option<Record<'a>> {
        let mut cursor = Cursor::new(event.get(self.0.len()..)?.strip_suffix(END)?);
        let record = record(&mut cursor, is_line, &Wanted::All, fields)?;
        cursor.end()?;
        (fields.check().is_ok() && record.bodies <= 1).then_some(record)
    }
}

fn begin(fields: &mut Fields, text_bytes: usize) {
    fields.begin(fields_bytes_max(text_bytes));
    fields.name.clear();
    fields.is_of_otlp = true;
}

impl<'a> Record<'a> {
    /// Replaces `line` with the body. None if the record has no body, or gave it as fields.
    pub fn read_line(&self, line: &mut Vec<u8>) -> Option<()> {
        let (body, content) = self.body?;
        line.clear();
        push_content(body, content, line)
    }

    /// The text of the record's time, given its fields. Empty if only the whole event can tell.
    pub fn time(&self, source: &TimeSource, fields: &'a Fields) -> &'a [u8] {
        match source {
            TimeSource::Stamp(rank) => self.times[*rank..].iter().find_map(|time| *time).unwrap_or_default(),
            TimeSource::Field(name) if name.starts_with(BODY) => &[],
            TimeSource::Field(name) => fields.get(name),
        }
    }
}

/// Whether a path leads into the JSON of an event as it is stored.
pub(in crate::query) fn is_of_request(path: &Path) -> bool {
    matches!(path.steps(), [Step::Key(key), ..] if key == b"resourceLogs")
}
