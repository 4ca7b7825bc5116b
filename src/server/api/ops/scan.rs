//! Keys in order, a page at a time, all pages as of one position.
//!
//! ```text
//! cursor = base64url( version u8 = 1 | position u64 | checksum[8] | last key )           big-endian
//! ```
//!
//! The position makes later pages see what the first one saw. The checksum covers the bounds of the scan
//! too, so that a cursor that was cut, edited or put into another scan is an error and not a wrong page.

use std::{sync::Arc, time::Duration};

use base::access::Scope;
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use bytes::Bytes;
use engine::read::{Consistency, Page, Scan};
use store::state::batch::check_key;
use tokio::time::Instant;
use types::{
    Seq,
    error::{Code, Error, Result},
};

use super::{
    keys::check_position,
    reserve::{SHORT_PAGE_RECORDS, reserved_page},
};
use crate::api::{app::App, response::problem::Problem};

/// After this time a long page asks the archive for no more, and ends early.
const FILL_TIME_MAX: Duration = Duration::from_secs(5);

const CURSOR_VERSION: u8 = 1;

const CURSOR_HEAD_BYTES: usize = 17;

/// The page that `cursor` names; the first one for an empty cursor.
pub(crate) async fn read_page(
    app: &Arc<App>,
    scope: Scope,
    mut scan: Scan,
    cursor: &[u8],
    at: Option<Seq>,
    consistency: Consistency,
) -> Result<Page, Problem> {
    if !cursor.is_empty() {
        let (position, after) = read_cursor(cursor, &scan)?;
        scan.position = Some(position);
        scan.after = Some(after);
    }
    app.backend.barrier(consistency).await?;
    if let Some(at) = at {
        check_position(app, at)?;
        if scan.position.replace(at.plus(1)).is_some_and(|position| position != at.plus(1)) {
            return Err(Problem::new(
                Code::Malformed,
                "invalid cursor: it belongs to a scan at a different position",
            ));
        }
    }
    if scan.position.is_some_and(|position| position > app.backend.next_seq()) {
        return Err(Problem::new(
            Code::Malformed,
            "the cursor's position is not written yet on this node: retry, or use another member",
        ));
    }
    Ok(fill_page(app, &scope, scan).await?)
}

/// A page, read in parts where its records are in the archive: no part needs the blocks of the ones before.
pub(super) async fn fill_page(app: &Arc<App>, scope: &Scope, mut scan: Scan) -> Result<Page> {
    let began = Instant::now();
    let mut page = read_part(app, scope, &scan).await?;
    let (limit, bytes_max) = (scan.limit, scan.bytes_max);
    while page.ends_before_cold && (limit <= SHORT_PAGE_RECORDS || began.elapsed() < FILL_TIME_MAX) {
        let bytes: usize = page.records.iter().map(|record| record.key.len() + record.value.len()).sum();
        (scan.after, scan.position) = (page.next.clone(), Some(page.position));
        (scan.limit, scan.bytes_max) = (limit - page.records.len(), bytes_max - bytes);
        let mut part = match read_part(app, scope, &scan).await {
            // Sending what there is frees memory.
            Err(error) if error.code() == Code::Overloaded => break,
            part => part?,
        };
        page.records.append(&mut part.records);
        page = Page { records: page.records, ..part };
    }
    Ok(page)
}

async fn read_part(app: &Arc<App>, scope: &Scope, scan: &Scan) -> Result<Page> {
    let (reading, holder, scope, scan) = (Arc::clone(app), scope.holder(), scope.clone(), scan.clone());
    // A first scan sorts keys for long.
    reserved_page(
        app,
        holder,
        scan.limit,
        |page: &mut Page| &mut page.records,
        move |meter| reading.backend.scan(&scope, &scan, meter),
    )
    .await
}

fn checksum(position: Seq, key: &[u8], scan: &Scan) -> [u8; 8] {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&position.0.to_be_bytes());
    for part in [Some(&scan.prefix), scan.start.as_ref(), scan.end.as_ref()] {
        // Lengths keep `a` + `bc` apart from `ab` + `c`; an absent bound differs from every present one.
        hasher.update(&part.map_or(u64::MAX, |part| part.len() as u64).to_be_bytes());
        hasher.update(part.map_or(&[], |part| part));
    }
    hasher.update(key);
    let mut out = [0; 8];
    out.copy_from_slice(&hasher.finalize().as_bytes()[..8]);
    out
}

pub(crate) fn write_cursor(position: Seq, key: &[u8], scan: &Scan) -> String {
    let mut bytes = Vec::with_capacity(CURSOR_HEAD_BYTES + key.len());
    bytes.push(CURSOR_VERSION);
    bytes.extend_from_slice(&position.0.to_be_bytes());
    bytes.extend_from_slice(&checksum(position, key, scan));
    bytes.extend_from_slice(key);
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

fn read_cursor(text: &[u8], scan: &Scan) -> Result<(Seq, Bytes)> {
    let bad = || Error::new(Code::Malformed, "invalid pagination cursor for this scan");
    let bytes = BASE64_URL_SAFE_NO_PAD.decode(text).map_err(|_| bad())?;
    let (head, key) = bytes.split_first_chunk::<CURSOR_HEAD_BYTES>().ok_or_else(bad)?;
    let [version, rest @ ..] = head;
    let (position, sum) = rest.split_first_chunk::<8>().ok_or_else(bad)?;
    let position = Seq(u64::from_be_bytes(*position));
    if *version != CURSOR_VERSION || check_key(key).is_err() || *sum != checksum(position, key, scan) {
        return Err(bad());
    }
    Ok((position, Bytes::copy_from_slice(key)))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn any_scan() -> impl Strategy<Value = Scan> {
        let bytes = || prop::collection::vec(any::<u8>(), 0..4).prop_map(Bytes::from);
        (bytes(), prop::option::of(bytes()), prop::option::of(bytes()))
            .prop_map(|(prefix, start, end)| Scan { prefix, start, end, ..Scan::default() })
    }

    proptest! {
        #[test]
        fn cursors_come_back_and_fit_one_scan_only(position in any::<u64>(), key in prop::collection::vec(any::<u8>(), 1..64), scan in any_scan(), other in any_scan(), at in any::<prop::sample::Index>(), flip in 1u8..) {
            let cursor = write_cursor(Seq(position), &key, &scan);
            prop_assert_eq!(read_cursor(cursor.as_bytes(), &scan).unwrap(), (Seq(position), Bytes::from(key)));
            let same = (&scan.prefix, &scan.start, &scan.end) == (&other.prefix, &other.start, &other.end);
            prop_assert_eq!(read_cursor(cursor.as_bytes(), &other).is_ok(), same);
            let mut damaged = BASE64_URL_SAFE_NO_PAD.decode(&cursor).unwrap();
            let at = at.index(damaged.len());
            damaged[at] ^= flip;
            prop_assert!(read_cursor(BASE64_URL_SAFE_NO_PAD.encode(damaged).as_bytes(), &scan).is_err());
            prop_assert!(read_cursor(&cursor.as_bytes()[..at], &scan).is_err());
        }

        #[test]
        fn any_text_is_read_or_refused(text in ".{0,60}") {
            prop_assert!(read_cursor(text.as_bytes(), &Scan::default()).is_err());
        }
    }
}
