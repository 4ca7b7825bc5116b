//! Cuts the rows of an export from a table's columns, so that a distinct value is read once and not for each event.
//!
//! [`Columns`] stays the one definition of a cell. This file finds the table's column that a path leads into, and asks `Columns`
//! about each of its values. A row in which any other member could matter is left to `Columns` whole.

use types::{TimestampMs, error::Result};

use super::{FIRST_MEMBER, Kind, Number, OTLP_PREFIX, PLAIN, Table, WHOLE, json};
use crate::query::{Columns, Event, FieldPath};

/// A table that would need more of either is read event by event. Many columns can name one large field.
const CELLS_MAX: usize = 1 << 18;
const TEXT_BYTES_MAX: usize = 2 << 20;

/// A key is usually in two of a table's columns at most: as the first member of its object, and as a later one.
const SOURCES_MAX: usize = u8::BITS as usize;

/// A value up to this size is copied as this many bytes, which takes no call.
const SHORT_BYTES: usize = 32;

/// Where a value of JSON lies in [`Rows::text`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Span {
    start: u32,
    end: u32,
}

/// The text begins with these two.
const NULL: Span = Span { start: 0, end: 4 };
const EMPTY: Span = Span { start: 4, end: 6 };
const FIRST_TEXT: &[u8] = br#"null"""#;

/// Stands for a column of the ledger, such as `seq`.
const OF_LEDGER: Span = Span { start: 0, end: 0 };

/// What a column of the table is to one path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Unrelated,
    /// An opened object at so many of the path's keys.
    Parent(usize),
    /// The value at so many of the path's keys, and its bit among such columns.
    Source(usize, u8),
    /// A member that may stand in for the path, as the flat key `a.b` or by the name `a_b`.
    Rival,
    /// Only the whole event can tell.
    Unknown,
}

/// What the events of one shape have for one path.
#[derive(Clone, Copy, Debug, Default)]
struct Finding {
    /// A bit for each source.
    sources: u8,
    has_rival: bool,
    is_unknown: bool,
}

/// The cells of all events of a table.
#[derive(Debug)]
pub struct Rows {
    text: Vec<u8>,
    width: usize,
    /// Row after row.
    cells: Vec<Span>,
    /// The rows whose cells have to be read from their events.
    needs_event: Vec<bool>,
}

/// Whether the name that `| json` gives a key may begin the name of these keys. Only letters and digits are compared.
fn may_begin<'a>(key: &[u8], keys: impl Iterator<Item = &'a [u8]>) -> bool {
    fn words(text: &[u8]) -> impl Iterator<Item = &[u8]> {
        text.split(|byte| !byte.is_ascii_alphanumeric()).filter(|word| !word.is_empty())
    }
    let mut wanted = keys.flat_map(words);
    words(key).all(|word| wanted.next() == Some(word))
}

