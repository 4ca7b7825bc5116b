//! Cuts events into columns. Most keys and many values are those of an earlier event, so they are compared before they are parsed.

use std::{hash::BuildHasher, mem::replace};

use hashbrown::{DefaultHashBuilder, HashTable, hash_table::Entry};

use super::{
    FIRST_MEMBER, Kind, NARROW_COLUMNS_MAX, NARROW_SHAPES_MAX, Number, OTLP_PREFIX, PLAIN, PUSHED, ROWS_MAX,
    SHAPES, WHOLE, WIDE_COLUMNS_MAX, WIDE_ROWS_MAX, json, part_within,
};
use crate::query::{Part, Pushed};

/// How many objects within each other get columns, below the event.
const OPENED_DEPTH_MAX: u32 = 2;
/// An object of this size that is over half of its event gets columns for its members.
const OPENED_BYTES_MIN: usize = 256;

/// Comparing is cheaper than parsing for a value of this size, also where it mostly fails.
const LONG_VALUE_BYTES: usize = 40;
/// A shorter value is compared with the last one until that has failed so often.
const MISSES_MAX: u32 = 16;
/// A long object is compared with so many known ones.
const COMPARED_VALUES_MAX: usize = 24;

/// A block gets the wide form once its shapes and whole events are half of its rows so far, and this many more.
const ODD_ROWS_MAX: usize = 12;

/// Text is given up after one part in this many of the block.
const SAMPLE_PARTS: usize = 16;

/// A query pays for each column, so those of the wide form need this many cells on average.
const CELLS_PER_COLUMN_MIN: usize = 4;

/// The first columns are usually those of every event, and reserve room for their codes.
const RESERVING_COLUMNS: usize = 64;

/// The code of a value that has not been looked up yet.
const UNKNOWN: u16 = u16::MAX;

#[derive(Default)]
pub struct Column<'a> {
    pub parent: Number,
    pub kind: Kind,
    pub prefix: &'a [u8],
    pub values: Vec<&'a [u8]>,
    pub codes: Vec<u16>,
    /// What it is in an OpenTelemetry event.
    part: Option<Part>,
    /// The columns that have lately followed this one; for an object, its first ones.
    next: [Number; 3],
    /// The column that stands for this one where its value is opened.
    opened: Number,
    last_row: usize,
    misses: u32,
    last: &'a [u8],
    last_code: u16,
}

/// A column of the current event, with the place of its value.
#[derive(Clone, Copy)]
struct Cell {
    column: Number,
    code: u16,
    start: u16,
    end: u16,
}

/// The columns of some events. An attempt to cut or open that has failed may leave columns that no shape has.
pub struct Cut<'a> {
    pub columns: Vec<Column<'a>>,
    pub shapes: Vec<Vec<Number>>,
    pub is_wide: bool,
    cuts_records: bool,
    /// The numbers of the columns and the codes of the shapes, by their hashes.
    known_columns: HashTable<Number>,
    known_shapes: HashTable<u16>,
    /// A part of each value's hash, its column and its code. Senders choose the values, so the seed is random.
    known: HashTable<(u32, Number, u16)>,
    hasher: DefaultHashBuilder,
    cells: Vec<Cell>,
    row: usize,
}

/// As `starts_with`, without a call for a short text.
#[inline(always)]
fn begins(text: &[u8], with: &[u8]) -> bool {
    fn has_ends<const N: usize>(text: &[u8], with: &[u8]) -> bool {
        (text.first_chunk::<N>() == with.first_chunk()) & (text.last_chunk::<N>() == with.last_chunk())
    }
    let Some(text) = text.get(..with.len()) else { return false };
    match with.len() {
        0 | 1 => text.first() == with.first(),
        2..4 => has_ends::<2>(text, with),
        4..8 => has_ends::<4>(text, with),
        8..16 => has_ends::<8>(text, with),
        16..=32 => has_ends::<16>(text, with),
        _ => text.last_chunk::<16>() == with.last_chunk() && text == with,
    }
}

#[inline(always)]
fn begins_with_value(text: &[u8], value: &[u8]) -> bool {
    matches!(text.get(value.len()), Some(b',' | b'}')) && begins(text, value)
}

