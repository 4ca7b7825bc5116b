//! One node as its users run it: as a process, embedded in a program, and in the examples.

mod adopt;
mod cursors;
mod embedded;
mod examples;
mod help;
mod inodes;
mod kill;
mod lost_history;
mod process;
mod watchers;
