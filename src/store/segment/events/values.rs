//! Holds the values of a stripe's events until its blocks are encoded.

use bytes::Bytes;

/// Where a value lies among [`Values`].
#[derive(Clone, Copy, Debug)]
pub(super) struct ValueAt {
    /// The number of its shared buffer, or [`COPIED`].
    buffer: u32,
    start: u32,
    bytes: u32,
}

impl ValueAt {
    pub(super) const fn bytes(self) -> usize {
        self.bytes as usize
    }
}

const COPIED: u32 = u32::MAX;

#[derive(Debug, Default)]
pub(super) struct Values {
    shared: Vec<Bytes>,
    copies: Vec<u8>,
}

impl Values {
    /// The next values need no copy if they lie in this buffer.
    pub(super) fn share(&mut self, buffer: Bytes) {
        self.shared.push(buffer);
    }

    #[inline]
    pub(super) fn push(&mut self, value: &[u8]) -> ValueAt {
        let bytes = value.len() as u32;
        if let Some(last) = self.shared.last()
            && let Some(start) = value.as_ptr().addr().checked_sub(last.as_ptr().addr())
            && start + value.len() <= last.len()
        {
            return ValueAt { buffer: self.shared.len() as u32 - 1, start: start as u32, bytes };
        }
        let start = self.copies.len() as u32;
        self.copies.extend_from_slice(value);
        ValueAt { buffer: COPIED, start, bytes }
    }

    #[inline]
    pub(super) fn get(&self, at: ValueAt) -> &[u8] {
        let buffer = self.shared.get(at.buffer as usize).map_or(&self.copies[..], |shared| shared);
        &buffer[at.start as usize..][..at.bytes()]
    }

    /// Takes the values out, and makes room for those of the next stripe.
    pub(super) fn take(&mut self) -> Self {
        let copies = Vec::with_capacity(self.copies.len() + self.copies.len() / 8);
        let shared = self.shared.last().cloned().into_iter().collect();
        std::mem::replace(self, Self { shared, copies })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_values_outside_the_shared_buffer_are_copied() {
        let (text, mut values) = (Bytes::from_static(b"0123456789"), Values::default());
        values.share(text.slice(2..8));
        values.take();
        let places = [2..8, 1..3, 7..9, 8..8].map(|range| (values.push(&text[range.clone()]), range));
        assert!(places.into_iter().all(|(at, range)| *values.get(at) == text[range]));
        assert_eq!(values.copies, b"1278");
    }
}
