//! The archive stage in running nodes: what is sealed comes to be in the archive, whole, in order and once, whatever
//! happens to nodes, leaders and the store; and a node does its work whatever the store does.

mod asked;
mod bucket;
mod circle;
#[cfg(feature = "s3")]
mod cold;
mod cold_deaths;
mod cold_epochs;
mod cold_full;
mod cold_reads;
mod cold_settings;
mod crash;
#[cfg(feature = "s3")]
mod credentials;
mod damaged;
#[cfg(feature = "s3")]
mod deaths;
mod disks;
#[cfg(feature = "s3")]
mod drill;
mod entered;
mod forked;
mod group;
#[cfg(feature = "s3")]
mod hands;
mod incidents;
mod leaving;
mod outgrown;
mod real;
mod retention;
mod rot;
#[cfg(feature = "s3")]
mod s3;
#[cfg(feature = "s3")]
mod scrub;
mod silent;
#[cfg(feature = "s3")]
mod storms;
mod tiered;
mod trouble;
