//! What a count needs to know of an event, as a row of short cells. `piece_filter` stores them as columns.
//!
//! ```text
//!  event ── CellReader ─► cells ── Judge ─► the event's series, or no match, or "read it"
//! ```
//!
//! A cell holds what the matcher makes of the event in the view `line`, or says that this is unknown. So a change in what a parser
//! gives is a change of the filters' format.

mod gaps;
mod judge;
mod reader;
mod records;
mod rows;
#[cfg(test)]
pub(super) mod tests;

pub(crate) use self::{
    judge::{Binding, Judge, Verdict},
    reader::CellReader,
    rows::Rows,
};
use super::{
    fields::{DETECTED_LEVEL, LEVEL, Path},
    log::is_reserved,
};

/// The cell with the names of the fields that an event has before any parser: its kind, its labels, `|`, and the other fields. A comma
/// follows each name.
const NAMES: usize = 0;
/// The cell with an event's `LabelSet`, behind [`PUSHED`] or [`OTHER`]; empty without one.
pub(crate) const LABELS: usize = 1;
/// The cell with the `__error__` that a JSON parser sets.
const ERROR_CELL: usize = 2;
/// The cell of the first [`Column`].
const FIRST_COLUMN: usize = 3;

/// The kinds of events: one that is the same in both views, a push whose fields no parser can replace, and any other.
const PLAIN: u8 = b'-';
const PUSHED: u8 = b'P';
const OTHER: u8 = b'O';

// Values are UTF-8, which has none of these bytes.
/// Stands between the parts of a column's cell.
const SEPARATOR: u8 = 0xff;
/// A cell or a part for which the event has to be read.
const UNKNOWN: u8 = 0xfe;
/// A part that equals the one before it.
const SAME: u8 = 0xfd;

/// Begins the names under which the values of paths are extracted.
const PATH_NAME: &str = "__column_";

/// A larger buffer is not kept between events.
const KEPT_BUFFER_BYTES: usize = 16 << 10;

/// Grafana groups each histogram by these, so every stream with columns has them.
const USUAL_COLUMNS: [&str; 2] = [LEVEL, DETECTED_LEVEL];

/// A field that has a cell.
#[derive(Clone, Debug)]
struct Column {
    path: Path,
    /// What `| json` calls it.
    name: Option<String>,
}

/// The columns of a stream whose settings have these paths. A path with `[*]` has none.
fn columns_of(paths: &[String]) -> Vec<Column> {
    let mut columns = Vec::<Column>::new();
    let all = USUAL_COLUMNS.into_iter().chain(paths.iter().map(String::as_str));
    for path in all.filter_map(Path::parse).filter(Path::is_single) {
        // A walk has 64 targets, and the time is one. Valid settings have fewer columns.
        if columns.len() < 63 && columns.iter().all(|column| column.path != path) {
            columns.push(Column { name: path.name().filter(|name| !is_reserved(name.as_bytes())), path });
        }
    }
    columns
}

/// The parts of a column's cell; none where unknown.
#[derive(Clone, Copy, Debug, Default)]
struct Parts<'a> {
    /// The value of its name before any parser.
    bare: Option<&'a [u8]>,
    /// The value of its name after `| json`.
    by_name: Option<&'a [u8]>,
    /// The value at its path.
    by_path: Option<&'a [u8]>,
}

impl<'a> Parts<'a> {
    fn of(cell: &'a [u8]) -> Self {
        let (mut parts, mut last) = (cell.split(|byte| *byte == SEPARATOR), None);
        let [bare, by_name, by_path] = [(); 3].map(|()| {
            last = parts.next().and_then(|part| if part == [SAME] { last } else { known(part) });
            last
        });
        Self { bare, by_name, by_path }
    }
}

fn known(cell: &[u8]) -> Option<&[u8]> {
    (cell != [UNKNOWN]).then_some(cell)
}

/// The texts that a cell holds.
#[cfg(test)]
pub(crate) fn values_of(cell: &[u8]) -> impl Iterator<Item = &[u8]> {
    cell.split(|byte| [SEPARATOR, UNKNOWN, SAME].contains(byte)).filter(|value| !value.is_empty())
}
