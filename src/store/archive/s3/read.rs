//! Reads an object, a range of it, or its size, and checks that the answer is the part that was asked for.

use aws_sdk_s3::{
    operation::{get_object::GetObjectOutput, head_object::HeadObjectOutput},
    types::StorageClass,
};
use bytes::{Bytes, BytesMut};
use tokio::time::{Instant, timeout};

use super::{
    S3Store,
    judge::{chain, moved_away},
};
use crate::archive::{
    name::Name,
    store::{Object, RANGE_BYTES_MAX, Result, StoreError, Trouble, Version},
};

/// The positions of the first and the last byte.
type Range = (u64, u64);

impl S3Store {
    /// Reads an object or a range of it, at most `most` bytes.
    pub(super) async fn fetch(&self, name: &Name, range: Option<Range>, most: usize) -> Result<Object> {
        let doing = format!("reading {name}");
        let tries = async {
            let mut tries = 1;
            loop {
                // What is cut short is asked for again; the SDK does that only until the body begins.
                let mut waiting_since = Instant::now();
                let tried = timeout(self.options.attempt_time(most as u64), async {
                    let answer = self.start_fetch(&doing, name, range).await?;
                    waiting_since = Instant::now();
                    let version = Version(answer.e_tag().unwrap_or_default().to_owned());
                    Ok(Object { bytes: self.collect(name, answer, most).await?, version })
                });
                let tried = tried.await.unwrap_or_else(|_| {
                    let what = format!("{doing} in {} stalled: try again later", self.place);
                    self.silence.lock().note_timeout(waiting_since, what.clone());
                    Err(StoreError::new(Trouble::Away, what))
                });
                let is_last = tries >= self.options.attempts
                    || self.options.patience.is_some()
                    || self.options.tells_silence && self.silence.lock().why().is_some();
                match tried {
                    Err(error) if error.trouble() == Trouble::Away && !is_last => tries += 1,
                    done => return done,
                }
            }
        };
        self.in_time(&doing, most as u64, tries).await
    }

    async fn start_fetch(&self, doing: &str, name: &Name, range: Option<Range>) -> Result<GetObjectOutput> {
        let request = self.client().get_object().bucket(&self.options.bucket).key(self.key(name.as_str()));
        let request = request.set_range(range.map(|(first, last)| format!("bytes={first}-{last}")));
        let answer =
            self.ask(doing, request.customize().config_override(self.timed_to_answer()).send()).await?;
        if is_asked_part(range, answer.content_range()) {
            return Ok(answer);
        }
        let asked = range
            .map_or_else(|| "the whole object".to_owned(), |(first, last)| format!("bytes {first}-{last}"));
        let sent = answer.content_range().and_then(content_range);
        let sent = sent.map_or_else(
            || "no Content-Range".to_owned(),
            |((first, last), _)| format!("bytes {first}-{last}"),
        );
        let what = format!("{doing} in {} failed: asked for {asked}, got {sent}", self.place);
        // An object that ends within the range is answered like this, too. `confirm` asks for its size.
        Err(StoreError::new(if range.is_some() { Trouble::Broken } else { Trouble::Away }, what))
    }

    /// Reads a range that is not empty.
    pub(super) async fn range(&self, name: &Name, offset: u64, bytes: u32) -> Result<Bytes> {
        let (last, most) = (offset + u64::from(bytes) - 1, bytes.min(RANGE_BYTES_MAX) as usize);
        let object = self.fetch(name, Some((offset, last)), most).await?;
        if object.bytes.len() != bytes as usize {
            let (place, came) = (&self.place, object.bytes.len());
            let what = format!(
                "reading {name} in {place} failed: expected {bytes} bytes at offset {offset}, got {came}"
            );
            return Err(StoreError::new(Trouble::Broken, what));
        }
        Ok(object.bytes)
    }