impl<'a> Cut<'a> {
    /// None where a table is not worth it, as for text, or keys that never repeat. An event that finds no free column stays whole.
    pub fn of(events: impl ExactSizeIterator<Item = &'a [u8]>, cuts_records: bool) -> Option<Self> {
        let rows = Some(events.len()).filter(|rows| (1..=ROWS_MAX).contains(rows))?;
        let mut cut = Self {
            columns: (0..FIRST_MEMBER).map(|_| Column::default()).collect(),
            shapes: Vec::new(),
            is_wide: false,
            cuts_records,
            known_columns: HashTable::new(),
            known_shapes: HashTable::new(),
            known: HashTable::with_capacity(4 * rows),
            hasher: DefaultHashBuilder::default(),
            cells: Vec::new(),
            row: 0,
        };
        let (mut shape, mut whole_rows, mut cells) = (Vec::new(), 0, 0);
        for event in events {
            let end = u16::try_from(event.len()).ok()?;
            cut.row += 1;
            cut.cells.clear();
            let root = if Pushed::of(event).is_some() { PUSHED } else { PLAIN };
            if cut.object::<false>(event, 0, root, 0) != Some(event.len()) {
                // A zero ends a stored value.
                memchr::memchr(0, event).is_none().then_some(())?;
                cut.cells.clear();
                cut.cells.push(Cell { column: WHOLE, code: UNKNOWN, start: 0, end });
                // Retention leaves empty events.
                whole_rows += usize::from(end > 0);
            }
            cut.add_row(event, &mut shape);
            cells += shape.len();
            cut.is_wide |= whole_rows + cut.shapes.len() > ODD_ROWS_MAX + cut.row / 2
                || cut.shapes.len() > NARROW_SHAPES_MAX
                || cut.columns.len() >= NARROW_COLUMNS_MAX;
            let is_text = whole_rows == cut.row && cut.row > rows / SAMPLE_PARTS;
            if cut.is_wide && (is_text || whole_rows > rows / 2 || rows > WIDE_ROWS_MAX) {
                return None;
            }
        }
        (!cut.is_wide || cut.columns.len() * CELLS_PER_COLUMN_MIN <= cells).then_some(cut)
    }

    fn add_row(&mut self, event: &'a [u8], shape: &mut Vec<Number>) {
        shape.clear();
        for at in 0..self.cells.len() {
            let Cell { column, mut code, start, end } = self.cells[at];
            shape.push(column);
            if code == UNKNOWN {
                code = self.code_of(column, &event[start.into()..end.into()]);
            }
            self.columns[usize::from(column)].codes.push(code);
        }
        let Self { shapes, known_shapes, hasher, .. } = self;
        let shape_of = |code: &u16| &shapes[usize::from(*code)];
        let is_it = |code: &u16| shape_of(code) == shape;
        let known =
            known_shapes.entry(hasher.hash_one(&*shape), is_it, |code| hasher.hash_one(shape_of(code)));
        let code = *known.or_insert(shapes.len() as u16).get();
        if usize::from(code) == shapes.len() {
            shapes.push(shape.clone());
        }
        self.columns[usize::from(SHAPES)].codes.push(code);
    }

    #[inline(always)]
    fn code_of(&mut self, number: Number, value: &'a [u8]) -> u16 {
        let column = &mut self.columns[usize::from(number)];
        let hash =
            (self.hasher.hash_one(value) as u32).wrapping_add(u32::from(number).wrapping_mul(0x9e37_79b9));
        let widen = |hash: u32| u64::from(hash) << 32 | u64::from(hash);
        let is_it = |&(own_hash, own, code): &(u32, Number, u16)| {
            (own_hash, own) == (hash, number) && {
                let known = column.values[usize::from(code)];
                known.len() == value.len() && begins(known, value)
            }
        };
        let code = match self.known.entry(widen(hash), is_it, |(hash, ..)| widen(*hash)) {
            Entry::Occupied(known) => known.get().2,
            Entry::Vacant(place) => {
                column.values.push(value);
                place.insert((hash, number, column.values.len() as u16 - 1)).get().2
            }
        };
        (column.last, column.last_code) = (value, code);
        code
    }

    /// Finds or adds a column.
    fn column(&mut self, parent: Number, kind: Kind, prefix: &'a [u8]) -> Option<Number> {
        let Self { columns, known_columns, hasher, cuts_records, .. } = self;
        let key = (parent, kind as u8, prefix);
        let key_of = |number: &Number| {
            let column = &columns[usize::from(*number)];
            (column.parent, column.kind as u8, column.prefix)
        };
        let hash_of = |number: &Number| hasher.hash_one(key_of(number));
        match known_columns.entry(hasher.hash_one(key), |number| key_of(number) == key, hash_of) {
            Entry::Occupied(known) => Some(*known.get()),
            Entry::Vacant(_) if columns.len() == WIDE_COLUMNS_MAX => None,
            Entry::Vacant(place) => {
                let codes = Vec::with_capacity(if columns.len() < RESERVING_COLUMNS { 512 } else { 0 });
                let of_parent = &columns[usize::from(parent)];
                let part = match parent {
                    PLAIN
                        if *cuts_records && matches!(prefix.strip_prefix(OTLP_PREFIX), Some(b"" | b"[")) =>
                    {
                        Some(Part::Resources)
                    }
                    _ => part_within((of_parent.part, of_parent.kind), prefix),
                };
                columns.push(Column { parent, kind, prefix, codes, part, ..Column::default() });
                Some(*place.insert(columns.len() as Number - 1).get())
            }
        }
    }

    /// The column whose prefix is at `at`, behind the column `before`.
    #[inline(always)]
    fn next<const IN_STRING: bool>(
        &mut self,
        event: &'a [u8],
        at: usize,
        parent: Number,
        before: Number,
    ) -> Option<Number> {
        let is_next = |next: &Number| {
            let prefix = self.columns[usize::from(*next)].prefix;
            // Further space belongs to another prefix.
            *next != 0
                && begins(&event[at..], prefix)
                && event.get(at + prefix.len()).is_none_or(|it| *it > b' ')
        };
        let expected = self.columns[usize::from(before)].next.into_iter().find(is_next);
        expected.or_else(|| self.unexpected::<IN_STRING>(event, at, parent, before))
    }

