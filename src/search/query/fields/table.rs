//! The labels of one event, while its stages run.

use std::ops::Range;

use super::{EXTRACTED, NAME_BYTES_MAX, Raw, Wanted, json};
use crate::query::{
    log::{ERROR, SENDER, SEQ, STREAM, has, is_reserved},
    pushed::Pairs,
    work::Excess,
};

/// What a field takes beside its name and value, here and as a label of an answer.
const FIELD_BYTES: usize = 128;

/// What a further element of an array takes beside its value.
const ELEMENT_BYTES: usize = 64;

/// Where a label of an event comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// `stream`, or a label from the shipper.
    Selector,
    /// The structured metadata of a push, or a field beside the line field.
    Metadata,
    /// A stage of the query.
    Parsed,
}

pub(in crate::query) struct Label<'a> {
    pub name: &'a [u8],
    pub value: &'a [u8],
    pub origin: Origin,
}

impl Label<'_> {
    pub fn to_strings(&self) -> (String, String) {
        [self.name, self.value].map(|bytes| String::from_utf8_lossy(bytes).into_owned()).into()
    }
}

/// Labels in the order in which they were set: the last of a name counts. Names and values are UTF-8.
#[derive(Clone, Debug, Default)]
pub(in crate::query) struct Fields {
    text: Vec<u8>,
    /// Where names and values lie in `text`.
    entries: Vec<(Range<usize>, Range<usize>)>,
    /// The name that a parser is building.
    pub(super) name: Vec<u8>,
    /// The memory that further fields may take. None once one was left out for lack of it.
    bytes_left: Option<usize>,
    /// What all fields may take.
    bytes_max: usize,
    /// Where the shipper's labels end in `text`, and the metadata behind them.
    labels_end: usize,
    metadata_end: usize,
    /// The names of a push's labels and metadata, sorted. No field of the line can take them.
    pushed: Vec<Range<usize>>,
    /// Where the fields of a push's envelope lie in `text`.
    envelope: Range<usize>,
    /// Where the fields of the current line begin in `text`, if a stage has replaced the first line.
    line_start: usize,
    /// The names that `logfmt` has to leave alone, sorted.
    taken: Vec<Range<usize>>,
    /// The commas in `text` that separate the elements of an array.
    commas: Vec<usize>,
    /// Where the values that were JSON's numbers or booleans begin in `text`.
    literals: Vec<usize>,
    /// Whether the stored event is OpenTelemetry's, in the form that the server writes. Only then do the record's name and its
    /// arrays give fields, because the cells of version 4 tell only such events from other JSON.
    pub is_of_otlp: bool,
    /// Whether the last stage of paths has met a flaw outside the line's own JSON: in a string of it, or in its envelope.
    pub has_other_flaw: bool,
}

impl Fields {
    /// Begins the fields of an event, which may take this much memory.
    pub fn begin(&mut self, bytes_max: usize) {
        self.text.clear();
        self.entries.clear();
        self.pushed.clear();
        self.commas.clear();
        self.literals.clear();
        self.line_start = 0;
        (self.labels_end, self.metadata_end, self.envelope) = (0, 0, 0..0);
        (self.bytes_max, self.bytes_left) = (bytes_max, Some(bytes_max));
    }

    /// Replaces all fields by the labels and metadata that were set for an earlier event. No name is reserved yet.
    pub fn restore(&mut self, earlier: &Self) {
        self.text.clone_from(&earlier.text);
        self.entries.clone_from(&earlier.entries);
        self.commas.clone_from(&earlier.commas);
        self.literals.clone_from(&earlier.literals);
        self.pushed.clear();
        (self.labels_end, self.metadata_end) = (earlier.labels_end, earlier.metadata_end);
        self.bytes_left =
            earlier.bytes_left.and_then(|left| self.bytes_max.checked_sub(earlier.bytes_max - left));
    }

    /// Reserves the names that were reserved in the fields which these were restored from.
    pub fn reserve_names_of(&mut self, earlier: &Self) {
        self.pushed.clone_from(&earlier.pushed);
    }

