//! Checks that an answer belongs to its request. This catches a proxy or cache that mixes answers up; it verifies no proof.

use base::options::Condition;
use base64::{Engine, engine::general_purpose::STANDARD};
use serde::Deserialize;
use types::{Record, Seq};

use super::{
    ClientError, Item, Page, ScanQuery, Version, WriteOptions, Written,
    error::{BAD_ANSWER, MAYBE_WRITTEN},
};

fn require(holds: bool, otherwise: &str) -> Result<(), ClientError> {
    match holds {
        true => Ok(()),
        false => Err(ClientError::local(
            BAD_ANSWER,
            format!("the response does not match the request: {otherwise}"),
        )),
    }
}

/// Checks the key that a JSON answer names, if it names one.
pub(super) fn named_key(body: &[u8], key: &[u8]) -> Result<(), ClientError> {
    #[derive(Deserialize)]
    struct Named {
        key: Option<String>,
        key_b64: Option<String>,
    }
    let is_same = match serde_json::from_slice(body) {
        Ok(Named { key_b64: Some(named), .. }) => named == STANDARD.encode(key),
        Ok(Named { key: Some(named), .. }) => named == String::from_utf8_lossy(key),
        _ => true,
    };
    require(is_same, "wrong key")
}

pub(super) fn written(written: Written, options: &WriteOptions) -> Result<Written, ClientError> {
    let is_old = matches!(options.condition, Some(Condition::At(seq)) if written.seq.0 <= seq);
    require(!is_old, "the position is not after the replaced version")
        .map_err(|error| error.with_advice(MAYBE_WRITTEN))?;
    Ok(written)
}

pub(super) fn seq(seq: Seq, at: Option<Seq>) -> Result<Seq, ClientError> {
    require(at.is_none_or(|at| seq <= at), "a record is newer than the requested position")?;
    Ok(seq)
}

pub(super) fn item(item: Item, key: &[u8], at: Option<Seq>) -> Result<Item, ClientError> {
    require(item.key == key, "wrong key")?;
    seq(item.seq, at)?;
    Ok(item)
}

pub(super) fn page(page: Page, query: &ScanQuery) -> Result<Page, ClientError> {
    require(page.items.is_sorted_by(|a, b| a.key < b.key), "keys are out of order")?;
    for item in &page.items {
        let key = &item.key[..];
        let is_in_range = key.starts_with(&query.prefix)
            && query.start.as_deref().is_none_or(|start| key >= start)
            && query.end.as_deref().is_none_or(|end| end.is_empty() || key < end);
        require(is_in_range, "a key is outside the range")?;
        seq(item.seq, query.at)?;
    }
    Ok(page)
}

pub(super) fn history(versions: Vec<Version>, before: Option<Seq>) -> Result<Vec<Version>, ClientError> {
    let positions = before.into_iter().chain(versions.iter().map(|version| version.seq));
    require(positions.is_sorted_by(|a, b| a > b), "versions are out of order or too new")?;
    Ok(versions)
}

/// Checks the next record of a watch or a stream, and moves `next` behind the record.
pub(super) fn record(record: Record, prefix: &[u8], next: &mut Option<Seq>) -> Result<Record, ClientError> {
    require(record.key.starts_with(prefix), "a key is outside the prefix")?;
    require(next.is_none_or(|next| record.seq >= next), "a record is repeated or out of order")?;
    *next = Some(Seq(record.seq.0.saturating_add(1)));
    Ok(record)
}
