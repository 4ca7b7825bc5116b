//! `/api/v1/retention` and `/api/v1/erasures`.

use std::sync::Arc;

use axum::{body::Body, extract::State};
use base::options::Consistency;
use engine::retention::{Coverage, Covered, ErasureStatus, Next, Retainer, Status};
use hyper::{StatusCode, header::IF_MATCH, http::request::Parts};
use proof::retention::{Binding, Hold, POSITIONS_MAX, Policy, Rule};
use serde::Deserialize;
use serde_json::{Value, json};
use types::{
    error::{Code, Error, Result},
    time::Iso,
};

use super::{administer::read_up_to, json_body::parse_json};
use crate::api::{
    app::{App, Reply},
    extensions::Scoped,
    ops::retention::{change, to_read},
    request::query::{Query, no_query},
    response::json::ok,
};

/// Room for the most rules, holds or positions, with white space.
const BODY_BYTES_MAX: usize = 512 << 10;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PolicyBody {
    rules: Vec<Rule>,
    holds: Vec<Hold>,
    reason: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ErasureBody {
    seqs: Vec<u64>,
    reason: String,
}

fn consistency(parts: &Parts) -> Result<Consistency> {
    Query::parse(parts.uri.query(), &["consistency"])?.consistency()
}

/// `GET /api/v1/retention`
pub async fn get(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts) -> Reply {
    ok(&describe(to_read(&app, &scope, consistency(&parts)?).await?, Vec::new()).await?)
}

/// `PUT /api/v1/retention`
pub async fn put(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts, body: Body) -> Reply {
    let PolicyBody { rules, holds, reason } =
        read_up_to(&app, &parts, body, BODY_BYTES_MAX, |text| parse_json(text)).await?;
    let retainer = &app.backend.live()?.retainer;
    let policy = Policy { rules, holds, origin: retainer.origin(scope.name(), reason.clone()) };
    if Query::parse(parts.uri.query(), &["dry_run"])?.flag("dry_run")? {
        let (amount, time_ms) =
            to_read(&app, &scope, Consistency::Linearizable).await?.dry_run(policy.clone()).await?;
        let coverage = retainer.coverage(&policy, &retainer.state().await?.expired);
        return ok(&json!({
            "events": amount.events,
            "bytes": amount.bytes,
            "time": Iso(time_ms).to_string(),
            "coverage": describe_coverage(&policy, &coverage),
            "warnings": coverage.warnings,
        }));
    }
    let expected = parts.headers.get(IF_MATCH).map(|tag| {
        let seq = tag.to_str().ok().and_then(|tag| tag.trim_matches('"').parse().ok());
        seq.ok_or_else(|| {
            Error::new(
                Code::Malformed,
                "If-Match must be the seq of the current policy, or 0 if there is none",
            )
        })
    });
    let seq =
        change(&app, &scope, ("set policy", reason), retainer.set_policy(policy, expected.transpose()?))
            .await?;
    let mut answer = describe(retainer, retainer.warnings_after_change(seq).await).await?;
    answer["seq"] = seq.into();
    ok(&answer)
}

/// `GET /api/v1/erasures`
pub async fn list_erasures(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts) -> Reply {
    let all = to_read(&app, &scope, consistency(&parts)?).await?.erasures().await?;
    ok(&json!({ "erasures": Vec::from_iter(all.iter().map(summarize)) }))
}

/// `GET /api/v1/erasures/{id}`
pub async fn get_erasure(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts) -> Reply {
    ok(&describe_erasure(
        &to_read(&app, &scope, consistency(&parts)?).await?.erasure(id_in_path(&parts)?).await?,
    ))
}

/// `POST /api/v1/erasures`
pub async fn request_erasure(
    State(app): State<Arc<App>>,
    Scoped(scope): Scoped,
    parts: Parts,
    body: Body,
) -> Reply {
    let ErasureBody { seqs, reason } =
        read_up_to(&app, &parts, body, BODY_BYTES_MAX, |text| parse_json(text)).await?;
    no_query(&parts)?;
    if seqs.len() > POSITIONS_MAX {
        return Err(Error::new(
            Code::Malformed,
            format!("an erasure request can list at most {POSITIONS_MAX} positions"),
        )
        .into());
    }
    let retainer = &app.backend.live()?.retainer;
    let request =
        retainer.request_erasure(seqs.into_iter().collect(), retainer.origin(scope.name(), reason.clone()));
    let id = change(&app, &scope, ("request erasure", reason), request).await?;
    let mut answer = describe_erasure(&retainer.erasure(id).await?);
    if let Some(warning) = retainer.warning_of_removal() {
        answer["warnings"] = json!([warning]);
    }
    let mut response = ok(&answer)?;
    *response.status_mut() = StatusCode::ACCEPTED;
    Ok(response)
}

/// `DELETE /api/v1/erasures/{id}`
pub async fn cancel_erasure(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts) -> Reply {
    no_query(&parts)?;
    let (retainer, id) = (&app.backend.live()?.retainer, id_in_path(&parts)?);
    change(&app, &scope, ("cancel erasure", format!("request {id}")), retainer.cancel_erasure(id)).await?;
    let mut answer = describe_erasure(&retainer.erasure(id).await?);
    answer["warnings"] = retainer.warnings_after_change(id).await.into();
    ok(&answer)
}

fn id_in_path(parts: &Parts) -> Result<u64> {
    let id = parts.uri.path().rsplit('/').next().and_then(|id| id.parse().ok());
    id.ok_or_else(|| {
        Error::new(Code::Malformed, "invalid erasure request id: expected a number (the request's position)")
    })
}

fn describe_coverage(policy: &Policy, coverage: &Coverage) -> Value {
    let entry = |(pattern, Covered { streams, names, events }): (&String, &Covered)| json!({ "streams": pattern, "stream_count": streams, "names": names, "events": events });
    json!({
        "rules": Vec::from_iter(policy.rules.iter().map(|rule| &rule.streams).zip(&coverage.rules).map(entry)),
        "holds": Vec::from_iter(policy.holds.iter().map(|hold| &hold.streams).zip(&coverage.holds).map(entry)),
        "complete": coverage.is_complete,
    })
}

/// `warnings` are those of the change that has just been made.
async fn describe(retainer: &Retainer, mut warnings: Vec<String>) -> Result<Value> {
    let Status { is_on, state, released_holds, is_pending, next, waiting_for, warnings: lasting, overdue } =
        retainer.status().await?;
    warnings.retain(|warning| !lasting.contains(warning));
    warnings.extend(lasting);
    let newest = state.policy().map(|binding| binding.policy.clone()).unwrap_or_default();
    let coverage = retainer.coverage(&newest, &state.expired);
    warnings.extend_from_slice(&coverage.warnings);
    let policy =
        state.policy().map(|Binding { seq, time_ms, policy: Policy { rules, holds, origin }, .. }| {
            json!({
                "rules": rules,
                "holds": holds,
                "reason": origin.reason,
                "seq": seq,
                "time": Iso(*time_ms).to_string(),
                "by": origin.by,
                "notice_secs": origin.notice_secs,
            })
        });
    let next = next.iter().map(|Next { streams, time_ms, events, .. }| {
        json!({ "streams": streams, "time": Iso(*time_ms).to_string(), "events": events })
    });
    let released_holds = released_holds.iter().map(|(Hold { name, streams }, until_ms)| {
        json!({ "name": name, "streams": streams, "until": Iso(*until_ms).to_string() })
    });
    Ok(json!({
        "enabled": is_on,
        "policy": policy,
        "notice_until": state.notice_until_ms().map(|time_ms| Iso(time_ms).to_string()),
        "released_holds": Vec::from_iter(released_holds),
        "expired": Value::from_iter(state.expired.0.iter().map(|(pattern, horizon)| (pattern, horizon.before))),
        "next": Vec::from_iter(next),
        "open_erasures": Vec::from_iter(state.requests.keys()),
        "state": if is_pending { "pending" } else { "done" },
        "waiting_for": waiting_for,
        "overdue_secs": overdue.as_secs(),
        "coverage": describe_coverage(&newest, &coverage),
        "warnings": warnings,
    }))
}

fn summarize(ErasureStatus { id, time_ms, request, state, due_ms }: &ErasureStatus) -> Value {
    json!({
        "id": id,
        "records": request.seqs.len(),
        "by": request.origin.by,
        "time": Iso(*time_ms).to_string(),
        "reason": request.origin.reason,
        "state": state,
        "notice_until": due_ms.map(|time_ms| Iso(time_ms).to_string()),
    })
}

fn describe_erasure(erasure: &ErasureStatus) -> Value {
    let mut document = summarize(erasure);
    document["seqs"] = json!(erasure.request.seqs);
    document
}
