//! Slim events: JSON without the members that a query cannot see, such as `{ "verb":"get"}`. The query's matcher says of a slim event
//! what it says of the whole one. Rows with the same slim event form a group. For a count, plain values can be *holes*, in which
//! the rows of a group may differ.

use std::{borrow::Cow, cell::OnceCell, ops::Range};

use hashbrown::HashMap;

use super::{
    FIRST_MEMBER, Kind, Number, OTLP_PREFIX, PLAIN, PUSHED, SHAPES, Table, WHOLE, json, read::Column,
};
use crate::{
    bits::word_at,
    query::{HOLE, Part, Seen, ShortNumber, Sight, Unwrapped, are_plain_numbers, is_plain, may_have_holes},
};

/// What a push has in place of a member that is not seen, so that it stays a push.
const ANY_TIME: &[u8] = br#"{"time":"2000-01-01T00:00:00.000000000Z""#;
const ANY_LINE: &[u8] = br#","line":"""#;

/// The prefix of a push's labels.
const LABELS: &[u8] = br#","labels":"#;

/// Where splitting the groups by a column would take a larger table for each row, every row becomes a group.
const SPLIT_SLOTS_MAX: usize = 32;

/// What a slim event has of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Keep {
    Nothing,
    All,
    Instead(&'static [u8]),
}

/// The values of a kept column.
#[derive(Debug, Default)]
struct Cells<'a> {
    text: Cow<'a, [u8]>,
    places: Vec<Range<usize>>,
    /// For all rows, also those without the column. Empty if there is one value.
    codes: Vec<u16>,
    /// For each value, whether it is a hole. Empty if none is.
    is_hole: Vec<bool>,
    /// See [`Hole::numbers`].
    numbers: OnceCell<Vec<f64>>,
}

/// The column behind a hole.
#[derive(Clone, Copy, Debug)]
pub(super) struct Hole<'a> {
    text: &'a [u8],
    places: &'a [Range<usize>],
    codes: &'a [u16],
    numbers: &'a OnceCell<Vec<f64>>,
}

impl<'a> Hole<'a> {
    /// The number of the column's distinct values.
    pub const fn values(&self) -> usize {
        self.places.len()
    }

    #[inline(always)]
    pub fn code(&self, row: usize) -> usize {
        self.codes.get(row).map_or(0, |code| usize::from(*code))
    }

    /// The codes of some rows; none if there is one value.
    #[inline(always)]
    pub fn codes(&self, rows: Range<usize>) -> Option<&'a [u16]> {
        self.codes.get(rows)
    }

    /// A plain value as a field has it.
    #[inline(always)]
    pub fn text(&self, code: usize) -> &'a [u8] {
        unquoted(&self.text[self.places[code].clone()])
    }

    /// For each code its plain number, or NaN. The first call reads them all, by `unwrap` unless they are short.
    pub fn numbers(&self, unwrap: impl Fn(&[u8]) -> Unwrapped) -> &'a [f64] {
        let read = |place: &Range<usize>| match ShortNumber::of(
            word_at(self.text, place.start),
            place.end - place.start,
        ) {
            Some(short) => short.to_f64(),
            None => match unwrap(unquoted(&self.text[place.clone()])) {
                Unwrapped::Number(number) => number,
                Unwrapped::Blank | Unwrapped::Unreadable => f64::NAN,
            },
        };
        self.numbers.get_or_init(|| self.places.iter().map(read).collect())
    }
}

/// A value without its quotes, which are escaped within a string.
#[inline(always)]
const fn unquoted(value: &[u8]) -> &[u8] {
    match value {
        [b'"', text @ .., b'"'] | [b'\\', b'"', text @ .., b'\\', b'"'] => text,
        _ => value,
    }
}

/// The slim events of a table.
#[derive(Debug)]
pub struct Slim<'a> {
    table: &'a Table<'a>,
    keeps: Vec<Keep>,
    /// By column; none for one without kept values.
    cells: Vec<Option<Box<Cells<'a>>>>,
    /// The distinct lists of kept columns, and the one that each row has.
    shapes: Vec<Vec<Number>>,
    shape_of: Vec<u16>,
    pub(super) group_of: Vec<u16>,
    pub(super) groups: usize,
}