    pub(super) async fn size(&self, name: &Name) -> Result<u64> {
        let doing = format!("looking for {name}");
        let request = self.client().head_object().bucket(&self.options.bucket).key(self.key(name.as_str()));
        let request = request.customize().config_override(self.timed_to_answer());
        let answer = match self.in_time(&doing, 0, self.ask(&doing, request.send())).await {
            // The answer to HEAD has no body, so only a read tells the store's reason.
            Err(error) if error.trouble() == Trouble::Denied => {
                let reason = Box::pin(self.range(name, 0, 1)).await.err();
                return Err(reason.filter(|reason| reason.trouble() == Trouble::Denied).unwrap_or(error));
            }
            answer => answer?,
        };
        if is_frozen(&answer) {
            return Err(moved_away(&doing, &self.place));
        }
        let bytes = answer.content_length().and_then(|bytes| u64::try_from(bytes).ok());
        bytes.ok_or_else(|| {
            StoreError::new(Trouble::Denied, format!("{} returned no size for {name}", self.place))
        })
    }

    /// The bytes of an answer, whatever it says how many they are.
    async fn collect(&self, name: &Name, mut answer: GetObjectOutput, most: usize) -> Result<Bytes> {
        let mut bytes = BytesMut::new();
        loop {
            let piece = answer.body.try_next().await.map_err(|error| {
                let why = chain(&error);
                let what =
                    format!("reading {name} in {} was interrupted: try again later ({why})", self.place);
                StoreError::new(Trouble::Away, what)
            })?;
            let Some(piece) = piece else { return Ok(bytes.freeze()) };
            if bytes.len() + piece.len() > most {
                let what =
                    format!("{name} in {} is larger than expected: more than {most} bytes", self.place);
                return Err(StoreError::new(Trouble::Broken, what));
            }
            bytes.extend_from_slice(&piece);
        }
    }
}

/// Reads `bytes FIRST-LAST/SIZE`, whose size may be `*`.
fn content_range(header: &str) -> Option<(Range, Option<u64>)> {
    let (range, size) = header.trim_start_matches(|c: char| !c.is_ascii_digit()).split_once('/')?;
    let (first, last) = range.split_once('-')?;
    Some(((first.parse().ok()?, last.parse().ok()?), size.parse().ok()))
}

/// Whether an answer with this `Content-Range` is the range that was asked for, or else the whole object. Its length is checked apart.
fn is_asked_part(asked: Option<Range>, header: Option<&str>) -> bool {
    match (asked, header.and_then(content_range)) {
        (Some(asked), Some((sent, _))) => sent == asked,
        // A server that ignores `Range` begins at the start.
        (Some((first, _)), None) => first == 0,
        (None, Some(((first, last), size))) => {
            first == 0 && size.is_none_or(|size| size.checked_sub(1) == Some(last))
        }
        (None, None) => true,
    }
}

/// Whether an object is where nothing can be read before it is restored.
fn is_frozen(there: &HeadObjectOutput) -> bool {
    let is_restored = there.restore().is_some_and(|restore| restore.contains("ongoing-request=\"false\""));
    let class = there.storage_class();
    let is_moved =
        class.is_some_and(|class| [StorageClass::Glacier, StorageClass::DeepArchive].contains(class));
    (is_moved || there.archive_status().is_some()) && !is_restored
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_part_that_was_asked_for_is_taken() {
        for (asked, header, is_taken) in [
            (Some((5, 9)), Some("bytes 5-9/20"), true),
            (Some((5, 9)), Some("bytes 5-9/*"), true),
            (Some((5, 9)), Some("bytes 0-4/20"), false),
            (Some((5, 9)), Some("bytes 5-7/8"), false),
            (Some((5, 9)), Some("bytes */20"), false),
            (Some((5, 9)), None, false),
            (Some((0, 9)), None, true),
            (None, None, true),
            (None, Some("bytes 0-19/20"), true),
            (None, Some("bytes 0-9/20"), false),
            (None, Some("bytes 10-19/20"), false),
        ] {
            assert_eq!(is_asked_part(asked, header), is_taken, "{asked:?} {header:?}");
        }
    }
}