    /// Sets the shipper's labels, before any other.
    pub fn set_labels(&mut self, labels: Pairs<'_>) {
        self.labels_end = self.set_pairs(labels);
    }

    /// Sets the metadata of a push, after its labels.
    pub fn set_metadata(&mut self, metadata: Pairs<'_>) {
        self.reserve_names();
        self.metadata_end = self.set_pairs(metadata);
        self.reserve_names();
    }

    /// Adds a label after the shipper's, before any other field.
    pub fn add_label(&mut self, name: &str, value: &[u8]) {
        self.set(name, value);
        self.labels_end = self.text.len();
    }

    /// Adds a field after the shipper's metadata, before any other.
    pub fn add_metadata(&mut self, name: &str, value: &[u8]) {
        self.set(name, value);
        self.metadata_end = self.text.len();
    }

    /// Sets the fields that `| json` finds around a line as metadata, after the labels. The event's time is left out, and so is a field
    /// that repeats a label.
    pub fn set_wrapping(&mut self, event: &[u8], wanted: &Wanted, time_name: Option<&[u8]>) {
        self.add_wrapping(time_name, |fields| json::extract(event, wanted, fields));
    }

    /// As [`Fields::set_wrapping`], for the fields that `parse` sets. Gives its result, and whether a label has renamed a field.
    pub(super) fn add_wrapping<T>(
        &mut self,
        time_name: Option<&[u8]>,
        parse: impl FnOnce(&mut Self) -> T,
    ) -> (T, bool) {
        let (first, mut clashes) = (self.entries.len(), Vec::new());
        let labels = self.entries.partition_point(|(name, _)| name.start < self.labels_end);
        self.name.clear();
        let parsed = parse(self);
        let (text, mut kept) = (&self.text, first);
        for at in first..self.entries.len() {
            let (name, value) = self.entries[at].clone();
            let (name, value) = (&text[name], &text[value]);
            match self.entries[..labels].iter().find(|(label, _)| text[label.clone()] == *name) {
                Some((_, own)) if value.is_empty() || text[own.clone()] == *value => {}
                Some(_) => {
                    clashes.push((String::from_utf8_lossy(name).into_owned() + EXTRACTED, value.to_vec()))
                }
                None if Some(name) == time_name => {}
                None => {
                    self.entries.swap(kept, at);
                    kept += 1;
                }
            }
        }
        self.entries.truncate(kept);
        clashes.iter().for_each(|(name, value)| self.set(name, value));
        self.metadata_end = self.text.len();
        (parsed, !clashes.is_empty())
    }

    fn set_pairs(&mut self, pairs: Pairs<'_>) -> usize {
        pairs.for_each(|(name, value)| self.set_key(Raw::Escaped(name), Raw::Escaped(value), &Wanted::All));
        self.text.len()
    }

    /// From now on, no field of the line can take the name of one that is set.
    pub fn reserve_names(&mut self) {
        if self.pushed.len() == self.entries.len() {
            return;
        }
        self.pushed.extend(self.entries[self.pushed.len()..].iter().map(|(name, _)| name.clone()));
        self.pushed.sort_unstable_by_key(|name| &self.text[name.clone()]);
    }

    /// Sets fields of the stored form of a push or of a wrapped line, which are not listed.
    pub fn set_envelope(&mut self, event: &[u8], wanted: &Wanted) {
        let start = self.text.len();
        self.name.clear();
        json::extract(event, wanted, self);
        self.envelope = start..self.text.len();
    }

    /// Notes that a stage has replaced the line. The fields of the new line win over those so far.
    pub const fn begin_line(&mut self) {
        self.line_start = self.text.len();
    }

    /// Runs a parser that replaces no field which earlier stages took from the same line. Returns the number of those.
    pub(super) fn keeping_taken(&mut self, parse: impl FnOnce(&mut Self)) -> usize {
        let start = self.line_start.max(self.labels_end).max(self.metadata_end);
        let names = self.entries.iter().map(|(name, _)| name.clone());
        self.taken.extend(names.filter(|name| name.start >= start && !self.envelope.contains(&name.start)));
        self.taken.sort_unstable_by_key(|name| &self.text[name.clone()]);
        parse(self);
        self.taken.drain(..).len()
    }

