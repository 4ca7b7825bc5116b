//! How large a page of an answer is, in every protocol.

use types::error::Code;

use crate::api::response::problem::Problem;

const LIMIT_DEFAULT: u64 = 1_000;
const LIMIT_MAX: u64 = 10_000;

/// A page of JSON ends after this many bytes of keys and values.
pub const PAGE_BYTES_MAX: usize = 8 << 20;

/// Where a page ends.
#[derive(Clone, Copy, Debug)]
pub struct PageSize {
    pub limit: usize,
    pub bytes_max: usize,
}

/// The most records of a page, by what the caller has asked for.
pub fn page_limit(asked: Option<u64>) -> Result<usize, Problem> {
    match asked.unwrap_or(LIMIT_DEFAULT) {
        limit @ 1..=LIMIT_MAX => Ok(limit as usize),
        limit => Err(Problem::new(Code::Malformed, format!("limit must be 1 to {LIMIT_MAX}, got {limit}"))),
    }
}
