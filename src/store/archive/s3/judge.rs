//! What an S3 error means, and what to do about it.
//!
//! Takes what the SDK gives up with, after its own tries; gives one of our five troubles. It decides by status and code
//! alone, because messages differ from server to server.
//!
//! Only two answers say anything about an object: that there is no such key, and that it ends before a range. The store
//! confirms both before they count (`confirm`). Every other answer, known or not, means "cannot tell".

use aws_credential_types::provider::error::CredentialsError;
use aws_sdk_s3::{
    config::http::HttpResponse,
    error::{ProvideErrorMetadata, SdkError},
};
use types::error::StoreCause;

use super::options::NO_CREDENTIALS;
use crate::archive::store::{StoreError, Trouble};

/// How write-once buckets refuse to replace or delete an object: Google Cloud Storage with 403, under a retention policy or a
/// hold, and Cloudflare R2 with 409.
const LOCK_CODES: [&str; 3] =
    ["RetentionPolicyNotMet", "ObjectUnderActiveHold", "ObjectLockedByBucketPolicy"];

/// Whether a write-once bucket has refused a request.
pub(super) fn is_lock<E: ProvideErrorMetadata>(error: &SdkError<E, HttpResponse>) -> bool {
    error.code().is_some_and(|code| LOCK_CODES.contains(&code))
}

/// Whether a conditional write was refused because its condition does not hold, or another one was under way. A lock counts, too:
/// a store may check that first, or ignore the condition.
pub(super) fn is_condition<E: ProvideErrorMetadata>(error: &SdkError<E, HttpResponse>) -> bool {
    is_lock(error)
        || matches!(error.raw_response().map(|response| response.status().as_u16()), Some(409 | 412))
}

/// Whether a write was refused because the store knows no such condition.
pub(super) fn is_unknown<E: ProvideErrorMetadata>(error: &SdkError<E, HttpResponse>) -> bool {
    let code = error.as_service_error().and_then(ProvideErrorMetadata::code);
    error.raw_response().is_some_and(|response| response.status().as_u16() == 501)
        || code == Some("NotImplemented")
}

/// An object is there, and cannot be read.
pub(super) fn moved_away(doing: &str, place: &str) -> StoreError {
    StoreError::new(Trouble::Denied, format!("{doing} in {place} failed: {FROZEN}"))
        .caused_by(Some(StoreCause::Frozen))
}

/// Puts an error into our words.
pub(super) fn judge<E>(doing: &str, place: &str, error: &SdkError<E, HttpResponse>) -> StoreError
where
    E: ProvideErrorMetadata + std::error::Error + Send + Sync + 'static,
{
    let mut causes = std::iter::successors(std::error::Error::source(error), |&cause| cause.source());
    if let Some(cause) = causes.find(|cause| cause.is::<CredentialsError>()) {
        // A provider may be away for a moment, like the store itself.
        let why = chain(cause.source().unwrap_or(cause));
        return StoreError::new(
            Trouble::Away,
            format!("{doing} in {place} failed: {NO_CREDENTIALS} ({why})"),
        );
    }
    let (trouble, advice) = match error {
        SdkError::ConstructionFailure(_) => {
            (Trouble::Denied, "check storage.s3.bucket and storage.s3.endpoint")
        }
        SdkError::TimeoutError(_) | SdkError::DispatchFailure(_) => (Trouble::Away, AWAY),
        SdkError::ServiceError(answer) => {
            verdict(answer.raw().status().as_u16(), answer.err().code().unwrap_or_default())
        }
        // The response ended early, or is no answer of S3.
        _ => (Trouble::Away, "invalid or incomplete response; try again later"),
    };
    let why = match error {
        SdkError::ServiceError(answer) => {
            let (status, error) = (answer.raw().status().as_u16(), answer.err());
            let (code, message) =
                (error.code().unwrap_or("without an S3 error code"), error.message().unwrap_or("no message"));
            shortened(format!("{status} {code}: {message}"))
        }
        _ => chain(error),
    };
    let answer = error.raw_response().zip(error.as_service_error());
    let cause =
        answer.and_then(|(raw, error)| cause_of(raw.status().as_u16(), error.code().unwrap_or_default()));
    StoreError::new(trouble, format!("{doing} in {place} failed: {advice} ({why})")).caused_by(cause)
}

/// An error and what caused it, in a line.
pub(super) fn chain(error: &(dyn std::error::Error + 'static)) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text = format!("{text}: {error}");
        cause = error.source();
    }
    shortened(text)
}

/// The most characters of what a server says that are passed on.
const SAID_MAX: usize = 300;