    /// Whether the name that was built is among sorted `names`.
    #[inline(always)]
    fn is_among(&self, names: &[Range<usize>]) -> bool {
        !names.is_empty() && names.binary_search_by(|name| self.text[name.clone()].cmp(&self.name)).is_ok()
    }

    /// Has those fields listed like all others.
    pub fn show_envelope(&mut self) {
        self.envelope = 0..0;
    }

    pub(super) fn note_json(&mut self, is_json: bool) {
        if !is_json {
            self.set(ERROR, b"JSONParserErr");
        }
    }

    pub fn has_room(&self, bytes: usize) -> bool {
        self.bytes_left >= Some(bytes)
    }

    /// More elements than this have no room.
    pub(super) fn values_left(&self) -> usize {
        self.bytes_left.unwrap_or(0) / ELEMENT_BYTES
    }

    /// Fails unless all fields had room.
    pub fn check(&self) -> Result<(), Excess> {
        self.bytes_left.map(drop).ok_or(Excess::Fields)
    }

    pub const fn count(&self) -> usize {
        self.entries.len()
    }

    /// The names in the order in which they were set, also of empty values, and whether each is a shipper's label.
    pub fn names(&self) -> impl Iterator<Item = (&[u8], bool)> {
        self.entries.iter().map(|(name, _)| (&self.text[name.clone()], name.start < self.labels_end))
    }

    /// The size of all names and values.
    pub const fn text_bytes(&self) -> usize {
        self.text.len()
    }

    /// The size of the buffers.
    pub const fn capacity_bytes(&self) -> usize {
        self.text.capacity() + self.name.capacity() + self.entries.capacity() * FIELD_BYTES
    }

    pub fn set(&mut self, name: &str, value: &[u8]) {
        let start = self.text.len();
        self.text.extend_from_slice(name.as_bytes());
        self.finish_entry(start, Raw::Plain(value));
    }

    /// Empty for a label that is not set.
    pub fn get(&self, name: &str) -> &[u8] {
        &self.text[self.find(name)]
    }

    /// Whether a label is set, if only to an empty value.
    pub fn has(&self, name: &str) -> bool {
        self.names().any(|(own, _)| own == name.as_bytes())
    }

    /// As [`Fields::get`], among the shipper's labels.
    pub(super) fn label(&self, name: &str) -> &[u8] {
        let value = self.find(name);
        if value.end <= self.labels_end { &self.text[value] } else { &[] }
    }

    /// The elements of a label from an array; of any other, its value.
    pub fn elements(&self, name: &str) -> impl Iterator<Item = &[u8]> {
        let Range { mut start, end } = self.find(name);
        let commas = self.commas[self.commas.partition_point(|at| *at < start)..].iter().copied();
        commas
            .take_while(move |at| *at < end)
            .chain([end])
            .map(move |end| &self.text[std::mem::replace(&mut start, end + 1)..end])
    }

    /// Whether a label has several elements.
    pub fn is_array(&self, name: &str) -> bool {
        !self.commas.is_empty() && self.elements(name).nth(1).is_some()
    }

    /// Whether a label's value was a number, `true` or `false` of JSON.
    pub fn is_literal(&self, name: &str) -> bool {
        let value = self.find(name);
        !value.is_empty() && self.literals.binary_search(&value.start).is_ok()
    }

    fn find(&self, name: &str) -> Range<usize> {
        let entry = self.entries.iter().rfind(|(own, _)| self.text[own.clone()] == *name.as_bytes());
        entry.map_or(0..0, |(_, value)| value.clone())
    }

    pub fn retain(&mut self, keeps: impl Fn(&[u8]) -> bool) {
        self.entries.retain(|(name, _)| keeps(&self.text[name.clone()]));
    }

