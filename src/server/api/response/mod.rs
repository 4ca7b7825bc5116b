//! Writes responses: small JSON, streamed JSON and problem documents.

pub mod document;
pub mod json;
pub mod problem;
