//! Real nodes on simulated disks, clocks and networks. A failure prints its seed, and `SIM_SEED=…` plays it again.

mod attest;
mod availability;
mod catch_up;
mod digests;
mod floor;
mod full_disk;
mod history_checker;
mod key_proofs;
mod leases;
mod overload;
mod procedures;
mod replication;
mod same_answers;
mod single_node;
mod storms;
mod tenants;
