//! Loki's push, within the room that the request has waited for. Loki's queries are in `api/loki/`.

use base::runtime::without_blocking_others;
use hyper::{HeaderMap, header::CONTENT_ENCODING};
use input::events::loki::{Encoding, decompress, decompressed_len, times_of};
use types::error::{Code, Error, Result};

use super::protocol::Protocol;
use crate::api::ops::append::Append;

/// Whether `Content-Encoding` only names the compression that Loki's protobuf always has.
pub fn names_snappy(protocol: Protocol, headers: &HeaderMap) -> bool {
    let mut names = headers.get_all(CONTENT_ENCODING).iter();
    protocol == Protocol::Loki(Encoding::Protobuf)
        && names.next().is_some_and(|name| name.as_bytes().eq_ignore_ascii_case(b"snappy"))
        && names.next().is_none()
}

/// Gives all entries of a body to `append`.
pub async fn push(
    encoding: Encoding,
    headers: &HeaderMap,
    mut body: Vec<u8>,
    append: &mut Append<'_>,
) -> Result<()> {
    if body.is_empty() {
        return Ok(());
    }
    if encoding == Encoding::Protobuf {
        let (len, bytes_max) = (decompressed_len(&body)?, append.body_bytes_max());
        if len > bytes_max {
            let why = format!("the body decompresses to more than {bytes_max} bytes: send smaller batches");
            return Err(Error::new(Code::TooLarge, why));
        }
        append.cover(body.len() + len).await?;
        body = without_blocking_others(len, || decompress(&body))?;
    }
    // Measuring builds one event at a time, so the largest one is covered first.
    let held = body.len() + without_blocking_others(body.len(), || encoding.event_bytes_max(&body))?;
    append.cover(held).await?;
    let tenant =
        headers.get("x-scope-orgid").map(|tenant| tenant.as_bytes()).filter(|tenant| !tenant.is_empty());
    append.identity.read_times_by(times_of);
    append.push_measured(held, |emit| encoding.split_for(tenant, &body, emit)).await
}