impl Table<'_> {
    /// Whether [`Table::cut_rows`] can help: some events are objects that are neither pushes nor OpenTelemetry's.
    #[must_use]
    pub fn has_plain_events(&self) -> bool {
        let mut firsts = self.shapes().filter_map(<[Number]>::first).filter(|first| **first != WHOLE);
        firsts.any(|first| {
            let column = &self.columns[usize::from(*first)];
            column.parent == PLAIN && !column.prefix.starts_with(OTLP_PREFIX)
        })
    }

    /// The rows of `columns`, which [can cut them](Columns::can_cut_rows) for `stream`. The table has passed its block's hash.
    /// None unless it [is sound](Table::is_sound), or if the rows would take too much memory.
    #[must_use]
    pub fn cut_rows(&self, columns: &mut Columns, stream: &str) -> Option<Rows> {
        let width = columns.names().len();
        (self.rows() * width <= CELLS_MAX && self.is_sound()).then_some(())?;
        let mut rows = Rows {
            text: FIRST_TEXT.to_vec(),
            width,
            cells: vec![OF_LEDGER; self.rows() * width],
            needs_event: vec![false; self.rows()],
        };
        let keys = Vec::from_iter(self.columns.iter().map(|it| json::key_in(it.prefix, Kind::Open, false)));
        for column in 0..width {
            if let Some(path) = columns.path(column).cloned() {
                self.fill(&mut rows, (column, &path), &keys, columns, stream)?;
            }
        }
        rows.text.extend([0; SHORT_BYTES]);
        Some(rows)
    }

    /// Sets one cell of each row. `keys` has the key of each of the table's columns.
    fn fill(
        &self,
        rows: &mut Rows,
        (column, path): (usize, &FieldPath),
        keys: &[Option<&str>],
        columns: &mut Columns,
        stream: &str,
    ) -> Option<()> {
        let roles = self.roles(path, keys)?;
        let findings = Vec::from_iter(self.shapes().map(|shape| find(shape, &roles)));
        let finding_of = |shape: &u16| findings[usize::from(*shape)];
        rows.cells.iter_mut().skip(column).step_by(rows.width).for_each(|cell| *cell = NULL);
        for (number, role) in roles.iter().enumerate() {
            let Role::Source(depth, bit) = *role else { continue };
            let spans = self.read_values(number, (column, path, depth), columns, stream, &mut rows.text)?;
            let mut codes = self.codes(number)?.into_iter();
            for (cell, shape) in rows.cells.iter_mut().skip(column).step_by(rows.width).zip(&self.shape_of) {
                if finding_of(shape).sources & bit != 0 {
                    *cell = *spans.get(usize::from(codes.next()?))?;
                }
            }
        }
        if findings.iter().any(|finding| finding.has_rival || finding.is_unknown) {
            let cells = rows.cells.iter().skip(column).step_by(rows.width);
            for ((cell, shape), needs_event) in cells.zip(&self.shape_of).zip(&mut rows.needs_event) {
                let Finding { has_rival, is_unknown, .. } = finding_of(shape);
                // A value at a path of one key wins over every rival.
                *needs_event |= is_unknown || has_rival && (path.depth() > 1 || [NULL, EMPTY].contains(cell));
            }
        }
        Some(())
    }

    fn roles(&self, path: &FieldPath, keys: &[Option<&str>]) -> Option<Vec<Role>> {
        let (mut roles, mut sources) = (Vec::with_capacity(keys.len()), 0);
        roles.extend([Role::Unknown; FIRST_MEMBER]);
        for (column, key) in self.columns.iter().zip(keys).skip(FIRST_MEMBER) {
            let depth = match roles[usize::from(column.parent)] {
                _ if column.parent == PLAIN => Some(0),
                Role::Parent(depth) => Some(depth),
                _ => None,
            };
            roles.push(match (depth, key.map(str::as_bytes)) {
                _ if column.is_pushed => Role::Unknown,
                _ if column.kind == Kind::Close => Role::Unrelated,
                (None, _) => Role::Unrelated,
                (Some(_), None) | (Some(0), Some(b"resourceLogs")) => Role::Unknown,
                (Some(depth), Some(key)) if path.keys_from(depth).next() == Some(key) => match column.kind {
                    Kind::Value => {
                        (sources < SOURCES_MAX).then_some(())?;
                        sources += 1;
                        Role::Source(depth + 1, 1 << (sources - 1))
                    }
                    Kind::Open if depth + 1 < path.depth() => Role::Parent(depth + 1),
                    _ => Role::Unknown,
                },
                (Some(depth), Some(key)) if may_begin(key, path.keys_from(depth)) => Role::Rival,
                (Some(_), Some(_)) => Role::Unrelated,
            });
        }
        Some(roles)
    }

    /// Appends the cell that each distinct value of a source gives, and says where they lie.
    fn read_values(
        &self,
        source: usize,
        (column, path, depth): (usize, &FieldPath, usize),
        columns: &mut Columns,
        stream: &str,
        out: &mut Vec<u8>,
    ) -> Option<Vec<Span>> {
        let (text, places) = self.values(source)?;
        let is_plain = |text: &[u8]| text.is_ascii() && memchr::memchr(b'\\', text).is_none();
        let is_whole = depth == path.depth();
        let (are_plain, offset) = (is_whole && is_plain(text), out.len());
        if is_whole {
            out.extend_from_slice(text);
        }
        let mut line = Vec::new();
        for key in path.keys_from(0).take(depth) {
            [&b"{\""[..], key, b"\":"].into_iter().for_each(|part| line.extend_from_slice(part));
        }
        let (head_bytes, mut spans) = (line.len(), Vec::with_capacity(places.len()));
        for place in places {
            let value = &text[place.clone()];
            let is_own_cell =
                is_whole && !matches!(value, [b'{' | b'[', ..]) && (are_plain || is_plain(value));
            let mut cell = offset + place.start..offset + place.end;
            if !is_own_cell {
                line.truncate(head_bytes);
                line.extend_from_slice(value);
                line.resize(line.len() + depth, b'}');
                // The cell follows a comma.
                cell.start = out.len() + 1;
                let event = Event { stream, seq: 0, sender: b"", line: &line };
                columns.write_cells(column..column + 1, &event, 0, out).ok()?;
                cell.end = out.len();
            }
            (out.len() <= TEXT_BYTES_MAX).then_some(())?;
            spans.push(match &out[cell.clone()] {
                b"null" => NULL,
                b"\"\"" => EMPTY,
                _ => Span { start: cell.start as u32, end: cell.end as u32 },
            });
        }
        Some(spans)
    }
}

