//! Plans a load, sends it, and reads back what was acknowledged.

pub mod corpus;
pub mod credentials;
pub mod drill;
pub mod event_file;
pub mod fleet;
pub mod http;
pub mod journal;
pub mod ledger;
pub mod lines;
pub mod observe;
pub mod other_data;
pub mod peer;
pub mod phases;
pub mod plan;
pub mod run;
pub mod searches;
pub mod shipper;
pub mod truth;
pub mod workload;
