//! Writes to a bucket, each under the condition that makes it safe beside others.
//!
//! ```text
//! put             ─► If-None-Match: * ──┬─► done
//! compare_and_set ─► If-Match: version ─┼─► 412, 409, a lock: read back and compared, as a lost answer and a lost race look alike
//!                                       └─► 501: the store knows no such condition. Looked at, then written without it
//! ```
//!
//! Every write carries `Content-MD5`: a spoiled one is refused, and a bucket with Object Lock takes no other. Where a store
//! has refused a condition, what another writes between the look and the write is written over: the probe warns of that
//! ([`has_refused`](crate::archive::Store::has_refused)), and whoever relies on it looks again.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use aws_sdk_s3::{
    config::http::HttpResponse,
    error::{ProvideErrorMetadata, SdkError},
    operation::put_object::{PutObjectError, PutObjectOutput},
    types::ServerSideEncryption as Algorithm,
};
use base::config::{S3Config, ServerSideEncryption};
use bytes::Bytes;

use super::{
    S3Store, body,
    judge::{is_condition, is_lock, is_unknown, judge},
};
use crate::archive::{
    name::Name,
    store::{Body, Condition, Put, Result, Store, StoreError, Swap, Trouble, Version, is_same, unreadable},
};

/// Before a larger object is sent it is looked for: a store that has it may refuse it and hang up while it is still coming,
/// and then the connection's failure is all that is heard of that.
pub(super) const LOOK_FIRST_BYTES: u64 = 64 << 10;

/// The conditions that a store has said not to know.
#[derive(Debug, Default)]
pub(super) struct Unknown {
    if_none_match: AtomicBool,
    if_match: AtomicBool,
}

impl Unknown {
    pub(super) fn has(&self, condition: Condition) -> bool {
        self.of(condition).load(Relaxed)
    }

    fn of(&self, condition: Condition) -> &AtomicBool {
        match condition {
            Condition::IfNoneMatch => &self.if_none_match,
            Condition::IfMatch => &self.if_match,
        }
    }
}

/// The server-side encryption that writes ask for. Reads need no header for it.
#[derive(Debug, Default)]
pub(super) struct Encryption {
    algorithm: Option<Algorithm>,
    kms_key_id: Option<String>,
}

/// The header that a write goes with.
#[derive(Clone, Copy)]
enum Under<'a> {
    IfNoneMatch,
    IfMatch(&'a str),
    Nothing,
}

/// What a replacement has come to.
enum Tried {
    Is(Swap),
    /// The condition does not hold, says the store, and the object is as it was expected.
    RefusedAsItIs(StoreError),
}

type Sent = Result<PutObjectOutput, SdkError<PutObjectError, HttpResponse>>;

impl S3Store {
    /// The same store, whose writes ask for the encryption of `storage.s3.sse` and `storage.s3.kms_key_id`.
    #[must_use]
    pub fn encrypting(self, config: &S3Config) -> Self {
        let algorithm = match config.sse {
            ServerSideEncryption::Aes256 => Some(Algorithm::Aes256),
            ServerSideEncryption::Kms => Some(Algorithm::AwsKms),
            _ => None,
        };
        let kms_key_id = Some(config.kms_key_id.clone()).filter(|id| !id.is_empty());
        Self { encryption: Encryption { algorithm, kms_key_id }, ..self }
    }

    /// Sends an object, at most as often as the SDK does.
    async fn send(&self, name: &Name, body: &Body, under: Under<'_>) -> Result<Sent> {
        let bytes = body.len();
        let md5 = body::md5(body).map_err(|error| unreadable(name, &error))?;
        let request = self.client().put_object().bucket(&self.options.bucket).key(self.key(name.as_str()));
        let request = match under {
            Under::IfNoneMatch => request.if_none_match("*"),
            Under::IfMatch(version) => request.if_match(version),
            Under::Nothing => request,
        };
        let request = request.content_length(i64::try_from(bytes).unwrap_or(i64::MAX)).content_md5(md5);
        let request = request
            .set_server_side_encryption(self.encryption.algorithm.clone())
            .set_ssekms_key_id(self.encryption.kms_key_id.clone());
        let request = request.body(body::stream(body.clone())).customize();
        let sent = request.config_override(self.timed_to_send(bytes)).send().await;
        self.is_write_once.fetch_or(sent.as_ref().is_err_and(is_lock), Relaxed);
        Ok(sent)
    }

    /// Why a write has failed. A policy that demands encryption refuses it just as a missing permission does.
    fn not_written(&self, doing: &str, error: &SdkError<PutObjectError, HttpResponse>) -> StoreError {
        let judged = judge(doing, &self.place, error);
        if error.code() != Some("AccessDenied") {
            return judged;
        }
        let advice = "If the bucket's policy demands encryption, set storage.s3.sse and storage.s3.kms_key_id to match it";
        StoreError::new(judged.trouble(), format!("{judged}. {advice}"))
    }

    /// From now on this process looks before it writes.
    fn goes_without(&self, condition: Condition) {
        if !self.unknown.of(condition).swap(true, Relaxed) {
            base::warn!(
                place = self.place,
                ?condition,
                "object store does not support conditional writes (HTTP 501); until restart, checking before each write \
                 instead, which can race with another writer"
            );
        }
    }

