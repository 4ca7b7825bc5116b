//! Cuts the rows of an export from a table's columns, so that a distinct value is read once and not for each event.
//!
//! [`Columns`] stays the one definition of a cell. This file finds the table's column that a path leads into, and asks `Columns`
//! about each of its values. A row in which any other member could matter is left to `Columns` whole.

use std::ops::Range;

use memchr::memmem::Finder;
use types::{TimestampMs, error::Result};

use super::{
    FIRST_MEMBER, Kind, Number, OTLP_PREFIX, PLAIN, Table, WHOLE, json,
    unpack::{Span, Unpacked},
};
use crate::query::{Columns, Event, FieldPath};

/// A table that would need more of either is read event by event. Many columns can name one large field.
const CELLS_MAX: usize = 1 << 18;
const TEXT_BYTES_MAX: usize = 2 << 20;

/// A key is usually in two of a table's columns at most: as the first member of its object, and as a later one.
const SOURCES_MAX: usize = u8::BITS as usize;

/// A value up to this size is copied as this many bytes, which takes no call.
const SHORT_BYTES: usize = 32;

/// [`Rows::text`] begins with these two.
const NULL: Span = Span { start: 0, end: 4 };
const EMPTY: Span = Span { start: 4, end: 6 };
const FIRST_TEXT: &[u8] = br#"null"""#;

/// Stands for a column of the ledger, such as `seq`.
const OF_LEDGER: Span = Span { start: 0, end: 0 };

/// Stands for a value in a string whose JSON has a flaw. Its row has to say so.
const FLAWED: Span = Span { start: 1, end: 1 };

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
    /// Column after column.
    cells: Vec<Span>,
    /// The rows whose cells have to be read from their events.
    needs_event: Vec<bool>,
}

/// Whether the name that `| json` gives a key may begin the name of these keys. Only letters and digits are compared.
fn may_begin<'a>(key: &[u8], keys: impl Iterator<Item = &'a [u8]>) -> bool {
    fn words(text: &[u8]) -> impl Iterator<Item = &[u8]> {
        text.split(|byte| !byte.is_ascii_alphanumeric()).filter(|word| !word.is_empty())
    }
    let mut keys = keys.peekable();
    if let (Some(own), Some(wanted)) = (key.first(), keys.peek().and_then(|key| key.first()))
        && own != wanted
        && own.is_ascii_alphanumeric()
        && wanted.is_ascii_alphanumeric()
    {
        return false;
    }
    let mut wanted = keys.flat_map(words);
    words(key).all(|word| wanted.next() == Some(word))
}

/// The keys of a path that lie within a source's values.
struct Descent<'a> {
    /// Each key, and what finds any member that could be its duplicate or its flat form.
    keys: Vec<(&'a [u8], Finder<'static>)>,
}

impl<'a> Descent<'a> {
    /// None for a path that goes into an array.
    fn new(path: &'a FieldPath, depth: usize) -> Option<Self> {
        let keys = Vec::from_iter(path.keys_from(depth).zip(depth + 1..).map(|(key, reached)| {
            let end: &[u8] = if reached == path.depth() { b"\"" } else { b"" };
            (key, Finder::new(&[&b"\""[..], key, end].concat()).into_owned())
        }));
        (depth + keys.len() == path.depth()).then_some(Self { keys })
    }

    /// Where a flawless value has something at the keys; an empty range if it has nothing. None unless each key leads into an
    /// object in which no other member could matter.
    #[inline]
    fn find(&self, text: &[u8], mut value: Range<usize>, may_escape: bool) -> Option<Range<usize>> {
        for (wanted, finder) in &self.keys {
            (text[value.start] == b'{').then_some(())?;
            let (mut at, mut found) = (value.start, None);
            while text[at] != b'}' {
                let (key, own) = json::member(text, at)?;
                at = json::space::<false>(text, own.end);
                match key.strip_prefix(*wanted) {
                    Some([]) if found.is_none() => {
                        found = Some(own);
                        let rest = &text[at..value.end];
                        if finder.find(rest).is_none() && !(may_escape && rest.contains(&b'\\')) {
                            break;
                        }
                    }
                    Some([] | [b'.', ..]) => return None,
                    _ => {}
                }
            }
            let Some(inner) = found else { return Some(0..0) };
            value = inner;
        }
        Some(value)
    }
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

    /// The rows of `columns`, which [can cut them](Columns::can_cut_rows) for `stream`, and what `check_hash` makes of the
    /// [decoded](Table::decode) block. None unless the table [is sound](Table::is_sound) and passes that check, or if the rows would
    /// take too much memory.
    pub fn cut_rows<B>(
        &self,
        columns: &mut Columns,
        stream: &str,
        check_hash: impl FnOnce(Vec<u8>) -> Option<B>,
    ) -> Option<(B, Rows)> {
        (self.rows() * columns.names().len() <= CELLS_MAX).then_some(())?;
        let unpacked = self.unpack_if_sound()?;
        Some((check_hash(self.join(&unpacked)?)?, self.cut_checked(&unpacked, columns, stream)?))
    }

