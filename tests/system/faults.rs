//! Storage, the archive and whole clusters under crashes, damage and simulated faults.
//! `./dev.sh system --test faults` builds the programs, and runs these tests.

mod archive;
mod s3_server;
mod simulation;
mod storage;

#[test]
#[ignore = "no test, but the program around a member that the scenes of tiering start"]
fn member_host() {
    support::member::host();
}