impl Cells<'_> {
    /// Replaces each value by what `write` leaves of it. Values that become equal get one code.
    fn shorten(&mut self, write: impl Fn(&[u8], &mut Vec<u8>)) {
        let (mut text, mut places, mut known) = (Vec::new(), Vec::new(), HashMap::<Vec<u8>, u16>::new());
        let (mut set, mut new_codes) = (Vec::new(), Vec::with_capacity(self.places.len()));
        for place in &self.places {
            write(&self.text[place.clone()], &mut set);
            new_codes.push(*known.entry_ref(&set[..]).or_insert_with(|| {
                places.push(text.len()..text.len() + set.len());
                text.extend_from_slice(&set);
                places.len() as u16 - 1
            }));
        }
        self.codes.truncate(if places.len() == 1 { 0 } else { usize::MAX });
        self.codes.iter_mut().for_each(|code| *code = new_codes[usize::from(*code)]);
        (self.text, self.places) = (text.into(), places);
    }

    /// Makes the plain values holes.
    fn find_holes(&mut self, column: &Column<'_>) {
        let (all, mut quotes) = (&self.text[..], 0);
        // In OpenTelemetry, zero stands for no time.
        let is_time = column.part == Some(Part::Time);
        if !is_time && are_plain_numbers(all, self.places.iter().map(|place| place.end - place.start)) {
            self.is_hole = vec![true; self.places.len()];
            return;
        }
        self.is_hole.extend(self.places.iter().map(|place| {
            let value = &all[place.clone()];
            let text = unquoted(value);
            quotes += if value.len() - text.len() == 4 { 2 } else { 0 };
            is_plain(text) && !(is_time && text == b"0")
        }));
        let is_decoded = |text: &[u8], backslashes: usize| {
            memchr::memchr_iter(b'\\', text).count() == backslashes && str::from_utf8(text).is_ok()
        };
        if !is_decoded(all, quotes) {
            for (is_hole, place) in self.is_hole.iter_mut().zip(&self.places) {
                *is_hole = *is_hole && is_decoded(unquoted(&all[place.clone()]), 0);
            }
        }
    }

    /// For each row a number that tells its value unless that is a hole, and how many numbers there are.
    fn classes(&self) -> (Cow<'_, [u16]>, usize) {
        let holes = self.is_hole.iter().map(|is_hole| u32::from(*is_hole)).sum::<u32>() as usize;
        if holes == 0 {
            return (Cow::Borrowed(&self.codes), self.places.len());
        } else if holes == self.is_hole.len() {
            return (Cow::Borrowed(&[]), 1);
        }
        let mut last = 0;
        let of_values = Vec::from_iter(self.is_hole.iter().map(|is_hole| {
            last += u16::from(!is_hole);
            if *is_hole { 0 } else { last }
        }));
        (self.codes.iter().map(|code| of_values[usize::from(*code)]).collect(), usize::from(last) + 1)
    }
}

