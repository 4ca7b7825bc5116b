//! The archive stage in running nodes: what is sealed comes to be in the archive, whole, in order and once, whatever
//! happens to nodes, leaders and the store; and a node does its work whatever the store does.

mod asked;
mod bucket;
mod circle;
mod cold;
mod cold_deaths;
mod cold_epochs;
mod cold_full;
mod cold_reads;
mod cold_settings;
mod crash;
mod credentials;
mod damaged;
mod deaths;
mod disks;
mod drill;
mod entered;
mod fenced;
mod forked;
mod former;
mod group;
mod hands;
mod incidents;
mod leaving;
mod outgrown;
mod real;
mod retention;
mod retention_faults;
mod retention_full;
mod rot;
mod s3;
mod scrub;
mod silent;
mod storms;
mod tiered;
mod trouble;
