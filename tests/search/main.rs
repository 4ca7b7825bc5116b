//! Searches, with the real programs.

mod command_line;
mod filters;
mod loki;
mod manual;
mod records;
mod tail;
