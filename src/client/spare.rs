//! Buffers of earlier answers, which later ones use again. Fresh memory would cost a page fault for each 4 KiB.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use bytes::Bytes;

use super::{Client, failover::Failover};

/// As many as an export has in use at a time.
const BUFFERS_MAX: usize = 5;

/// The allocator reuses smaller buffers by itself.
const BYTES_MIN: usize = 128 << 10;

/// The last large answers, which their readers may still have.
#[derive(Clone, Debug, Default)]
pub(super) struct Spare(Arc<Mutex<VecDeque<Bytes>>>);

impl Spare {
    fn lock(&self) -> MutexGuard<'_, VecDeque<Bytes>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// An empty buffer; that of the newest answer which nobody has any more, if there is one.
    pub(super) fn take(&self) -> Vec<u8> {
        let mut answers = self.lock();
        let answer = answers.iter().rposition(Bytes::is_unique).and_then(|at| answers.remove(at));
        // `Bytes::clear` would free a buffer that its answer has filled.
        let mut buffer = answer.map(Vec::from).unwrap_or_default();
        buffer.clear();
        buffer
    }

    pub(super) fn keep(&self, answer: &Bytes) {
        if answer.len() >= BYTES_MIN {
            let mut answers = self.lock();
            if answers.len() == BUFFERS_MAX {
                answers.pop_front();
            }
            answers.push_back(answer.clone());
        }
    }
}

impl Client {
    /// A client for many large pages. It keeps the memory of its last few answers.
    #[doc(hidden)]
    #[must_use]
    pub fn reusing_buffers(&self) -> Self {
        let mut client = Self { spare: Some(Spare::default()), ..self.clone() };
        if let Some(Failover { servers, .. }) = &mut client.failover {
            *servers = servers.iter().map(Self::reusing_buffers).collect();
        }
        client
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_comes_back_empty_once_its_reader_has_dropped_it() {
        let (spare, answer) = (Spare::default(), Bytes::from(vec![7; BYTES_MIN]));
        spare.keep(&answer);
        let part = answer.slice(1..2);
        drop(answer);
        assert_eq!(spare.take().capacity(), 0);
        drop(part);
        let buffer = spare.take();
        assert!(buffer.is_empty() && buffer.capacity() >= BYTES_MIN);
    }
}
