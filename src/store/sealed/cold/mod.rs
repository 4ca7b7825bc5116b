//! Segments whose records are only in the archive.
//!
//! ```text
//! evict: a stub replaces the file     a read misses the cache (memory, then a ring on disk) ─► fetch ─► the read again
//!                                                                    the archive is away: breaker ─┘ refuses at once
//! ```

pub mod access_records;
mod breaker;
pub mod cache;
mod evict;
pub mod fetch;
pub mod pins;
mod ring;
