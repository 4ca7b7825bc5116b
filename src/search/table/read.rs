//! Opens a table. Any bytes are read or refused, in memory that the block's size bounds. A frame is decompressed at its first use.
//!
//! ```text
//! table   | rows | columns | head: text | column … | [frame 0, plain] | [compressed frame] … |      numbers in LEB128
//! wide    | 0 | bytes | [the same up to frame 0, compressed] | [compressed frame] … |
//! column  | parent | kind | [prefix] | only with values: text | values | guess | [codes] |          [bytes] follow their length
//! text    | frame | bytes |        the texts of a frame lie back to back; a zero ends each value
//! ```

use std::{cell::OnceCell, fmt::Debug, ops::Range};

use super::{
    BLOCK_BYTES_MAX, FIRST_MEMBER, FRAMES_MAX, Kind, LENGTH_BYTES, NARROW_COLUMNS_MAX, Number, OTLP_PREFIX,
    PLAIN, PUSHED, ROWS_MAX, SHAPES, WIDE_BASE, WIDE_COLUMNS_MAX, WIDE_ROWS_MAX,
    codes::{self, Guess},
    is_wide, part_within,
};
use crate::{bits::places_of, query::Part};

/// Decompresses a frame of the given size, and allocates no more than that.
pub type Decompress = fn(&[u8], usize) -> Option<Vec<u8>>;

/// The frames of a table that was opened by its front.
pub trait LaterFrames: Debug {
    /// The stored bytes between the [end](Table::frame_ends) of the frame before and that of this one.
    fn read(&self, number: usize) -> Option<Vec<u8>>;
}

/// Holds the decompressed front of one wide table, which the open table borrows.
#[derive(Debug, Default)]
pub struct Scratch(OnceCell<Option<Vec<u8>>>);

/// A part of a frame.
#[derive(Clone, Debug, Default)]
struct Text {
    frame: usize,
    range: Range<usize>,
}

#[derive(Debug, Default)]
struct Frame<'a> {
    stored: &'a [u8],
    /// Where it ends in the stored table.
    end: usize,
    bytes: usize,
    plain: OnceCell<Option<Vec<u8>>>,
}

#[derive(Debug, Default)]
pub(super) struct Column<'a> {
    pub parent: Number,
    pub kind: Kind,
    pub prefix: &'a [u8],
    /// Whether it lies in a string, and whether in a push.
    pub is_in_string: bool,
    pub is_pushed: bool,
    /// What it is in an OpenTelemetry event whose lists are opened.
    pub part: Option<Part>,
    /// How many events have it, and how many distinct values.
    pub rows: usize,
    pub values: usize,
    text: Text,
    guess: Guess,
    codes: &'a [u8],
}

/// A block of events as a table.
#[derive(Debug)]
pub struct Table<'a> {
    pub(super) columns: Vec<Column<'a>>,
    /// The columns of all shapes back to back, and where each shape ends there.
    shape_columns: Vec<Number>,
    shape_ends: Vec<usize>,
    /// The shape of each row.
    pub(super) shape_of: Vec<u16>,
    pub(super) block_bytes: usize,
    head: Text,
    frames: Vec<Frame<'a>>,
    later: Option<&'a dyn LaterFrames>,
    decompress: Decompress,
}

impl<'a> Table<'a> {
    /// Opens the table of a block of `block_bytes`.
    #[must_use]
    pub fn open(
        stored: &'a [u8],
        block_bytes: usize,
        decompress: Decompress,
        scratch: &'a Scratch,
    ) -> Option<Self> {
        Self::open_with(stored, block_bytes, decompress, scratch, None)
    }

    /// The same, given only the stored bytes up to the [end](Self::frame_ends) of frame 0.
    #[must_use]
    pub fn open_front(
        front: &'a [u8],
        block_bytes: usize,
        decompress: Decompress,
        scratch: &'a Scratch,
        later: &'a dyn LaterFrames,
    ) -> Option<Self> {
        Self::open_with(front, block_bytes, decompress, scratch, Some(later))
    }

