//! etcd's errors. Its clients compare the text, not only the code.

use hyper::StatusCode;
use tonic::{Code, Status};

use crate::api::{grpc::status::Failure, problem::Problem};

const FUTURE_REVISION: &str = "future-revision";
/// The slugs that `auth` gives a 401, which etcd spells in three ways.
pub(super) const NO_TOKEN: &str = "no-token";
pub(super) const BAD_PASSWORD: &str = "bad-password";

pub(super) fn future_revision() -> Problem {
    let detail = "mvcc: required revision is a future revision";
    Problem::http(FUTURE_REVISION, "The revision is not written yet", StatusCode::BAD_REQUEST, detail.into())
}

/// A failure as etcd's clients know it. Details that this module writes are etcd's texts already.
pub fn to_status(failure: &Failure) -> Status {
    let ours = failure.to_status();
    let (code, text) = match failure.slug.as_str() {
        FUTURE_REVISION => (Code::OutOfRange, ours.message()),
        NO_TOKEN => (Code::InvalidArgument, "user name is empty"),
        BAD_PASSWORD => (Code::InvalidArgument, "authentication failed, invalid user ID or password"),
        "unauthorized" => (Code::Unauthenticated, "invalid auth token"),
        "forbidden" => (Code::PermissionDenied, "permission denied"),
        "too-large" => (Code::InvalidArgument, "request is too large"),
        "overloaded" | "rate-limited" => (Code::ResourceExhausted, "too many requests"),
        "disk-full" => (Code::ResourceExhausted, "mvcc: database space exceeded"),
        "no-quorum" => (Code::Unavailable, "no leader"),
        "outcome-unknown" => (Code::Unavailable, "request timed out"),
        _ => (ours.code(), ours.message()),
    };
    Status::new(code, format!("etcdserver: {text}"))
}

/// The refusal of one of etcd's methods that the ledger does not have, by its path in gRPC or in the gateway.
pub fn unimplemented(path: &str) -> Problem {
    let name = path.to_ascii_lowercase();
    let is_about = |words: &[&str]| words.iter().any(|word| name.contains(word));
    let advice = if is_about(&["lease", "lock", "election"]) {
        "the ledger has no leases, and so no locks or elections"
    } else if is_about(&["snapshot"]) {
        "use `scribe backup`"
    } else if is_about(&["member"]) {
        "use `scribe member`, or POST /api/v1/cluster/nodes"
    } else if is_about(&["auth"]) {
        "users and roles are the ledger's keys and grants: use `scribe access`"
    } else {
        "docs/etcd.md lists what is"
    };
    Problem::unimplemented(format!("{path} is not implemented by Scribe Ledger; {advice}"))
}
