//! How columns store numbers: LEB128, and codes of a few bits each. A reader gives `None` for bytes that end too soon.

pub(super) fn put(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

#[inline]
pub(super) fn take(bytes: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = *bytes.split_off_first()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

/// Appends bytes behind their size.
pub(super) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

pub(super) fn take_bytes<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = usize::try_from(take(bytes)?).ok()?;
    bytes.split_off(..len)
}

/// Makes a difference small whatever its sign.
pub(super) const fn zigzag(difference: i64) -> u64 {
    ((difference << 1) ^ (difference >> 63)) as u64
}

pub(super) const fn unzigzag(number: u64) -> i64 {
    (number >> 1) as i64 ^ -((number & 1) as i64)
}

/// The bits of a code for a dictionary of this many values: none for one value.
pub(super) const fn code_bits(values: usize) -> u32 {
    values.next_power_of_two().ilog2()
}

/// Appends codes of up to 16 bits each, the lowest bit first.
pub(super) fn put_codes(out: &mut Vec<u8>, codes: &[u16], bits: u32) {
    let (mut waiting, mut count) = (0_u32, 0);
    for code in codes {
        (waiting, count) = (waiting | u32::from(*code) << count, count + bits);
        while count >= 8 {
            out.push(waiting as u8);
            (waiting, count) = (waiting >> 8, count - 8);
        }
    }
    out.extend((count > 0).then_some(waiting as u8));
}