    fn open_with(
        mut stored: &'a [u8],
        block_bytes: usize,
        decompress: Decompress,
        scratch: &'a Scratch,
        later: Option<&'a dyn LaterFrames>,
    ) -> Option<Self> {
        let stored_bytes = stored.len();
        let (is_wide, mut frames, mut front) = (is_wide(stored), Vec::with_capacity(16), &[][..]);
        if is_wide {
            stored = &stored[1..];
            let bytes = take(&mut stored).filter(|bytes| *bytes <= BLOCK_BYTES_MAX)?;
            let compressed = take_bytes(&mut stored)?;
            front = scratch
                .0
                .get_or_init(|| decompress(compressed, bytes))
                .as_deref()
                .filter(|it| it.len() == bytes)?;
        }
        let (rest, rows_max, count_max) = match is_wide {
            true => (&mut front, WIDE_ROWS_MAX, WIDE_COLUMNS_MAX),
            false => (&mut stored, ROWS_MAX, NARROW_COLUMNS_MAX),
        };
        let (rows, count, head) = (take(rest)?, take(rest)?, take_text(rest, &mut frames)?);
        let fits = block_bytes <= BLOCK_BYTES_MAX && head.range.len() + LENGTH_BYTES * rows <= block_bytes;
        (fits && (1..=rows_max).contains(&rows) && (FIRST_MEMBER..=count_max).contains(&count))
            .then_some(())?;
        let mut columns = Vec::with_capacity(count);
        for _ in 0..count {
            let parent =
                if is_wide { take(rest)?.try_into().ok()? } else { (*rest.split_off_first()?).into() };
            columns.push(take_column(rest, parent, &columns, &mut frames)?);
        }
        // Each value and each shape stands in some event, and so does a byte for its zero.
        (frames.iter().map(|frame| frame.bytes).sum::<usize>() <= 2 * block_bytes).then_some(())?;
        let (first, others) = frames.split_first_mut()?;
        let plain = take_bytes(rest).filter(|plain| plain.len() == first.bytes)?;
        (first.stored, first.end) = (plain, stored_bytes - stored.len());
        for frame in others.iter_mut().take_while(|_| later.is_none()) {
            frame.stored = take_bytes(&mut stored).filter(|it| frame.bytes > 0 || it.is_empty())?;
            frame.end = stored_bytes - stored.len();
        }
        (front.is_empty() && stored.is_empty()).then_some(())?;
        let (shape_columns, shape_ends, shape_of) = Default::default();
        let mut table = Self {
            columns,
            shape_columns,
            shape_ends,
            shape_of,
            block_bytes,
            head,
            frames,
            later,
            decompress,
        };
        table.read_shapes(rows, plain, is_wide)?;
        Some(table)
    }

    /// Also counts the rows of each column.
    fn read_shapes(&mut self, rows: usize, plain: &[u8], is_wide: bool) -> Option<()> {
        let column = &mut self.columns[usize::from(SHAPES)];
        (column.text.frame == 0 && column.values <= rows).then_some(())?;
        column.rows = rows;
        let text = &plain[column.text.range.clone()];
        let (mut counts, places) = (vec![0; column.values], places(text, column.values)?);
        self.shape_of = self.codes(SHAPES.into())?;
        if let [only] = &mut counts[..] {
            *only = rows;
        } else {
            self.shape_of.iter().for_each(|shape| counts[usize::from(*shape)] += 1);
        }
        let mut last_shape = vec![usize::MAX; self.columns.len()];
        self.shape_columns.reserve(text.len());
        self.shape_ends.reserve(places.len());
        for (shape, (place, count)) in places.into_iter().zip(counts).enumerate() {
            let (start, (pairs, odd)) = (self.shape_columns.len(), text[place.clone()].as_chunks());
            (count > 0 && (!is_wide || odd.is_empty())).then_some(())?;
            let of_digits =
                |digits: &[u8; 2]| digits.iter().fold(0, |sum, it| sum * WIDE_BASE + Number::from(it - 1));
            match is_wide {
                true => self.shape_columns.extend(pairs.iter().map(of_digits)),
                false => self.shape_columns.extend(text[place].iter().copied().map(Number::from)),
            }
            self.shape_ends.push(self.shape_columns.len());
            for number in self.shape_columns[start..].iter().map(|number| usize::from(*number)) {
                self.columns.get_mut(number)?.rows += count;
                (std::mem::replace(&mut last_shape[number], shape) != shape).then_some(())?;
            }
        }
        self.columns.iter().all(|column| column.values <= column.rows).then_some(())
    }

    /// The columns of a shape.
    pub(super) fn shape(&self, shape: usize) -> &[Number] {
        let start = shape.checked_sub(1).map_or(0, |before| self.shape_ends[before]);
        &self.shape_columns[start..self.shape_ends[shape]]
    }

    pub(super) fn shapes(&self) -> impl Iterator<Item = &[Number]> {
        (0..self.shape_ends.len()).map(|shape| self.shape(shape))
    }

    /// The number of its events.
    #[must_use]
    pub const fn rows(&self) -> usize {
        self.shape_of.len()
    }

    /// Whether it has OpenTelemetry events and has opened none of them, as before feature level 15.
    #[must_use]
    pub fn has_uncut_records(&self) -> bool {
        self.columns.iter().any(|column| (column.parent, column.prefix) == (PLAIN, OTLP_PREFIX))
            && self.columns.iter().all(|column| column.part.is_none())
    }

    /// The size of all its events.
    #[must_use]
    pub fn event_bytes(&self) -> usize {
        self.block_bytes - self.head.range.len() - LENGTH_BYTES * self.rows()
    }

    /// Where each frame ends in the stored bytes of a table that was opened whole.
    #[must_use]
    pub fn frame_ends(&self) -> impl ExactSizeIterator<Item = usize> {
        self.frames.iter().map(|frame| frame.end)
    }

    /// How much was decompressed so far.
    #[must_use]
    pub fn decompressed_bytes(&self) -> usize {
        self.frames.iter().filter(|frame| frame.plain.get().is_some()).map(|frame| frame.bytes).sum()
    }

