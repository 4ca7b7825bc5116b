//! Which handler answers a request: the tables of HTTP routes and gRPC methods, each with the grant that it needs.

pub mod call;
pub mod carrier;
pub mod dispatch;
mod guarded;
pub mod in_process;
mod lost;
pub mod methods;
pub mod newcomers;
pub mod route;
mod row;
