//! Finds the words of a line that have to be decoded before they are cut into pieces a second time.

use memchr::memchr;

use super::pieces::fold;

/// Takes the next words that touch an escape off the front of a line. Decoding changes no other word.
pub(super) fn take_escaped_words<'a>(line: &mut &'a [u8]) -> Option<&'a [u8]> {
    memchr(b'\\', line).map(|escape| take_words_around(line, escape))
}

/// As [`take_escaped_words`], but passes over `\"`, `\\` and `\/`, which separate words both raw and decoded.
pub(super) fn take_changed_words<'a>(line: &mut &'a [u8]) -> Option<&'a [u8]> {
    let mut at = memchr(b'\\', line)?;
    loop {
        at += backslash_before_letter(&line[at..])?;
        if line[..at].iter().rev().take_while(|byte| **byte == b'\\').count().is_multiple_of(2) {
            return Some(take_words_around(line, at));
        }
        at += 1;
    }
}

fn backslash_before_letter(text: &[u8]) -> Option<usize> {
    const STEP: usize = 32;
    // No branches, so that the compiler can vectorize the steps: JSON in a string has a backslash in every six bytes.
    let is_match = |first: u8, second: u8| (first == b'\\') & (second > b'a');
    let mut at = 0;
    while let Some(chunk) = text[at..].first_chunk::<{ STEP + 1 }>()
        && !(0..STEP).fold(false, |found, n| found | is_match(chunk[n], chunk[n + 1]))
    {
        at += STEP;
    }
    text[at..].windows(2).position(|pair| is_match(pair[0], pair[1])).map(|found| at + found)
}

fn take_words_around<'a>(line: &mut &'a [u8], escape: usize) -> &'a [u8] {
    let start = line[..escape].iter().rposition(|byte| fold(*byte) == 0).map_or(0, |gap| gap + 1);
    let mut end = escape;
    while let Some(&byte) = line.get(end).filter(|byte| **byte == b'\\' || fold(**byte) != 0) {
        end += if byte == b'\\' { 2 } else { 1 };
    }
    let (taken, rest) = line.split_at(end.min(line.len()));
    *line = rest;
    &taken[start..]
}