impl Table<'_> {
    /// Whether its slim events show a query all that it sees.
    #[must_use]
    pub fn suits(&self, seen: &Seen) -> bool {
        !seen.needs_pushes() || self.columns.iter().skip(FIRST_MEMBER).all(|column| column.is_pushed)
    }

    /// None if the table is malformed, or does not [suit](Self::suits) the query.
    #[must_use]
    pub fn slim(&self, seen: &Seen) -> Option<Slim<'_>> {
        self.suits(seen).then_some(())?;
        let formatted = seen.formatted().map(|formatted| self.keeps(formatted));
        let (keeps, has_whole_records) = (self.keeps(seen), seen.has_whole_records());
        let (mut shapes, mut known) = (Vec::new(), HashMap::<Vec<Number>, u16>::new());
        let mut kept = Vec::with_capacity(keeps.len());
        let slim_shapes = Vec::from_iter(self.shapes().map(|shape| {
            kept.clear();
            kept.extend(shape.iter().filter(|column| keeps[usize::from(**column)] != Keep::Nothing));
            *known.entry_ref(&kept[..]).or_insert_with(|| {
                shapes.push(kept.clone());
                shapes.len() as u16 - 1
            })
        }));
        let shape_of = match shapes.len() {
            1 => vec![0; self.rows()],
            _ => Vec::from_iter(self.shape_of.iter().map(|shape| slim_shapes[usize::from(*shape)])),
        };
        let (cells, groups, group_of) = (Vec::with_capacity(keeps.len()), shapes.len(), shape_of.clone());
        let mut slim = Slim { table: self, keeps, cells, shapes, shape_of, group_of, groups };
        for (number, column) in self.columns.iter().enumerate() {
            if slim.keeps[number] != Keep::All || column.kind != Kind::Value || column.rows == 0 {
                slim.cells.push(None);
                continue;
            }
            let mut cells = slim.read_cells(number)?;
            if (column.parent, column.prefix) == (PUSHED, LABELS) && !seen.has_all_labels() {
                cells.shorten(|labels, out| seen.write_labels(labels, out));
            } else if let Some(part @ (Part::Shared | Part::Attributes)) = column.part
                && !has_whole_records
            {
                cells.shorten(|value, out| seen.write_attributes(part, value, out));
            }
            let is_formatted = formatted.as_ref().is_some_and(|keeps| keeps[number] == Keep::All);
            if seen.has_holes() && number >= FIRST_MEMBER && may_have_holes(column.part) && !is_formatted {
                cells.find_holes(column);
            }
            slim.split_groups(&cells);
            slim.cells.push(Some(Box::new(cells)));
        }
        Some(slim)
    }

    pub(super) fn keeps(&self, seen: &Seen) -> Vec<Keep> {
        let (mut keeps, mut name) = (vec![Keep::All; self.columns.len()], String::with_capacity(128));
        keeps[usize::from(SHAPES)] = Keep::Nothing;
        let mut sights = vec![(Sight::Part, None::<String>); self.columns.len()];
        for (number, column) in self.columns.iter().enumerate().skip(FIRST_MEMBER) {
            let (of_parent, parent_name) = &sights[usize::from(column.parent)];
            if *of_parent != Sight::Part || column.kind == Kind::Close {
                keeps[number] = if *of_parent == Sight::Nothing { Keep::Nothing } else { Keep::All };
                sights[number].0 = *of_parent;
                continue;
            }
            if let (PLAIN, [b'{' | b',', b'"', initial, rest @ ..]) = (column.parent, column.prefix)
                && seen.ignores_initial(*initial)
                && rest.iter().all(|byte| byte.is_ascii() && *byte != b'\\')
            {
                (sights[number].0, keeps[number]) = (Sight::Nothing, Keep::Nothing);
                continue;
            }
            let is_envelope = column.parent == PUSHED;
            let key = json::key_in(column.prefix, self.kind_around(column), column.is_in_string);
            let sight = match key {
                None => Sight::All,
                // Labels can hide or rename any field.
                Some("labels") if is_envelope => Sight::All,
                Some(key) if let Some(part) = column.part => seen.sight_of_part(part, key, &mut name),
                Some(key) => seen.sight(parent_name.as_deref(), key, column.is_pushed, &mut name),
            };
            sights[number] = (sight, (sight == Sight::Part && column.kind.opens()).then(|| name.clone()));
            keeps[number] = match (sight, key) {
                (Sight::Nothing, Some("time")) if is_envelope => Keep::Instead(ANY_TIME),
                (Sight::Nothing, Some("line")) if is_envelope => Keep::Instead(ANY_LINE),
                (Sight::Nothing, _) => Keep::Nothing,
                _ => Keep::All,
            };
        }
        keeps
    }

    fn kind_around(&self, column: &Column<'_>) -> Kind {
        self.columns[usize::from(column.parent)].kind
    }
}

