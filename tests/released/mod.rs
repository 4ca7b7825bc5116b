//! What is promised: the data and settings of every release open whole, and what was written against the last one still works.
//! The `make*` scripts say how the data was written.

mod access;
mod columns;
mod events;
mod grpc;
mod library;
mod names;
mod removals;
mod retention;
mod senders;
mod stored;
mod stubs;
mod surface;
mod tables;
mod times;
mod writers;

/// The commits whose programs wrote the data of these releases.
const V0_1_1: &str = "30fef74";
const V0_1_2: &str = "5490d89";
const V0_1_3: &str = "12fe995";
const V0_1_4: &str = "09cedf05";
const V0_1_5: &str = "5b870250";
const V0_1_6: &str = "d04b71ab";
const V0_2_0: &str = "29e5048f";
