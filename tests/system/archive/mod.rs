//! The archive: its stores and the tools that read them (`store`), and running nodes that fill it (`nodes`).

pub mod nodes;
pub mod store;
