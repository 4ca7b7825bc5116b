//! OpenTelemetry traces of sampled requests.
//!
//! ```text
//! api ─► Tracer: sampled requests and their steps ──────────────┐
//!                                                               ├─► server/traces.rs ─► otlp ─► collector
//! log, apply, prove ─► Timeline of each member ─► asked by seq ─┘
//! ```
//!
//! No trace context travels with a write: an entry holds many requests, and its bytes are stored for ever. Each member notes
//! when it worked on which positions, and the node that answered a sampled write asks the members afterwards.

mod context;
pub mod otlp;
mod timeline;
mod tracer;

pub use self::{
    context::Context,
    timeline::{Interval, Timeline, Timer, Timings},
    tracer::{Answered, QUEUED_MAX, Trace, Tracer},
};
