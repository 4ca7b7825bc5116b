//! The built programs as their users run them: single nodes, clusters, clients and verifiers.
//! `./dev.sh system --test processes` builds the programs, and runs these tests.

mod access;
mod cluster;
mod grpc;
mod node;
#[expect(dead_code, reason = "the archive's tests use the rest")]
mod s3_server;
mod search;
mod tls;
mod verify;
