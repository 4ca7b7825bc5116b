//! Holds the values of a stripe's events until its blocks are encoded.

/// Where a value lies among [`Values`].
#[derive(Clone, Copy, Debug)]
pub(super) struct ValueAt {
    start: u32,
    bytes: u32,
}

impl ValueAt {
    pub(super) const fn bytes(self) -> usize {
        self.bytes as usize
    }
}

#[derive(Debug, Default)]
pub(super) struct Values {
    copies: Vec<u8>,
}

impl Values {
    #[inline]
    pub(super) fn push(&mut self, value: &[u8]) -> ValueAt {
        let (start, bytes) = (self.copies.len() as u32, value.len() as u32);
        self.copies.extend_from_slice(value);
        ValueAt { start, bytes }
    }

    #[inline]
    pub(super) fn get(&self, at: ValueAt) -> &[u8] {
        &self.copies[at.start as usize..][..at.bytes()]
    }

    /// Takes the values out, and makes room for those of the next stripe.
    pub(super) fn take(&mut self) -> Self {
        let copies = Vec::with_capacity(self.copies.len() + self.copies.len() / 8);
        std::mem::replace(self, Self { copies })
    }
}
