//! Whether a ledger has data that is not this program's: a stream or key whose name does not begin with `loadgen`.

use std::time::Duration;

use client::{Client, ClientError, ScanQuery};
use tokio::task::JoinSet;

use crate::engine::{credentials, http::Target};

/// What the names of this program's streams and keys begin with.
pub const OWN_PREFIX: &str = "loadgen";
/// Long enough for an election.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);
const NAME_CHARS_MAX: usize = 60;

/// All keys but this program's and the ledger's own records, as ranges from a first key to an exclusive end.
pub const OTHER_KEYS: [(&[u8], Option<&[u8]>); 3] = [
    (b"loadgeo", None),
    (b"\0scribe\x01", Some(OWN_PREFIX.as_bytes())),
    (b"\0", Some(types::RESERVED_KEY_PREFIX)),
];

/// Why a ledger may be in use.
#[derive(Debug, PartialEq, Eq)]
pub enum OtherData {
    Stream(String),
    Key(Vec<u8>),
    /// A server is there, but does not tell.
    Unknown(String),
}

impl OtherData {
    /// A sentence about the ledger at this place.
    pub fn text(&self, place: &str) -> String {
        let example = |kind: &str, name: &str| {
            let name: String = name.chars().take(NAME_CHARS_MAX).collect();
            format!("the ledger at {place} has other data, such as the {kind} {name:?}")
        };
        match self {
            Self::Stream(name) => example("stream", name),
            Self::Key(key) => example("key", &String::from_utf8_lossy(key)),
            Self::Unknown(why) => {
                format!("the ledger at {place} may have other data, but cannot be listed ({why})")
            }
        }
    }
}

/// Asks all servers, and believes the first that tells. Gives that server's URL with what it has.
pub async fn find(targets: &[Target], timeout: Duration) -> Option<(String, OtherData)> {
    let (mut asked, time) = (JoinSet::new(), timeout.min(ANSWER_TIME_MAX));
    for url in targets.iter().map(Target::url) {
        let Ok(client) = credentials::client(&url) else { continue };
        asked.spawn(async move { (url, tokio::time::timeout(time, ask(&client)).await) });
    }
    let mut unknown = None;
    while let Some(answer) = asked.join_next().await {
        let Ok((url, answer)) = answer else { continue };
        let why = match answer {
            Ok(Ok(found)) => return found.map(|found| (url, found)),
            // This server takes no write either, and the run will say why.
            Ok(Err(error)) if error.status() == Some(401) => continue,
            Ok(Err(error)) => error.to_string().replace(char::is_control, " "),
            Err(_) => format!("no answer within {} s", time.as_secs_f64()),
        };
        unknown.get_or_insert((url, OtherData::Unknown(why)));
    }
    unknown
}

/// The reads are linearizable, because a member that lags would call a ledger empty, and forward writes all the same.
async fn ask(client: &Client) -> Result<Option<OtherData>, ClientError> {
    let mut streams = client.streams().await?.into_iter().map(|info| info.stream.to_string());
    if let Some(name) = streams.find(|name| !name.starts_with(OWN_PREFIX)) {
        return Ok(Some(OtherData::Stream(name)));
    }
    for (start, end) in OTHER_KEYS {
        let (start, end) = (Some(start.to_vec()), end.map(<[u8]>::to_vec));
        let mut query = ScanQuery { start, end, limit: Some(1), keys_only: true, ..ScanQuery::default() };
        loop {
            let page = client.scan(&query).await?;
            if let Some(item) = page.items.first() {
                return Ok(Some(OtherData::Key(item.key.to_vec())));
            }
            // A page of deleted keys is empty, and not the last one.
            query.cursor = page.next_cursor;
            if query.cursor.is_none() {
                break;
            }
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_ranges_hold_exactly_the_keys_of_others(
            stem in prop::sample::select(vec![OWN_PREFIX.as_bytes(), types::RESERVED_KEY_PREFIX]),
            kept in 0..9usize,
            rest in prop::collection::vec(prop::sample::select(b"\0\x01emno\xff".to_vec()), 1..3),
        ) {
            let key = [&stem[..kept.min(stem.len())], &rest[..]].concat();
            let is_own = key.starts_with(OWN_PREFIX.as_bytes()) || key.starts_with(types::RESERVED_KEY_PREFIX);
            let is_listed = OTHER_KEYS.iter().any(|(start, end)| *start <= &key[..] && end.is_none_or(|end| &key[..] < end));
            prop_assert_eq!(is_listed, !is_own);
        }
    }
}