    /// The labels that identify a series, sorted: those with a value, and of `seq`, `sender` and the envelope those in `also`.
    pub fn listed(&mut self, also: &[String]) -> impl Iterator<Item = Label<'_>> {
        let text = &self.text;
        self.entries.sort_unstable_by_key(|(name, _)| (&text[name.clone()], std::cmp::Reverse(name.start)));
        self.entries.dedup_by_key(|(name, _)| &text[name.clone()]);
        self.entries.iter().filter_map(|(at, value)| {
            let (name, value) = (&text[at.clone()], &text[value.clone()]);
            let is_hidden =
                name == SEQ.as_bytes() || name == SENDER.as_bytes() || self.envelope.contains(&at.start);
            let origin = match at.start {
                start if start < self.labels_end || name == STREAM.as_bytes() => Origin::Selector,
                start if start < self.metadata_end => Origin::Metadata,
                _ => Origin::Parsed,
            };
            (!value.is_empty() && (!is_hidden || has(also, name))).then_some(Label { name, value, origin })
        })
    }

    /// Sets the label that a key stands for, if it is wanted.
    pub(super) fn set_key(&mut self, key: Raw<'_>, value: Raw<'_>, wanted: &Wanted) {
        self.name.clear();
        self.extend_name(key);
        self.set_named(value, wanted);
    }

    /// Appends an element to the label that was just set.
    pub(super) fn add_element(&mut self, element: Raw<'_>) {
        self.bytes_left =
            self.bytes_left.and_then(|left| left.checked_sub(ELEMENT_BYTES + element.bytes().len()));
        if let (Some(_), Some((_, value))) = (self.bytes_left, self.entries.last_mut())
            && self.name.len() <= NAME_BYTES_MAX
        {
            self.commas.push(self.text.len());
            self.text.push(b',');
            element.push_to(&mut self.text);
            value.end = self.text.len();
        }
    }

    fn finish_entry(&mut self, name_start: usize, value: Raw<'_>) {
        let value_start = self.text.len();
        let bytes = FIELD_BYTES + value_start - name_start + value.bytes().len();
        self.bytes_left = self.bytes_left.and_then(|left| left.checked_sub(bytes));
        if self.bytes_left.is_none() {
            return self.text.truncate(name_start);
        }
        if matches!(value, Raw::Literal(_)) {
            self.literals.push(value_start);
        }
        value.push_to(&mut self.text);
        self.entries.push((name_start..value_start, value_start..self.text.len()));
    }

    /// Appends a key to the name. A character that no label can have becomes `_`, and no name begins with a digit.
    pub(super) fn extend_name(&mut self, key: Raw<'_>) {
        let spelled = key.bytes();
        if spelled.first().is_some_and(u8::is_ascii_alphabetic)
            && spelled.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_')
        {
            return self.name.extend_from_slice(spelled);
        }
        let start = self.text.len();
        key.push_to(&mut self.text);
        let key = &self.text[start..];
        if self.name.is_empty() && key.first().is_some_and(u8::is_ascii_digit) {
            self.name.push(b'_');
        }
        let first_bytes = key.iter().filter(|byte| !matches!(byte, 0x80..0xc0));
        self.name.extend(first_bytes.map(|byte| if byte.is_ascii_alphanumeric() { *byte } else { b'_' }));
        self.text.truncate(start);
    }

    /// Makes the name the prefix of nested names, and says whether any of those is wanted.
    pub(super) fn nest(&mut self, wanted: &Wanted) -> bool {
        self.name.push(b'_');
        self.name.len() <= NAME_BYTES_MAX && wanted.has_prefix(&self.name)
    }

    /// Sets the label of the name that was built, if it is wanted. The caller truncates the name afterwards.
    pub(super) fn set_named(&mut self, value: Raw<'_>, wanted: &Wanted) {
        if is_reserved(&self.name) || self.is_among(&self.pushed) {
            self.name.extend_from_slice(EXTRACTED.as_bytes());
        }
        if (1..=NAME_BYTES_MAX).contains(&self.name.len())
            && wanted.has(&self.name)
            && !self.is_among(&self.taken)
        {
            let start = self.text.len();
            self.text.extend_from_slice(&self.name);
            self.finish_entry(start, value);
        }
    }
}
