//! A lock on a file that ends when it is dropped.

use std::fs::File;

/// A locked file. Closing it would not be enough to unlock it: a child process that another thread is starting shares
/// the descriptor until its `exec`, and the lock with it.
pub(super) struct LockedFile(pub(super) File);

impl Drop for LockedFile {
    fn drop(&mut self) {
        // If this fails, the lock ends with the last copy of the descriptor.
        let _ = self.0.unlock();
    }
}
