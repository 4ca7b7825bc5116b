//! Series as Loki's matrix or vector.

use std::io::Write;

use engine::read::search::Caller;
use search::query::Series;
use types::error::Result;

use super::{
    answer::{Part, Room, encode, write_comma, write_labels},
    time::format_seconds,
};

/// About what a sample or a label takes as JSON.
const ITEM_BYTES: usize = 32;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    Matrix,
    /// One sample in each series.
    Vector,
}

impl Shape {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Matrix => "matrix",
            Self::Vector => "vector",
        }
    }
}

/// The items of `result`.
///
/// # Errors
/// As [`Room::take`].
pub async fn encode_series(
    caller: &Caller,
    mut all: Vec<Series>,
    shape: Shape,
    mut room: Room,
) -> Result<(Vec<Part>, Room)> {
    all.retain(|series| !series.samples.is_empty());
    let items: usize = all.iter().map(|series| series.labels.len() + series.samples.len()).sum();
    encode(caller, items * ITEM_BYTES, move || {
        let (mut parts, mut out) = (Vec::new(), Vec::new());
        for (index, series) in all.into_iter().enumerate() {
            out.clear();
            write_comma(&mut out, index);
            write_series(&mut out, &series, shape);
            room.take(out.len())?;
            parts.push(out[..].into());
        }
        Ok((parts, room))
    })
    .await
}

fn write_series(out: &mut Vec<u8>, series: &Series, shape: Shape) {
    let (open, close) = match shape {
        Shape::Matrix => (r#","values":["#, "]}"),
        Shape::Vector => (r#","value":"#, "}"),
    };
    out.extend_from_slice(br#"{"metric":"#);
    write_labels(out, &series.labels);
    out.extend_from_slice(open.as_bytes());
    for (index, (time_ns, value)) in series.samples.iter().enumerate() {
        write_comma(out, index);
        let value: &dyn std::fmt::Display = match *value {
            f64::INFINITY => &"+Inf",
            f64::NEG_INFINITY => &"-Inf",
            _ => value,
        };
        // Writing into memory cannot fail.
        let _ = write!(out, r#"[{},"{value}"]"#, format_seconds(*time_ns));
    }
    out.extend_from_slice(close.as_bytes());
}