fn shortened(text: String) -> String {
    match text.char_indices().nth(SAID_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}

const AWAY: &str = "no response from the object store. Check the store, storage.s3.endpoint and the network, including HTTPS_PROXY and \
     NO_PROXY, or try again later";

const THROTTLED: &str = "the object store is throttling requests; try again later";

const FROZEN: &str = "a lifecycle rule has moved the object to Glacier or another storage class without instant access. Restore the \
     object, and exclude the archive from that rule";

const LOCKED: &str = "the bucket is write-once: its retention policy or lock rule forbids replacing or deleting the object until \
     the lock ends";

fn cause_of(status: u16, code: &str) -> Option<StoreCause> {
    match (status, code) {
        (429, _) | (503, "") | (_, "SlowDown" | "ThrottlingException" | "KMS.ThrottlingException") => {
            Some(StoreCause::Throttled)
        }
        (_, "InvalidObjectState") => Some(StoreCause::Frozen),
        _ => LOCK_CODES.contains(&code).then_some(StoreCause::Locked),
    }
}

fn verdict(status: u16, code: &str) -> (Trouble, &'static str) {
    let cause = cause_of(status, code);
    match (status, code) {
        (_, "NoSuchBucket") => (Trouble::Denied, "bucket not found; create it, or correct storage.s3.bucket"),
        (_, "BadDigest" | "IncompleteBody" | "XAmzContentSHA256Mismatch") => {
            (Trouble::Away, "the upload was corrupted in transit and will be retried")
        }
        _ if cause == Some(StoreCause::Throttled) => (Trouble::Away, THROTTLED),
        (..500, kms) if kms.starts_with("KMS.") => {
            (Trouble::Denied, "enable the bucket's KMS key, and allow this access key to use it")
        }
        _ if cause == Some(StoreCause::Frozen) => (Trouble::Denied, FROZEN),
        _ if cause == Some(StoreCause::Locked) => (Trouble::Denied, LOCKED),
        (_, "RequestTimeTooSkewed") => (
            Trouble::Denied,
            "this machine's clock differs too much from the object store's; correct the clock",
        ),
        (
            _,
            "InvalidAccessKeyId"
            | "SignatureDoesNotMatch"
            | "NotSignedUp"
            | "ExpiredToken"
            | "InvalidToken"
            | "TokenRefreshRequired",
        ) => (
            Trouble::Denied,
            "invalid or expired credentials; check storage.s3.access_key_id and storage.s3.secret_access_key, or \
             AWS_ACCESS_KEY_ID and related variables",
        ),
        (_, "AuthorizationHeaderMalformed" | "PermanentRedirect" | "IllegalLocationConstraintException")
        | (301 | 307 | 308, _) => (
            Trouble::Denied,
            "wrong region or endpoint for this bucket; check storage.s3.region and storage.s3.endpoint",
        ),
        (407, _) => (
            Trouble::Denied,
            "the proxy requires authentication; add a user and password to the URL in HTTPS_PROXY or HTTP_PROXY",
        ),
        (401 | 403, _) => (
            Trouble::Denied,
            "access denied; use credentials that may list, read and write objects in the bucket",
        ),
        // The answer to HEAD has no body, and the SDK calls it NotFound.
        (404, "NoSuchKey" | "NotFound" | "") => (Trouble::NotFound, "object not found"),
        (416, _) => (Trouble::Broken, "the object is shorter than expected"),
        (412, _)
        | (409, "ConditionalRequestConflict" | "OperationAborted" | "ConcurrentModification" | "") => {
            (Trouble::Away, "conflict with a concurrent write; try again")
        }
        (409, _) => (
            Trouble::Denied,
            "the object store refuses to change the object; check the bucket's lock and retention rules",
        ),
        (507, _) => (Trouble::Full, "the object store is full; free some space"),
        (501, _) => (
            Trouble::Denied,
            "the object store does not support an S3 feature that the archive needs; use another store",
        ),
        (408 | 500.., _) | (_, "RequestTimeout") => {
            (Trouble::Away, "temporary error in the object store; try again later")
        }
        _ => (
            Trouble::Denied,
            "the object store rejected the request; check storage.s3.endpoint and that the credentials have not expired",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_server_says_is_passed_on_in_part() {
        let error = std::io::Error::other("ä".repeat(1_000));
        assert_eq!(chain(&error).chars().count(), SAID_MAX + 1);
    }

    #[test]
    fn an_unknown_error_says_nothing_about_the_object() {
        for status in (100..600).filter(|status| *status != 416) {
            let (trouble, _) = verdict(status, "SomethingNew");
            assert!(!matches!(trouble, Trouble::Broken | Trouble::NotFound), "{status}");
        }
    }

    #[test]
    fn every_answer_has_its_trouble() {
        for (status, code, trouble) in [
            (404, "NoSuchKey", Trouble::NotFound),
            (404, "", Trouble::NotFound),
            (404, "NoSuchBucket", Trouble::Denied),
            (403, "AccessDenied", Trouble::Denied),
            (403, "SignatureDoesNotMatch", Trouble::Denied),
            (400, "ExpiredToken", Trouble::Denied),
            (301, "PermanentRedirect", Trouble::Denied),
            (400, "RequestTimeout", Trouble::Away),
            (400, "BadDigest", Trouble::Away),
            (403, "InvalidObjectState", Trouble::Denied),
            (501, "NotImplemented", Trouble::Denied),
            (503, "SlowDown", Trouble::Away),
            (500, "InternalError", Trouble::Away),
            (429, "", Trouble::Away),
            (507, "", Trouble::Full),
            (409, "ConditionalRequestConflict", Trouble::Away),
            (409, "ObjectLockedByBucketPolicy", Trouble::Denied),
            (409, "SomethingNew", Trouble::Denied),
            (403, "RetentionPolicyNotMet", Trouble::Denied),
            (416, "InvalidRange", Trouble::Broken),
            (400, "InvalidArgument", Trouble::Denied),
            (400, "", Trouble::Denied),
            (400, "KMS.DisabledException", Trouble::Denied),
            (400, "KMS.ThrottlingException", Trouble::Away),
            (400, "IncompleteBody", Trouble::Away),
            (404, "KMS.NotFoundException", Trouble::Denied),
            (404, "NoSuchAccessPoint", Trouble::Denied),
            (404, "NoSuchVersion", Trouble::Denied),
        ] {
            assert_eq!(verdict(status, code).0, trouble, "{status} {code}");
        }
    }
}
