//! Stores the columns of a block. The reader does not depend on these choices, so a release may change them.

use super::{
    BLOCK_BYTES_MAX, FIRST_MEMBER, FRAMES_MAX, Kind, Number, SHAPES, WIDE, WIDE_BASE, codes,
    cut::{Column, Cut},
};

/// Up to these sizes, a column's values stay plain, or share a frame with other small columns.
const PLAIN_BYTES_MAX: usize = 96;
const SMALL_BYTES_MAX: usize = 4 << 10;
/// Short values such as ids and times get a frame for their column. Longer ones share one, because they quote each other.
const SHORT_VALUE_BYTES_MAX: usize = 48;

/// Most counts of OpenTelemetry records read the resource. So in their tables, only the columns whose values stand in this many rows on
/// average are always in its frame, and other columns only up to this size.
const REPEATS_MIN: usize = 4;
const BESIDE_RESOURCE_BYTES_MAX: usize = 1 << 10;

/// The frames that columns share.
const PLAIN_FRAME: usize = 0;
const SMALL_FRAME: usize = 1;
const LONG_FRAME: usize = 2;

/// The table of the block that has this `head`, the lengths of the events, and the events. None where a table is not worth it, or
/// `compress` fails. Only a reader of feature level 15 opens a table that `cuts_records` of OpenTelemetry.
pub fn encode<'a>(
    head: &[u8],
    events: impl ExactSizeIterator<Item = &'a [u8]> + Clone,
    cuts_records: bool,
    mut compress: impl FnMut(&[u8]) -> Option<Vec<u8>>,
) -> Option<Vec<u8>> {
    let bytes = head.len() + events.clone().map(|event| super::LENGTH_BYTES + event.len()).sum::<usize>();
    (bytes <= BLOCK_BYTES_MAX).then_some(())?;
    store(head, &Cut::of(events, cuts_records)?, &mut compress)
}

/// Whether a stored table has the wide form.
#[must_use]
pub fn is_wide(stored: &[u8]) -> bool {
    stored.first() == Some(&WIDE)
}

pub(super) fn store(
    head: &[u8],
    cut: &Cut<'_>,
    compress: &mut dyn FnMut(&[u8]) -> Option<Vec<u8>>,
) -> Option<Vec<u8>> {
    let (mut columns, mut numbers) = (Vec::new(), Vec::new());
    for (number, column) in cut.columns.iter().enumerate() {
        numbers.push(columns.len() as Number);
        columns.extend((number < FIRST_MEMBER || !column.codes.is_empty()).then_some(column));
    }
    let renumber = |shape: &Vec<Number>| -> Vec<u8> {
        let numbers = shape.iter().map(|column| numbers[usize::from(*column)]);
        match cut.is_wide {
            true => {
                numbers.flat_map(|it| [it / WIDE_BASE, it % WIDE_BASE]).map(|digit| digit as u8 + 1).collect()
            }
            false => numbers.map(|number| number as u8).collect(),
        }
    };
    let shapes = Vec::from_iter(cut.shapes.iter().map(renumber));
    let shapes = Vec::from_iter(shapes.iter().map(Vec::as_slice));

    let (mut out, mut frames) = (Vec::with_capacity(32 << 10), vec![Vec::new(); LONG_FRAME + 1]);
    let (rows, mut firsts) = (columns[usize::from(SHAPES)].codes.len(), Vec::new());
    let has_records = columns.iter().any(|column| column.kind == Kind::OpenList);
    let small_bytes_max = if has_records { BESIDE_RESOURCE_BYTES_MAX } else { SMALL_BYTES_MAX };
    put(&mut out, rows);
    put(&mut out, columns.len());
    let frame = if head.len() <= PLAIN_BYTES_MAX { PLAIN_FRAME } else { new_frame(&mut frames) };
    frames[frame].extend_from_slice(head);
    [frame, head.len()].into_iter().for_each(|number| put(&mut out, number));
    for (number, Column { parent, kind, prefix, values, codes, .. }) in columns.into_iter().enumerate() {
        match numbers[usize::from(*parent)] {
            parent if cut.is_wide => put(&mut out, parent.into()),
            parent => out.push(parent as u8),
        }
        out.push(*kind as u8);
        put_bytes(&mut out, prefix);
        if *kind != Kind::Value {
            continue;
        }
        let is_shapes = number == usize::from(SHAPES);
        let values = if is_shapes { &shapes } else { values };
        let bytes: usize = values.iter().map(|value| value.len() + 1).sum();
        let frame = match bytes {
            _ if is_shapes || bytes <= PLAIN_BYTES_MAX => PLAIN_FRAME,
            _ if bytes <= small_bytes_max || has_records && values.len() * REPEATS_MIN <= rows => SMALL_FRAME,
            _ if bytes / values.len() > SHORT_VALUE_BYTES_MAX || frames.len() == FRAMES_MAX => LONG_FRAME,
            _ if has_records => frame_of_twin(values[0], &mut firsts, &mut frames),
            _ => new_frame(&mut frames),
        };
        frames[frame].reserve(bytes);
        for value in values {
            frames[frame].extend_from_slice(value);
            frames[frame].push(0);
        }
        let (guess, packed) = codes::pack(codes, values.len());
        [frame, bytes, values.len(), guess as usize].into_iter().for_each(|number| put(&mut out, number));
        put_bytes(&mut out, &packed);
    }
    while frames.pop_if(|last| last.is_empty()).is_some() {}
    put_bytes(&mut out, frames.get(PLAIN_FRAME)?);
    if cut.is_wide {
        let front = Some(std::mem::replace(&mut out, vec![WIDE])).filter(|it| it.len() <= BLOCK_BYTES_MAX)?;
        put(&mut out, front.len());
        put_bytes(&mut out, &compress(&front)?);
    }
    for frame in &frames[PLAIN_FRAME + 1..] {
        match frame.is_empty() {
            true => put_bytes(&mut out, frame),
            false => put_bytes(&mut out, &compress(frame)?),
        }
    }
    Some(out)
}

/// A record often repeats its time or its trace id in its body or an attribute. So a column joins the frame of an earlier one that has
/// the same `first` value. `firsts` has those values, with their frames.
fn frame_of_twin<'a>(
    first: &'a [u8],
    firsts: &mut Vec<(&'a [u8], usize)>,
    frames: &mut Vec<Vec<u8>>,
) -> usize {
    let content = first.split(|byte| b"\\\"".contains(byte)).find(|part| !part.is_empty()).unwrap_or(first);
    let twin = firsts.iter().find(|(own, _)| *own == content).map(|(_, frame)| *frame);
    let frame = twin.unwrap_or_else(|| new_frame(frames));
    firsts.push((content, frame));
    frame
}

fn new_frame(frames: &mut Vec<Vec<u8>>) -> usize {
    frames.push(Vec::new());
    frames.len() - 1
}

/// Appends a number in LEB128.
fn put(out: &mut Vec<u8>, mut number: usize) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put(out, bytes.len());
    out.extend_from_slice(bytes);
}