impl<'a> Slim<'a> {
    fn read_cells(&self, number: usize) -> Option<Cells<'a>> {
        let (text, places) = self.table.values(number)?;
        let mut codes = if places.len() == 1 { Vec::new() } else { self.table.codes(number)? };
        if (1..self.table.rows()).contains(&codes.len()) {
            let has = Vec::from_iter(self.shapes.iter().map(|shape| shape.contains(&(number as Number))));
            let mut own = codes.into_iter();
            let code = |shape: &u16| has[usize::from(*shape)].then(|| own.next()).flatten().unwrap_or(0);
            codes = self.shape_of.iter().map(code).collect();
        }
        Some(Cells { text: text.into(), places, codes, is_hole: Vec::new(), numbers: OnceCell::new() })
    }

    fn split_groups(&mut self, cells: &Cells<'_>) {
        let (rows, (codes, count)) = (self.group_of.len(), cells.classes());
        if codes.is_empty() {
            return;
        } else if self.groups * count > SPLIT_SLOTS_MAX * rows {
            (self.groups, self.group_of) = (rows, (0..rows as u16).collect());
            return;
        }
        // One more than the new group of each old group and code.
        let mut ends = vec![0; std::mem::take(&mut self.groups) * count];
        for (group, code) in self.group_of.iter_mut().zip(codes.iter()) {
            let end = &mut ends[usize::from(*group) * count + usize::from(*code)];
            if *end == 0 {
                self.groups += 1;
                *end = self.groups as u16;
            }
            *group = *end - 1;
        }
    }

    /// Replaces `out` with the slim event of a row.
    pub fn write(&self, row: u32, out: &mut Vec<u8>) {
        self.write_with(row, out, |_| false);
    }

    /// Replaces `out` with the slim event of a row, in which each hole is a string of the byte [`HOLE`]. Gives their columns.
    pub(super) fn write_form(&self, row: u32, out: &mut Vec<u8>) -> Vec<Hole<'_>> {
        let mut holes = Vec::new();
        self.write_with(row, out, |hole| {
            holes.push(hole);
            true
        });
        holes
    }

    /// `leaves` says for each hole whether it stays one.
    #[inline]
    fn write_with<'b>(&'b self, row: u32, out: &mut Vec<u8>, mut leaves: impl FnMut(Hole<'b>) -> bool) {
        let (row, mut has_member) = (row as usize, false);
        out.clear();
        out.reserve(256);
        for number in &self.shapes[usize::from(self.shape_of[row])] {
            let (is_whole, number) = (*number == WHOLE, usize::from(*number));
            let column = &self.table.columns[number];
            let Column { parent, kind, mut prefix, .. } = *column;
            if let Keep::Instead(text) = self.keeps[number] {
                out.extend_from_slice(text);
                has_member = true;
                continue;
            }
            if !has_member && self.table.kind_around(column) == Kind::OpenPairs {
                // No pair is left to be ended.
                prefix = &prefix[prefix.iter().take_while(|byte| !b"{]".contains(byte)).count()..];
            } else if !has_member && !is_whole && !prefix.starts_with(OTLP_PREFIX) {
                // The space keeps a plain event from becoming a push, or an event of OpenTelemetry.
                out.extend_from_slice(if parent == PLAIN { b"{ " } else { b"{" });
                prefix =
                    prefix.trim_ascii_start().get(usize::from(kind != Kind::Close)..).unwrap_or_default();
            }
            out.extend_from_slice(prefix);
            if let Some(Cells { text, places, codes, is_hole, numbers }) = self.cells[number].as_deref() {
                let hole = Hole { text, places, codes, numbers };
                let code = hole.code(row);
                if is_hole.get(code) == Some(&true) && leaves(hole) {
                    let quote: &[u8] = if column.is_in_string { b"\\\"" } else { b"\"" };
                    [quote, &[HOLE], quote].into_iter().for_each(|part| out.extend_from_slice(part));
                } else if let Some(place) = places.get(code) {
                    out.extend_from_slice(&text[place.clone()]);
                }
            }
            has_member = !kind.opens();
        }
    }
}
