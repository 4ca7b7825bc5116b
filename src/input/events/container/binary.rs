//! Tells binary data from text by a sample. Text may be in any code page or in UTF-16 or 32, and may have colour codes, control
//! characters as separators, holes of NULs, and stray bytes.

const SAMPLE_BYTES: usize = 4096;
/// Text that separates its fields with control characters, as FIX and Hive do, uses fewer different ones.
const CONTROL_KINDS_MIN: u32 = 6;
/// A crash leaves one hole of NULs in a log; records of a fixed size, as in `wtmp`, have many.
const NUL_RUNS_MIN: usize = 4;

/// Whether a byte is a control character other than white space, escape and the separator of JSON sequences.
pub const fn is_control(byte: u8) -> bool {
    matches!(byte, 0..=0x08 | 0x0e..=0x1a | 0x1c | 0x1d | 0x1f)
}

/// None if `start` is too short to tell and more can come.
pub fn is_binary(start: &[u8], is_whole: bool) -> Option<bool> {
    // `copytruncate` leaves NULs before the first line.
    let text = &start[start.iter().take_while(|byte| **byte == 0).count()..];
    let sample = &text[..text.len().min(SAMPLE_BYTES)];
    // The last of those NULs may be half of a character.
    let is_wide_text = |order: fn([u8; 2]) -> u16| is_utf16(sample, order) || is_utf16(&sample[1..], order);
    let is_utf32 = matches!(start, [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..]);
    let is_binary = !is_utf32
        && has_binary_bytes(sample)
        && !is_wide_text(u16::from_le_bytes)
        && !is_wide_text(u16::from_be_bytes);
    let has_event =
        !is_binary && (sample.contains(&b'\n') || sample.starts_with(b"{\"") || sample.starts_with(b"[{"));
    (is_whole || has_event || sample.len() == SAMPLE_BYTES).then_some(is_binary)
}

fn has_binary_bytes(sample: &[u8]) -> bool {
    let clean_lines =
        sample.split(|byte| *byte == b'\n').filter(|line| !line.iter().copied().any(is_control));
    if 2 * clean_lines.map(<[u8]>::len).sum::<usize>() >= sample.len() {
        return false;
    }
    let controls = || sample.iter().filter(|byte| is_control(**byte));
    let kinds = controls().fold(0_u32, |kinds, byte| kinds | 1 << byte).count_ones();
    let nuls = controls().filter(|byte| **byte == 0).count();
    let nul_runs = sample.windows(2).filter(|pair| pair[0] != 0 && pair[1] == 0).count();
    // A tenth of random bytes are control characters.
    (kinds >= CONTROL_KINDS_MIN && 32 * controls().count() > sample.len())
        || (nul_runs >= NUL_RUNS_MIN && 3 * nuls > sample.len())
}

/// Without a mark, UTF-16 shows by the ASCII characters that logs in any language have.
fn is_utf16(sample: &[u8], order: fn([u8; 2]) -> u16) -> bool {
    let pairs = sample.as_chunks::<2>().0;
    let ascii = || pairs.iter().filter_map(|pair| u8::try_from(order(*pair)).ok().filter(u8::is_ascii));
    let has_mark = pairs.first().is_some_and(|pair| order(*pair) == 0xfeff);
    let controls = ascii().filter(|byte| is_control(*byte)).count();
    16 * controls <= pairs.len() && (has_mark || 16 * (ascii().count() - controls) >= pairs.len())
}
