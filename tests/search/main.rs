//! Searches, with the real programs.

mod command_line;
mod filters;
mod manual;
mod records;