    pub(super) async fn put(&self, name: &Name, body: Body, looks_first: bool) -> Result<Put> {
        loop {
            let is_unknown_here = self.unknown.has(Condition::IfNoneMatch);
            if is_unknown_here || looks_first {
                match is_same(self, name, &body).await {
                    Err(gone) if gone.trouble() == Trouble::NotFound => {}
                    there => return there.map(Put::already_there),
                }
            }
            let under = if is_unknown_here { Under::Nothing } else { Under::IfNoneMatch };
            let error = match self.send(name, &body, under).await? {
                Ok(_) => return Ok(Put::Created),
                Err(error) if !is_unknown_here && is_unknown(&error) => {
                    self.goes_without(Condition::IfNoneMatch);
                    continue;
                }
                Err(error) => error,
            };
            let judged = self.not_written(&format!("writing {name}"), &error);
            if !is_condition(&error) {
                return Err(judged);
            }
            return match is_same(self, name, &body).await {
                Ok(is_same) => Ok(Put::already_there(is_same)),
                // Another write was under way, and has not come to anything.
                Err(gone) if gone.trouble() == Trouble::NotFound => Err(judged),
                Err(error) => Err(error),
            };
        }
    }

    pub(super) async fn overwrite(&self, name: &Name, body: Body) -> Result<()> {
        let Err(error) = self.send(name, &body, Under::Nothing).await? else { return Ok(()) };
        // What is locked may be this very write, whose first answer was lost.
        if is_lock(&error) && is_same(self, name, &body).await.unwrap_or(false) {
            return Ok(());
        }
        Err(self.not_written(&format!("writing {name}"), &error))
    }

    /// Replaces an object. Some servers take an ETag for another one where it stands in quotation marks, as they give it
    /// themselves and as RFC 9110 has it: what they refuse although the object is the expected one is asked for again
    /// without them. That condition is the same.
    pub(super) async fn swap(&self, name: &Name, expected: Option<&Version>, bytes: Bytes) -> Result<Swap> {
        match self.try_swap(name, expected.map(|version| &*version.0), &bytes).await? {
            Tried::Is(swap) => Ok(swap),
            Tried::RefusedAsItIs(refused) => {
                let Some(bare) = expected.and_then(|version| bare(&version.0)) else { return Err(refused) };
                match self.try_swap(name, Some(bare), &bytes).await? {
                    Tried::Is(swap) => Ok(swap),
                    Tried::RefusedAsItIs(refused) => Err(refused),
                }
            }
        }
    }

    async fn try_swap(&self, name: &Name, expected: Option<&str>, bytes: &Bytes) -> Result<Tried> {
        let doing = format!("replacing {name}");
        let (condition, under) = match expected {
            Some(version) => (Condition::IfMatch, Under::IfMatch(version)),
            None => (Condition::IfNoneMatch, Under::IfNoneMatch),
        };
        if self.unknown.has(condition) {
            return self.look_and_set(name, expected, bytes).await.map(Tried::Is);
        }
        let error = match self.send(name, &bytes.clone().into(), under).await? {
            Ok(answer) => return Ok(Tried::Is(Swap::Done(self.version(name, answer.e_tag())?))),
            Err(error) => error,
        };
        if is_unknown(&error) {
            self.goes_without(condition);
            return self.look_and_set(name, expected, bytes).await.map(Tried::Is);
        }
        let judged = self.not_written(&doing, &error);
        // A store may say of an object that is expected and gone that it is not found.
        if !is_condition(&error) && judged.trouble() != Trouble::NotFound {
            return Err(judged);
        }
        match self.get(name).await {
            // The write is ours: the answer to an earlier attempt was lost.
            Ok(object) if object.bytes == *bytes => Ok(Tried::Is(Swap::Done(object.version))),
            Ok(object) if !is_expected(expected, &object.version) => {
                Ok(Tried::Is(Swap::Changed(Some(object.version))))
            }
            Err(gone) if gone.trouble() == Trouble::NotFound && expected.is_some() => {
                Ok(Tried::Is(Swap::Changed(None)))
            }
            Ok(_) if is_lock(&error) => Err(judged),
            // Another write was under way, and has not come to anything, or it cannot compare.
            Ok(_) => Ok(Tried::RefusedAsItIs(judged)),
            Err(gone) if gone.trouble() == Trouble::NotFound => Err(judged),
            Err(error) => Err(error),
        }
    }

    /// Replaces an object in a store that does not compare: this process does, a moment before.
    async fn look_and_set(&self, name: &Name, expected: Option<&str>, bytes: &Bytes) -> Result<Swap> {
        let there = match self.get(name).await {
            Ok(object) if object.bytes == *bytes => return Ok(Swap::Done(object.version)),
            Ok(object) => Some(object.version),
            Err(gone) if gone.trouble() == Trouble::NotFound => None,
            Err(error) => return Err(error),
        };
        let is_as_expected = match &there {
            Some(there) => is_expected(expected, there),
            None => expected.is_none(),
        };
        if !is_as_expected {
            return Ok(Swap::Changed(there));
        }
        match self.send(name, &bytes.clone().into(), Under::Nothing).await? {
            Ok(answer) => Ok(Swap::Done(self.version(name, answer.e_tag())?)),
            Err(error) => Err(self.not_written(&format!("replacing {name}"), &error)),
        }
    }
}

fn is_expected(expected: Option<&str>, there: &Version) -> bool {
    expected.is_some_and(|expected| bare(expected).unwrap_or(expected) == bare(&there.0).unwrap_or(&there.0))
}

/// An ETag without its quotation marks; none where it has none.
fn bare(e_tag: &str) -> Option<&str> {
    e_tag.strip_prefix('"')?.strip_suffix('"')
}
