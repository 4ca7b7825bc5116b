//! etcd's errors. Its clients compare the text, not only the code.

use hyper::StatusCode;
use proof::error;
use store::state::leases::{LEASE_KEYS_MAX, LEASED_KEYS_MAX, LEASES_MAX, LeaseRefusal};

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
    Problem::http(ELECTION, "The election is in another state", StatusCode::CONFLICT, text.into())
}

/// A limit that etcd does not have, so the text is ours.
pub(crate) fn over_limit(detail: String) -> Problem {
    Problem::http("over-limit", "A limit is reached", StatusCode::PAYLOAD_TOO_LARGE, detail)
}

impl From<LeaseRefusal> for Problem {
    fn from(refusal: LeaseRefusal) -> Self {
        match refusal {
            LeaseRefusal::NotFound => Self::new(error::Code::NotFound, "requested lease not found"),
            LeaseRefusal::Exists => Self::new(error::Code::Conflict, "lease already exists"),
            LeaseRefusal::TooManyLeases => {
                over_limit(format!("there are {LEASES_MAX} leases: revoke some, or let keys share one"))
            }
            LeaseRefusal::OverShare => over_limit(
                "this identity holds its share of the leases or of the leased keys: revoke some leases"
                    .into(),
            ),
            LeaseRefusal::TooManyKeys => over_limit(format!(
                "a lease has at most {LEASE_KEYS_MAX} keys, and all together {LEASED_KEYS_MAX}: delete some"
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
        "users and roles are the ledger's keys and grants: use `scribe access`"
    } else {
        "docs/etcd.md lists what is"
    };
    Problem::unimplemented(format!("{path} is not implemented by Scribe Ledger; {advice}"))
}
