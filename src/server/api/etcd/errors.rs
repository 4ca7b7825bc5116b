//! etcd's errors. Its clients compare the text, not only the code.

use hyper::StatusCode;
use store::state::leases::{LEASE_KEYS_MAX, LEASED_KEYS_MAX, LEASES_MAX, LeaseRefusal};
use types::error;

use crate::api::{
    grpc::etcd_status::{ELECTION, FUTURE_REVISION, TTL_TOO_LARGE},
    response::problem::Problem,
};

pub(crate) fn future_revision() -> Problem {
    let detail = "mvcc: required revision is a future revision";
    Problem::http(FUTURE_REVISION, "The revision is not written yet", StatusCode::BAD_REQUEST, detail.into())
}

pub(crate) fn ttl_too_large() -> Problem {
    Problem::http(
        TTL_TOO_LARGE,
        "The TTL is too large",
        StatusCode::BAD_REQUEST,
        "too large lease TTL".into(),
    )
}

/// An error of the election service, which in etcd has neither a code nor the usual prefix.
pub(crate) fn election(text: &str) -> Problem {
    Problem::http(ELECTION, "Election state conflict", StatusCode::CONFLICT, text.into())
}

/// A limit that etcd does not have, so the text is ours.
pub(crate) fn over_limit(detail: String) -> Problem {
    Problem::http("over-limit", "Limit exceeded", StatusCode::PAYLOAD_TOO_LARGE, detail)
}

impl From<LeaseRefusal> for Problem {
    fn from(refusal: LeaseRefusal) -> Self {
        match refusal {
            LeaseRefusal::NotFound => Self::new(error::Code::NotFound, "requested lease not found"),
            LeaseRefusal::Exists => Self::new(error::Code::Conflict, "lease already exists"),
            LeaseRefusal::TooManyLeases => over_limit(format!(
                "the limit of {LEASES_MAX} leases is reached: revoke some, or let keys share a lease"
            )),
            LeaseRefusal::OverShare => over_limit(
                "this identity has reached its quota of leases or leased keys: revoke some leases".into(),
            ),
            LeaseRefusal::TooManyKeys => over_limit(format!(
                "too many leased keys (at most {LEASE_KEYS_MAX} per lease and {LEASED_KEYS_MAX} in total): delete some"
            )),
        }
    }
}

/// The refusal of one of etcd's methods that the ledger does not have, by its path in gRPC or in the gateway.
pub fn unimplemented(path: &str) -> Problem {
    let name = path.to_ascii_lowercase();
    let is_about = |words: &[&str]| words.iter().any(|word| name.contains(word));
    let advice = if is_about(&["snapshot"]) {
        "use `scribe backup`"
    } else if is_about(&["member"]) {
        "use `scribe member`, or POST /api/v1/cluster/nodes"
    } else if is_about(&["auth"]) {
        "API keys and grants replace users and roles: use `scribe access`"
    } else {
        "see docs/etcd.md for the supported calls"
    };
    Problem::unimplemented(format!("{path} is not implemented by Scribe Ledger; {advice}"))
}
