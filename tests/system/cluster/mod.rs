//! Real processes on this machine as one cluster: they find each other, lose members and get them back, and clients
//! notice no more than they have to.

#![expect(clippy::print_stdout, reason = "how long it took is for whoever looks")]

mod addresses;
mod alone;
mod behind;
mod called_twice;
pub mod clocks;
mod command_line;
mod compression;
mod cosigned;
mod credentials;
mod discovery;
mod draining;
mod failover;
mod faults;
mod forming;
mod health;
mod importing;
mod leaving;
mod lost;
mod membership;
mod monitoring;
mod moving;
mod rejoining;
mod rolling;
mod rotten;
mod sealing;
mod segment_size;
mod spooling;
mod strangers;
mod taken_back;
mod told;
mod too_old;
mod traces;
mod transport;
mod witnesses;
