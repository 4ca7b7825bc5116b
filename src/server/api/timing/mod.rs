//! Detects slow clients and logs slow requests.

pub mod pace;
pub mod slow;
pub mod watchdog;
