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
    // Random bytes may begin like UTF-16, but lack its many NULs.
    let is_marked = matches!(sample, [0xff, 0xfe, ..] | [0xfe, 0xff, ..]);
    let has_nuls = || 32 * memchr::memchr_iter(0, sample).count() >= sample.len();
    let is_binary =
        has_binary_bytes(sample) && !(is_marked || has_nuls() && base::wire::text::is_wide(start));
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
