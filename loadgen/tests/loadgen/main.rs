//! The load generator as a program, against stubs and real nodes.

mod against_a_cluster;
mod against_a_node;
mod against_a_stub;
mod check;
mod embedded;
mod engine;
mod live_ledger;
mod operator;
mod peers;
mod reports;
mod sick_server;
mod spawn;
mod stub;
mod tool;
