//! Search without I/O: LogQL ([`query`]), the filters that let a search skip blocks ([`piece_filter`]), and blocks that are stored
//! by their fields ([`table`]).
//!
//! `store` keeps the files, and `engine` plans and runs searches.

mod bits;
pub mod piece_filter;
pub mod query;
pub mod table;