    fn cut_checked(&self, unpacked: &Unpacked, columns: &mut Columns, stream: &str) -> Option<Rows> {
        let width = columns.names().len();
        let mut rows = Rows {
            text: Vec::with_capacity(32 << 10),
            width,
            cells: Vec::with_capacity(self.rows() * width),
            needs_event: vec![false; self.rows()],
        };
        rows.text.extend_from_slice(FIRST_TEXT);
        let keys = Vec::from_iter(self.columns.iter().map(|it| json::key_in(it.prefix, Kind::Open, false)));
        for column in 0..width {
            let path = columns.path(column).cloned();
            rows.cells.resize((column + 1) * self.rows(), if path.is_some() { NULL } else { OF_LEDGER });
            if let Some(path) = path {
                self.fill(&mut rows, (column, &path), (unpacked, &keys), columns, stream)?;
            }
        }
        rows.text.extend([0; SHORT_BYTES]);
        Some(rows)
    }

    /// Sets the cells of the last column so far. `keys` has the key of each of the table's columns.
    fn fill(
        &self,
        rows: &mut Rows,
        (column, path): (usize, &FieldPath),
        (unpacked, keys): (&Unpacked, &[Option<&str>]),
        columns: &mut Columns,
        stream: &str,
    ) -> Option<()> {
        let roles = self.roles(path, keys)?;
        let findings = Vec::from_iter(self.shapes().map(|shape| find(shape, &roles)));
        let finding_of = |shape: &u16| findings[usize::from(*shape)];
        let (cells, mut has_flaws) = (&mut rows.cells[column * self.rows()..], false);
        for (number, role) in roles.iter().enumerate() {
            let Role::Source(depth, bit) = *role else { continue };
            let source = (&unpacked.text[..], unpacked.values(number));
            let spans = read_values(source, (column, path, depth), columns, stream, &mut rows.text)?;
            has_flaws |= spans.contains(&FLAWED);
            let mut codes = unpacked.codes(number).iter();
            for (cell, shape) in cells.iter_mut().zip(&self.shape_of) {
                if finding_of(shape).sources & bit != 0 {
                    *cell = *spans.get(usize::from(*codes.next()?))?;
                }
            }
        }
        if has_flaws || findings.iter().any(|finding| finding.has_rival || finding.is_unknown) {
            for ((cell, shape), needs_event) in cells.iter().zip(&self.shape_of).zip(&mut rows.needs_event) {
                let Finding { has_rival, is_unknown, .. } = finding_of(shape);
                // A value at a path of one key wins over every rival.
                let rival_matters = has_rival && (path.depth() > 1 || [NULL, EMPTY].contains(cell));
                *needs_event |= is_unknown || rival_matters || *cell == FLAWED;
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
}

/// Appends the cell that each distinct value of a source gives, and says where they lie.
fn read_values(
    (text, values): (&[u8], &[Span]),
    (column, path, depth): (usize, &FieldPath, usize),
    columns: &mut Columns,
    stream: &str,
    out: &mut Vec<u8>,
) -> Option<Vec<Span>> {
    let all = values.first()?.range().start..values.last()?.range().end;
    let is_plain = |text: &[u8]| text.is_ascii() && memchr::memchr(b'\\', text).is_none();
    let (are_plain, is_whole, offset) = (is_plain(&text[all.clone()]), depth == path.depth(), out.len());
    if is_whole {
        out.extend_from_slice(&text[all.clone()]);
    }
    let (descent, mut line) = (Descent::new(path, depth), Vec::new());
    for key in path.keys_from(0).take(depth) {
        [&b"{\""[..], key, b"\":"].into_iter().for_each(|part| line.extend_from_slice(part));
    }
    let (head_bytes, mut spans) = (line.len(), Vec::with_capacity(values.len()));
    for value in values.iter().map(|value| value.range()) {
        let found = match is_whole {
            true => Some(value.clone()),
            false => descent.as_ref().and_then(|descent| descent.find(text, value.clone(), !are_plain)),
        };
        let own_cell = found.map(|found| &text[found]).filter(|json| !matches!(json, [b'{' | b'[', ..]));
        let cell = match own_cell.filter(|json| are_plain || is_plain(json)) {
            Some(json) if is_whole => {
                let start = offset + (value.start - all.start);
                start..start + json.len()
            }
            Some(json) => {
                out.extend_from_slice(json);
                out.len() - json.len()..out.len()
            }
            None => {
                line.truncate(head_bytes);
                line.extend_from_slice(&text[value]);
                line.resize(line.len() + depth, b'}');
                // The cell follows a comma.
                let (start, event) = (out.len() + 1, Event { stream, seq: 0, sender: b"", line: &line });
                if columns.write_cells(column..column + 1, &event, 0, out).ok()? {
                    out.truncate(start - 1);
                    spans.push(FLAWED);
                    continue;
                }
                start..out.len()
            }
        };
        (out.len() <= TEXT_BYTES_MAX).then_some(())?;
        spans.push(match &out[cell.clone()] {
            b"" | b"null" => NULL,
            b"\"\"" => EMPTY,
            _ => Span::of(cell),
        });
    }
    Some(spans)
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
        columns.begin_row(event.seq, arrived, out);
        for column in 0..self.width {
            let cell = self.cells[column * self.needs_event.len() + row as usize];
            if cell == OF_LEDGER {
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
        columns.end_row(event, arrived, false, out);
        Ok(())
    }
}
