//! Packs the codes of a column into bits. Codes are numbered in the order of their first use.

use std::hint::select_unpredictable;

use crate::bits::word_at;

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
    let (width, mut codes) = (width(values), vec![0; count]);
    let mask = (1 << width) - 1;
    // One load gives at least 56 bits, which hold several codes.
    let (mut bit, mut expected, per_word) = (0, 0, 56 / (1 + width));
    for codes in codes.chunks_mut(per_word) {
        let mut word = word_at(packed, bit / 8) >> (bit % 8);
        if guess == Guess::None {
            bit += codes.len() * width;
            for code in codes {
                (*code, word) = ((word & mask) as u16, word >> width);
            }
            continue;
        }
        for code in codes {
            let is_hit = word & 1 == 1;
            let bits = select_unpredictable(is_hit, 1, 1 + width);
            *code = select_unpredictable(is_hit, expected, (word >> 1 & mask) as u16);
            (word, bit, expected) = (word >> bits, bit + bits, guess.after(*code, expected));
        }
    }
    let highest = codes.iter().fold(0, |highest, code| highest.max(*code));
    (bit.div_ceil(8) == packed.len() && usize::from(highest) < values).then_some(codes)
}
