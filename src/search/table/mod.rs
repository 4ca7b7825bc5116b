//! A block of events stored by its fields, so that a query reads only those that it asks about. No I/O.
//!
//! ```text
//! {"verb":"get","code":200}      column      values      codes      shapes: [2, 3, 4]
//! {"verb":"put","code":200}      2 {"verb":  "get" "put" 0 1 0
//! {"verb":"get","code":404}      3 ,"code":  200 404     0 0 1
//!                                4 }
//! ```
//!
//! A *column* is the exact text before a value, its *prefix*. It stores its distinct values once, and a code for each event that has
//! it. A *shape* lists the columns of an event in order. Joining their texts gives the event back: nothing is normalized, and values
//! have no types.
//!
//! An OpenTelemetry record lies within three lists of one object each. Those are opened like objects, and so are its body and its
//! attributes, whose keys become prefixes. The resource and the scope repeat, so each stays one value.
//!
//! A block of many kinds of events gets the *wide* form, which has room for more columns and shapes, and compresses their list.
//!
//! `cut` makes columns of events, and `write` stores them. `read` opens a table, `unpack` reads all its columns, and `decode` gives
//! the block back. `check` proves that a table is cut where JSON's members end, which `slim`, `sieve`, `count` and `rows` rely
//! on to answer queries. `docs/internals/segments.md` has the format. Checksums and compression are the store's.

mod check;
mod codes;
mod count;
mod cut;
mod decode;
mod json;
mod lines;
mod read;
mod rows;
mod sieve;
mod slim;
#[cfg(test)]
mod tests;
mod unpack;
mod write;

pub use self::{
    count::{RowTimes, SlimCount},
    read::{Decompress, LaterFrames, Scratch, Table},
    rows::Rows,
    sieve::Sieve,
    slim::Slim,
    write::{encode, is_wide},
};
use crate::query::Part;

/// The largest block that can be a table. This bounds the memory of a reader.
pub const BLOCK_BYTES_MAX: usize = 512 << 10;

/// A block has the length of each event in two bytes.
const LENGTH_BYTES: usize = 2;

/// In the narrow form a column's number is a byte. A code has two.
const NARROW_COLUMNS_MAX: usize = 255;
const NARROW_SHAPES_MAX: usize = 255;
const ROWS_MAX: usize = u16::MAX as usize - 1;

/// The limits of the wide form. A query may hold a code for each row and column, so their product is that of the narrow form.
const WIDE_COLUMNS_MAX: usize = 2_047;
const WIDE_ROWS_MAX: usize = 8_191;

/// The first byte of the wide form. The narrow form begins with its number of rows, which is never zero.
const WIDE: u8 = 0;

/// A shape of the wide form has two digits of this base for each column, each plus one, because a zero ends the shape.
const WIDE_BASE: u16 = 255;

/// The number of a column.
type Number = u16;

/// The first two columns: the shapes, and the events that are no flawless object.
const SHAPES: Number = 0;
const WHOLE: Number = 1;
const FIRST_MEMBER: usize = 2;

/// As a parent, those numbers stand for the event itself. A push has columns of its own, since a query sees it differently.
const PLAIN: Number = 0;
const PUSHED: Number = 1;

/// One frame for each large column and for the head, and those that columns share.
const FRAMES_MAX: usize = NARROW_COLUMNS_MAX + 4;

/// How the server begins an event of OpenTelemetry, up to its first list.
const OTLP_PREFIX: &[u8] = br#"{"resourceLogs":"#;

/// What follows the prefix of a column.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Kind {
    /// One of its values.
    #[default]
    Value = 0,
    /// The columns of an object's members.
    Open = 1,
    /// The same, for an object in a string. The prefix ends with that string's quote.
    OpenString = 2,
    /// Nothing: the prefix ends an object.
    Close = 3,
    /// The columns of the only object in a list of OpenTelemetry. The prefix ends with the list's bracket.
    OpenList = 4,
    /// A column for each pair in such a list, with a prefix like `}},{"key":"a","value":{"intValue":`.
    OpenPairs = 5,
}

impl Kind {
    const ALL: [Self; 6] =
        [Self::Value, Self::Open, Self::OpenString, Self::Close, Self::OpenList, Self::OpenPairs];

    const fn opens(self) -> bool {
        !matches!(self, Self::Value | Self::Close)
    }

    /// The only way in which a part of an OpenTelemetry event is opened.
    const fn opening(part: Part) -> Option<Self> {
        match part {
            Part::Resources | Part::Scopes | Part::Records => Some(Self::OpenList),
            Part::Attributes | Part::BodyPairs => Some(Self::OpenPairs),
            Part::Body | Part::BodyMap => Some(Self::Open),
            Part::BodyText => Some(Self::OpenString),
            _ => None,
        }
    }
}

/// The part of an OpenTelemetry event that a column is, given those of its parent. The JSON in a body's text has no parts.
fn part_within((part, kind): (Option<Part>, Kind), prefix: &[u8]) -> Option<Part> {
    let part = part.filter(|_| kind != Kind::OpenString)?;
    Some(json::key_in(prefix, kind, false).map_or(Part::Other, |key| part.member(key)))
}