    #[cold]
    fn unexpected<const IN_STRING: bool>(
        &mut self,
        event: &'a [u8],
        at: usize,
        parent: Number,
        before: Number,
    ) -> Option<Number> {
        let (kind, end) =
            json::prefix::<IN_STRING>(event, at, before == parent, self.columns[usize::from(parent)].kind)?;
        let number = self.column(parent, kind, &event[at..end])?;
        let next = &mut self.columns[usize::from(before)].next;
        *next = [number, next[0], next[1]];
        Some(number)
    }

    /// Adds the cells of an object, and gives its end.
    fn object<const IN_STRING: bool>(
        &mut self,
        event: &'a [u8],
        mut at: usize,
        parent: Number,
        depth: u32,
    ) -> Option<usize> {
        let mut before = parent;
        loop {
            let number = self.next::<IN_STRING>(event, at, parent, before)?;
            let column = &mut self.columns[usize::from(number)];
            // A shape has a column only once.
            (replace(&mut column.last_row, self.row) != self.row).then_some(())?;
            let start = at + column.prefix.len();
            let cell = |code, end: usize| Cell { column: number, code, start: start as u16, end: end as u16 };
            if column.kind == Kind::Close {
                self.cells.push(cell(0, start));
                return Some(start);
            }
            before = number;
            if let Some(code) = column.known_at_start(&event[start..]) {
                at = start + column.last.len();
                self.cells.push(cell(code, at));
                continue;
            }
            let may_open = match column.part {
                Some(part) => Kind::opening(part).is_some(),
                // The first value decides whether a column's objects are opened. An object in a string always is.
                None => {
                    (column.values.is_empty() || column.opened != 0 || begins(&event[start..], b"\"{\\\""))
                        && depth < OPENED_DEPTH_MAX
                }
            };
            if may_open && let Some(end) = self.open::<IN_STRING>(event, at, number, depth) {
                at = end;
            } else {
                at = json::value::<IN_STRING>(event, start)?;
                self.cells.push(cell(UNKNOWN, at));
            }
        }
    }

    /// Adds the members of a value as cells: of an object in a string, of a push's metadata, of an object that is most of its event,
    /// or of a part of an OpenTelemetry event.
    fn open<const IN_STRING: bool>(
        &mut self,
        event: &'a [u8],
        at: usize,
        number: Number,
        depth: u32,
    ) -> Option<usize> {
        let Column { parent, prefix, part, mut opened, .. } = self.columns[usize::from(number)];
        let start = at + prefix.len();
        let is_large = |end: usize| end - start >= OPENED_BYTES_MIN.max(event.len() / 2);
        let (kind, start) = match (&event[start..], part.and_then(Kind::opening)) {
            ([b'"', b'{', b'\\', ..], None | Some(Kind::OpenString)) if !IN_STRING => {
                (Kind::OpenString, start + 1)
            }
            ([b'[', ..], Some(kind @ (Kind::OpenList | Kind::OpenPairs))) => (kind, start + 1),
            ([b'{', ..], Some(Kind::Open)) => (Kind::Open, start),
            ([b'{', ..], None) if parent == PUSHED => {
                (prefix == br#","metadata":"#).then_some((Kind::Open, start))?
            }
            ([b'{', ..], None) if opened != 0 || is_large(json::value::<IN_STRING>(event, start)?) => {
                (Kind::Open, start)
            }
            _ => return None,
        };
        if self.columns[usize::from(opened)].kind != kind {
            opened = self.column(parent, kind, &event[at..start])?;
            self.columns[usize::from(number)].opened = opened;
        }
        let cells = self.cells.len();
        self.cells.push(Cell { column: opened, code: 0, start: 0, end: 0 });
        let end = match kind {
            Kind::OpenString => self.object::<true>(event, start, opened, depth + 1),
            // The parts of a record end by themselves, so they take none of the depth.
            _ => self.object::<IN_STRING>(event, start, opened, depth + u32::from(part.is_none())),
        };
        if end.is_none() {
            self.cells.truncate(cells);
        }
        end
    }
}

impl Column<'_> {
    /// The code of a recent value that the text begins with. That value becomes the last one.
    #[inline(always)]
    fn known_at_start(&mut self, text: &[u8]) -> Option<u16> {
        let is_long = self.last.len() > LONG_VALUE_BYTES;
        if (is_long || self.misses <= MISSES_MAX) && !self.last.is_empty() {
            if begins_with_value(text, self.last) {
                return Some(self.last_code);
            }
            self.misses += 1;
        }
        (is_long && self.last[0] == b'{').then_some(())?;
        let mut recent = self.values.iter().enumerate().rev().take(COMPARED_VALUES_MAX);
        let (code, value) = recent.find(|(_, value)| begins_with_value(text, value))?;
        (self.last, self.last_code) = (value, code as u16);
        Some(self.last_code)
    }
}