    /// What the block has before the lengths of its events.
    #[must_use]
    pub fn head(&self) -> Option<&[u8]> {
        self.read(&self.head)
    }

    /// The distinct values of a column, each with a zero behind it.
    pub(super) fn text(&self, column: usize) -> Option<&[u8]> {
        self.read(&self.columns[column].text)
    }

    /// That text, and where each value lies in it.
    pub(super) fn values(&self, column: usize) -> Option<(&[u8], Vec<Range<usize>>)> {
        let text = self.text(column)?;
        Some((text, places(text, self.columns[column].values)?))
    }

    /// The codes of the rows that have a column.
    pub(super) fn codes(&self, column: usize) -> Option<Vec<u16>> {
        let Column { codes, guess, rows, values, .. } = self.columns[column];
        codes::unpack(codes, guess, rows, values)
    }

    fn read(&self, Text { frame: number, range }: &Text) -> Option<&[u8]> {
        let Frame { stored, bytes, plain, .. } = &self.frames[*number];
        if *number == 0 || range.is_empty() {
            return stored.get(range.clone()).or(Some(&[]));
        }
        let decompress = |stored: &[u8]| (self.decompress)(stored, *bytes).filter(|it| it.len() == *bytes);
        let plain = plain.get_or_init(|| match self.later {
            Some(later) => decompress(take_bytes(&mut &later.read(*number)?[..])?),
            None => decompress(stored),
        });
        Some(&plain.as_ref()?[range.clone()])
    }
}

/// None unless the text has exactly `count` values.
fn places(text: &[u8], count: usize) -> Option<Vec<Range<usize>>> {
    let (mut places, mut start) = (Vec::with_capacity(count), 0);
    for (number, chunk) in text.chunks(64).enumerate() {
        let mut zeros = zeros_in(chunk);
        while zeros != 0 && places.len() < count {
            let end = number * 64 + zeros.trailing_zeros() as usize;
            places.push(std::mem::replace(&mut start, end + 1)..end);
            zeros &= zeros - 1;
        }
    }
    (places.len() == count && start == text.len()).then_some(places)
}

/// A bit for each zero among at most 64 bytes. Values are short, so a search for each would be slower.
#[inline(always)]
fn zeros_in(chunk: &[u8]) -> u64 {
    match chunk.first_chunk::<64>() {
        Some(chunk) => places_of(0, chunk),
        None => chunk.iter().rev().fold(0, |zeros, byte| zeros << 1 | u64::from(*byte == 0)),
    }
}

fn take_column<'a>(
    rest: &mut &'a [u8],
    parent: Number,
    earlier: &[Column<'a>],
    frames: &mut Vec<Frame<'a>>,
) -> Option<Column<'a>> {
    let (kind, prefix) = (*Kind::ALL.get(usize::from(*rest.split_off_first()?))?, take_bytes(rest)?);
    let mut column = Column { parent, kind, prefix, is_pushed: parent == PUSHED, ..Column::default() };
    if earlier.len() < FIRST_MEMBER {
        (parent == 0 && kind == Kind::Value && prefix.is_empty()).then_some(())?;
    } else if usize::from(parent) >= FIRST_MEMBER {
        let parent = earlier.get(usize::from(parent)).filter(|parent| parent.kind.opens())?;
        column.is_in_string = parent.is_in_string || parent.kind == Kind::OpenString;
        column.is_pushed = parent.is_pushed;
        column.part = part_within((parent.part, parent.kind), prefix);
    } else if (parent, kind) == (PLAIN, Kind::OpenList) && prefix.strip_suffix(b"[") == Some(OTLP_PREFIX) {
        column.part = Some(Part::Resources);
    }
    let is_allowed = match column.part {
        Some(part) => !kind.opens() || Kind::opening(part) == Some(kind),
        None => !matches!(kind, Kind::OpenList | Kind::OpenPairs),
    };
    is_allowed.then_some(())?;
    if kind == Kind::Value {
        (column.text, column.values) = (take_text(rest, frames)?, take(rest)?);
        (column.guess, column.codes) = (*Guess::ALL.get(take(rest)?)?, take_bytes(rest)?);
    }
    Some(column)
}

fn take_text(rest: &mut &[u8], frames: &mut Vec<Frame<'_>>) -> Option<Text> {
    let (frame, bytes) = (take(rest).filter(|frame| *frame < FRAMES_MAX)?, take(rest)?);
    frames.resize_with(frames.len().max(frame + 1), Frame::default);
    let start = frames[frame].bytes;
    frames[frame].bytes += bytes;
    Some(Text { frame, range: start..start + bytes })
}

/// Takes a number of at most three bytes.
fn take(rest: &mut &[u8]) -> Option<usize> {
    let mut number = 0;
    for shift in [0, 7, 14] {
        let byte = *rest.split_off_first()?;
        number |= usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

fn take_bytes<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let bytes = take(rest)?;
    rest.split_off(..bytes)
}
