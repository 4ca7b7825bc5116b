//! Packs the codes of a column into bits. Codes are numbered in the order of their first use.

use std::hint::select_unpredictable;

use crate::bits::{plain_codes, word_at};

/// The most hits that are read at once. With the miss behind them, they fit into the 56 bits of one load.
const RUN_MAX: usize = 32;

/// With fewer codes for each miss, the runs of hits are too short for a loop over them to pay.
const CODES_FOR_A_MISS_MIN: usize = 3;

/// With a guess, one bit says whether a code is the expected one, and only other codes follow their bit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Guess {
    #[default]
    None = 0,
    /// The code before.
    Same = 1,
    /// The first code that was not used yet.
    New = 2,
}

impl Guess {
    pub const ALL: [Self; 3] = [Self::None, Self::Same, Self::New];

    #[inline(always)]
    const fn after(self, code: u16, expected: u16) -> u16 {
        if matches!(self, Self::Same) { code } else { expected.wrapping_add((code == expected) as u16) }
    }
}

const fn width(values: usize) -> usize {
    values.next_power_of_two().ilog2() as usize
}

/// A column with one value, or with a new one each time, needs no bits.
pub fn pack(codes: &[u16], values: usize) -> (Guess, Vec<u8>) {
    if values <= 1 || values == codes.len() {
        return (Guess::None, Vec::new());
    }
    let (width, repeats) = (width(values), codes.windows(2).filter(|pair| pair[0] == pair[1]).count());
    let guess = match repeats.max(values) * width > codes.len() {
        false => Guess::None,
        true if repeats > values => Guess::Same,
        true => Guess::New,
    };
    let flag_bits = usize::from(guess != Guess::None);
    let (mut out, mut at, mut word, mut bits, mut expected) = (vec![0; codes.len() * 3 + 8], 0, 0_u64, 0, 0);
    for &code in codes {
        let is_hit = (guess != Guess::None) & (code == expected);
        word |= select_unpredictable(is_hit, 1, u64::from(code) << flag_bits) << bits;
        bits += select_unpredictable(is_hit, 1, width + flag_bits);
        out[at..at + 8].copy_from_slice(&word.to_le_bytes());
        (at, word, bits) = (at + bits / 8, word >> (bits & !7), bits & 7);
        expected = guess.after(code, expected);
    }
    out.truncate(at + usize::from(bits > 0));
    (guess, out)
}

/// None unless the bytes are exactly `count` codes below `values`, which is at most `count`.
pub fn unpack(packed: &[u8], guess: Guess, count: usize, values: usize) -> Option<Vec<u16>> {
    if values <= 1 || values == count {
        let codes = (0..count as u16).map(|code| if values == 1 { 0 } else { code });
        return (packed.is_empty() && (values > 0 || count == 0)).then(|| codes.collect());
    }
    let width = width(values);
    let (codes, bits) = match guess {
        Guess::None => (plain_codes(packed, width, count), count * width),
        _ => unpack_guessed(packed, (guess, width), count),
    };
    let highest = codes.iter().fold(0, |highest, code| highest.max(*code));
    (bits.div_ceil(8) == packed.len() && usize::from(highest) < values).then_some(codes)
}

/// Gives the codes, and their bits.
fn unpack_guessed(packed: &[u8], (guess, width): (Guess, usize), count: usize) -> (Vec<u16>, usize) {
    let mut codes = vec![0; count + RUN_MAX];
    // Each code has one bit, and only a miss has more.
    let has_runs = (8 * packed.len()).saturating_sub(count) / width * CODES_FOR_A_MISS_MIN <= count;
    // The compiler makes a loop of its own for each constant.
    let bits = match guess {
        Guess::Same if has_runs => unpack_runs(packed, (Guess::Same, width), &mut codes, count),
        Guess::New if has_runs => unpack_runs(packed, (Guess::New, width), &mut codes, count),
        _ => unpack_each(packed, (guess, width), &mut codes[..count]),
    };
    codes.truncate(count);
    (codes, bits)
}

/// Reads a run of hits and the miss behind it at a time, and gives the bits. `codes` has room for [`RUN_MAX`] more than `count`.
#[inline(always)]
fn unpack_runs(packed: &[u8], (guess, width): (Guess, usize), codes: &mut [u16], count: usize) -> usize {
    let (step, mut bit, mut at, mut expected) = (u16::from(guess == Guess::New), 0, 0, 0_u16);
    while at < count {
        let word = word_at(packed, bit / 8) >> (bit % 8);
        for (place, code) in codes[at..at + RUN_MAX].iter_mut().enumerate() {
            *code = expected.wrapping_add(step * place as u16);
        }
        let hits_max = RUN_MAX.min(count - at);
        let hits = (!word | 1 << hits_max).trailing_zeros() as usize;
        (bit, at, expected) = (bit + hits, at + hits, expected.wrapping_add(step * hits as u16));
        if hits < hits_max {
            codes[at] = (word >> (hits + 1) & ((1 << width) - 1)) as u16;
            (bit, expected) = (bit + 1 + width, guess.after(codes[at], expected));
            at += 1;
        }
    }
    bit
}

/// Reads codes with a guess one by one, and gives their bits.
fn unpack_each(packed: &[u8], (guess, width): (Guess, usize), codes: &mut [u16]) -> usize {
    let (mask, mut bit, mut expected) = ((1 << width) - 1, 0, 0);
    // One load gives at least 56 bits, which hold several codes.
    for codes in codes.chunks_mut(56 / (1 + width)) {
        let mut word = word_at(packed, bit / 8) >> (bit % 8);
        for code in codes {
            let is_hit = word & 1 == 1;
            let bits = select_unpredictable(is_hit, 1, 1 + width);
            *code = select_unpredictable(is_hit, expected, (word >> 1 & mask) as u16);
            (word, bit, expected) = (word >> bits, bit + bits, guess.after(*code, expected));
        }
    }
    bit
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    proptest! {
        /// Damaged bytes too, so that the share of misses cannot decide what a table holds.
        #[test]
        fn runs_are_read_as_their_codes_are(
            packed in vec(prop_oneof![3 => Just(0xff_u8), 1 => any::<u8>()], 0..80),
            (is_new, width, count) in (any::<bool>(), 1..=16_usize, 1..500_usize),
        ) {
            let form = (if is_new { Guess::New } else { Guess::Same }, width);
            let (mut by_runs, mut each) = (vec![0; count + RUN_MAX], vec![0; count]);
            prop_assert_eq!(unpack_runs(&packed, form, &mut by_runs, count), unpack_each(&packed, form, &mut each));
            prop_assert_eq!(&by_runs[..count], &each[..]);
        }
    }
}