fn find(shape: &[Number], roles: &[Role]) -> Finding {
    let (mut finding, mut reached) = (Finding::default(), 0);
    for number in shape {
        match roles[usize::from(*number)] {
            Role::Unrelated => {}
            Role::Rival => finding.has_rival = true,
            Role::Unknown => finding.is_unknown = true,
            role @ (Role::Parent(depth) | Role::Source(depth, _)) => {
                // Anything but one member at each depth is a duplicate key.
                finding.is_unknown |= depth != reached + 1 || finding.sources != 0;
                reached = depth;
                if let Role::Source(_, bit) = role {
                    finding.sources |= bit;
                }
            }
        }
    }
    finding
}

impl Rows {
    /// Whether a row's cells come from the table's columns, and not from its event.
    #[must_use]
    pub fn is_cut(&self, row: u32) -> bool {
        !self.needs_event[row as usize]
    }

    /// Appends what [`Columns::cells`] gives for `event`, which is this row of the table.
    ///
    /// # Errors
    /// As [`Columns::cells`].
    pub fn write(
        &self,
        row: u32,
        columns: &mut Columns,
        (event, arrived): (&Event<'_>, TimestampMs),
        out: &mut Vec<u8>,
    ) -> Result<()> {
        if !self.is_cut(row) {
            return columns.write_row(event, arrived, out);
        }
        Columns::begin_row(event, arrived, out);
        for (column, cell) in self.cells[row as usize * self.width..][..self.width].iter().enumerate() {
            if *cell == OF_LEDGER {
                columns.write_cells(column..column + 1, event, arrived, out)?;
                continue;
            }
            out.push(b',');
            let (text, bytes) = (&self.text[cell.start as usize..], (cell.end - cell.start) as usize);
            match text.first_chunk::<SHORT_BYTES>() {
                Some(chunk) if bytes <= SHORT_BYTES => {
                    let end = out.len() + bytes;
                    out.extend_from_slice(chunk);
                    out.truncate(end);
                }
                _ => out.extend_from_slice(&text[..bytes]),
            }
        }
        columns.end_row(event, arrived, out);
        Ok(())
    }
}
