//! Reads requests: query strings, headers and bodies.

pub mod admin_body;
pub mod body;
pub mod headers;
pub mod query;
