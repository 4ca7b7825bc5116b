//! Search without I/O: LogQL ([`query`]), and the filters that let a search skip blocks ([`piece_filter`]).
//!
//! `store` keeps the filters' files, and `engine` plans and runs searches.

pub mod piece_filter;
pub mod query;
