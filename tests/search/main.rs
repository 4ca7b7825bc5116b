//! Searches, with the real programs.

mod filters;
mod records;
