//! One audit event, as a log line and as JSON for the ledger. It never holds a key, a value or credentials.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use ipnet::IpNet;
use serde_json::{Value, json};
use types::{NodeId, TimestampMs};

/// The `tracing` target of audit lines.
pub const TARGET: &str = "audit";

/// The kind of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AuditEvent {
    /// Credentials were accepted.
    AuthSuccess,
    /// Credentials were missing or wrong.
    AuthFailure,
    /// A client lacked a grant.
    AuthzFailure,
    /// A client was over its limit.
    RateLimitExceeded,
    /// Records were read.
    DataRead,
    /// Values were written.
    DataWrite,
    /// Tombstones were written.
    DataDelete,
    /// An API key was created, rotated or revoked.
    KeyChange,
    /// The cluster's members were changed.
    MemberChange,
    /// The configuration was reloaded.
    ConfigChange,
    /// Something happened to the node itself.
    SystemEvent,
    /// The retention policy was set, or an erasure was requested or cancelled.
    RetentionChange,
}

impl AuditEvent {
    /// The names of all kinds, in their order.
    pub const NAMES: [&str; 12] = [
        "auth_success",
        "auth_failure",
        "authz_failure",
        "rate_limit_exceeded",
        "data_read",
        "data_write",
        "data_delete",
        "key_change",
        "member_change",
        "config_change",
        "system_event",
        "retention_change",
    ];

    /// The field `event`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        Self::NAMES[self as usize]
    }
}

/// Who did what to what, and how it ended.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Event {
    /// Its kind.
    pub event: AuditEvent,
    /// The name of the identity.
    pub user: Option<String>,
    /// The client's address.
    pub address: Option<IpAddr>,
    /// What was done or tried.
    pub action: String,
    /// The route, setting, API key or member concerned.
    pub resource: Option<String>,
    /// `success`, `failure` or `unknown`.
    pub outcome: String,
    /// Details for people.
    pub message: Option<String>,
    /// How many requests or records the event stands for.
    pub count: Option<u64>,
    /// No record that it counts is before this position.
    pub first_seq: Option<u64>,
    /// No record that it counts is behind this position.
    pub last_seq: Option<u64>,
    /// The streams that were read, by purpose.
    pub streams: BTreeMap<&'static str, BTreeSet<String>>,
}

impl Event {
    /// Something that succeeded.
    #[must_use]
    pub fn new(event: AuditEvent, action: &str) -> Self {
        Self {
            event,
            user: None,
            address: None,
            action: action.into(),
            resource: None,
            outcome: "success".into(),
            message: None,
            count: None,
            first_seq: None,
            last_seq: None,
            streams: BTreeMap::new(),
        }
    }

    /// Sets the user.
    #[must_use]
    pub fn by(self, user: Option<&str>) -> Self {
        Self { user: user.map(Into::into), ..self }
    }

    /// Sets the resource.
    #[must_use]
    pub fn on(self, resource: impl ToString) -> Self {
        Self { resource: Some(resource.to_string()), ..self }
    }

    /// Sets the message.
    #[must_use]
    pub fn saying(self, message: impl Into<String>) -> Self {
        Self { message: Some(message.into()), ..self }
    }

    /// Sets the outcome `failure`.
    #[must_use]
    pub fn failed(self) -> Self {
        Self { outcome: "failure".into(), ..self }
    }

    /// Sets the outcome `unknown`.
    #[must_use]
    pub fn unconfirmed(self) -> Self {
        Self { outcome: "unknown".into(), ..self }
    }

    /// As in `export: a; search: a b`.
    fn streams_in_words(&self) -> Option<String> {
        let purposes = self
            .streams
            .iter()
            .map(|(purpose, names)| names.iter().fold(format!("{purpose}:"), |text, name| text + " " + name));
        purposes.reduce(|text, more| text + "; " + &more)
    }

    pub(super) fn log(&self) {
        // Text logs escape all fields but this one.
        let message = self.message.as_ref().map(|message| message.replace(char::is_control, " "));
        tracing::event!(
            target: TARGET,
            tracing::Level::INFO,
            event = self.event.name(),
            user = self.user.as_deref(),
            address = self.address.map(tracing::field::display),
            action = self.action.as_str(),
            resource = self.resource.as_deref(),
            outcome = self.outcome.as_str(),
            count = self.count,
            first_seq = self.first_seq,
            last_seq = self.last_seq,
            streams = self.streams_in_words(),
            message = message.as_deref(),
        );
    }

    /// The ledger never forgets, so it gets a client's network and not its address.
    pub(super) fn for_ledger(&self, time_ms: TimestampMs, node_id: NodeId) -> String {
        let network = self.address.map(|address| address.to_canonical()).map(|address| {
            IpNet::new_assert(address, if address.is_ipv4() { 24 } else { 48 }).trunc().to_string()
        });
        let mut event = json!({
            "time_ms": time_ms, "node_id": node_id, "event": self.event.name(), "user": self.user, "address": network,
            "action": self.action, "resource": self.resource, "outcome": self.outcome, "message": self.message,
            "count": self.count, "first_seq": self.first_seq, "last_seq": self.last_seq,
            "streams": Some(&self.streams).filter(|streams| !streams.is_empty()),
        });
        if let Value::Object(fields) = &mut event {
            fields.retain(|_, value| !value.is_null());
        }
        event.to_string()
    }
}

/// Logs an event of a program that uses this library, in the form of the server's own.
pub fn audit_log(
    event: AuditEvent,
    user: Option<&str>,
    action: &str,
    resource: Option<&str>,
    outcome: &str,
    message: Option<&str>,
) {
    let (resource, message) = (resource.map(Into::into), message.map(Into::into));
    Event { resource, outcome: outcome.into(), message, ..Event::new(event, action).by(user) }.log();
}
