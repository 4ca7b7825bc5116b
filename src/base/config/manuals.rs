//! Keys of the published manuals that have another name here, or none because what they ask for is always so.
//!
//! A file written after a manual has to start a node. Each such key is accepted and noted, so that the file can be put
//! right; what asks for something that is not done here is refused. Names of other systems are [`foreign`](super::foreign).

use super::{kind::Raw, schema::environment_name};

/// What a key of a manual means here.
#[derive(Clone, Copy, Debug)]
pub enum Meaning {
    /// The same as this key, once its value is counted as that one counts.
    Key(&'static str, Unit),
    /// The feature is always on here.
    Always(&'static str),
    /// Nothing needs to be set, whatever is.
    Nothing(&'static str),
    /// Only this value is supported.
    Only(&'static str, &'static str),
    /// The feature is on wherever this key is set.
    Switch(&'static str),
}

/// How a value is written in the manuals.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Unit {
    /// As here.
    Same,
    /// A plain number counts MiB.
    Mebibytes,
    /// A plain number counts milliseconds.
    Milliseconds,
    /// Whether log lines are JSON.
    IsJson,
}

use Meaning::{Always, Key, Nothing, Only, Switch};

const TO_STANDARD_ERROR: &str =
    "log lines go to standard error; use your service manager to store and rotate them";
const LONGEST: &str = "the maximum election timeout is derived from consensus.election_timeout_ms";
const SNAPSHOT: &str = "segments replace snapshots; see storage.segment_size and storage.segment_age_max";
const DISCOVERY: &str = "for discovery, set cluster.discovery.enabled to true and cluster.bootstrap_expect to the initial number of nodes; \
     otherwise each node creates its own ledger";
const STORE: &str = "S3 connections, retries and timeouts are managed automatically";
const CONNECTIONS: &str = "see [limits] for connection limits and timeouts";

const KEYS: &[(&str, Meaning)] = &[
    ("node.http_addr", Key("network.listen_addr", Unit::Same)),
    ("node.metadata", Nothing("nodes have only an ID and store no other metadata")),
    ("logging.structured", Key("logging.format", Unit::IsJson)),
    ("storage.enable_wal", Always("every write goes through the write-ahead log")),
    ("storage.sync_writes", Always("writes are always synced before they are answered")),
    ("storage.block_cache_size", Key("storage.max_cache_size", Unit::Mebibytes)),
    ("storage.write_buffer_size", Key("storage.unsealed_bytes_max", Unit::Mebibytes)),
    ("raft.heartbeat_interval", Key("consensus.heartbeat_interval_ms", Unit::Same)),
    ("raft.election_timeout_min", Key("consensus.election_timeout_ms", Unit::Same)),
    ("raft.election_timeout_max", Nothing(LONGEST)),
    ("raft.max_append_entries", Key("consensus.max_payload_entries", Unit::Same)),
    ("raft.max_inflight_requests", Key("pipeline.inflight_entries_max", Unit::Same)),
    ("raft.snapshot_policy.enable_auto_snapshot", Always("segments are sealed automatically")),
    ("consensus.snapshot_logs_since_last", Nothing(SNAPSHOT)),
    (
        "consensus.max_in_snapshot_log_to_keep",
        Nothing("use wal.keep_bytes to set how much of the write-ahead log is kept"),
    ),
    ("rate_limit.enabled", Switch("security.rate_limit.max_requests")),
    ("security.rate_limit.enabled", Switch("security.rate_limit.max_requests")),
    (
        "security.rate_limit.limit_by",
        Nothing("clients are identified by API key name, or else by IP address"),
    ),
    ("security.rate_limit.distributed", Only("false", "each node enforces rate limits separately")),
    ("rate_limit.max_requests", Key("security.rate_limit.max_requests", Unit::Same)),
    ("rate_limit.window_secs", Key("security.rate_limit.window_secs", Unit::Same)),
    ("rate_limit.burst_size", Key("security.rate_limit.burst_size", Unit::Same)),
    ("auth.enabled", Key("security.auth.enabled", Unit::Same)),
    ("auth.api_keys_file", Key("security.auth.api_keys_path", Unit::Same)),
    ("security.auth.api_keys_file", Key("security.auth.api_keys_path", Unit::Same)),
    (
        "security.auth.method",
        Only("api_key", "the authentication method follows from the credentials that a client sends"),
    ),
    ("security.auth.session_timeout", Nothing("there are no sessions; clients send a key with each request")),
    ("security.auth.enable_key_rotation", Only("false", "use `scribe access rotate` to rotate a key")),
    ("security.auth.key_rotation_interval", Nothing("use `scribe access rotate` to rotate a key")),
    ("network.raft_port", Key("network.raft_tcp_port", Unit::Same)),
    ("network.consensus_port", Key("network.raft_tcp_port", Unit::Same)),
    ("network.max_connections", Key("limits.max_connections", Unit::Same)),
    ("network.connection_timeout", Nothing(CONNECTIONS)),
    ("network.keepalive_timeout", Nothing(CONNECTIONS)),
    ("network.seed_peers", Nothing(DISCOVERY)),
    ("discovery.cluster_secret", Key("cluster.secret", Unit::Same)),
    ("discovery", Nothing(DISCOVERY)),
    ("storage.flush_interval_ms", Nothing("writes are always synced before they are answered")),
    ("storage.storage_mode", Nothing("use the profile setting to tune the node")),
    ("storage.enable_s3", Switch("storage.s3.bucket")),
    ("storage.archive_age_threshold", Key("storage.tiering.age_threshold_secs", Unit::Same)),
    ("storage.buffer_size", Nothing("records in memory are bounded by storage.unsealed_bytes_max")),
    ("storage.segment_size_limit", Key("storage.segment_size", Unit::Same)),
    ("storage.s3.access_key", Key("storage.s3.access_key_id", Unit::Same)),
    ("storage.s3.secret_key", Key("storage.s3.secret_access_key", Unit::Same)),
    ("storage.s3.pool_size", Nothing(STORE)),
    ("storage.s3.timeout_secs", Nothing(STORE)),
    ("storage.s3.max_retries", Nothing(STORE)),
    ("consensus.peers", Key("cluster.peers", Unit::Same)),
    ("consensus.election_timeout_min", Key("consensus.election_timeout_ms", Unit::Same)),
    ("consensus.election_timeout_max", Nothing(LONGEST)),
    ("consensus.raft_batch_size", Key("consensus.max_payload_entries", Unit::Same)),
    ("consensus.snapshot_threshold", Nothing(SNAPSHOT)),
    ("consensus.auto_compact", Always("the write-ahead log is truncated automatically after each segment")),
    ("logging.enable_audit", Key("security.audit.enabled", Unit::Same)),
    ("logging.enable_console", Always(TO_STANDARD_ERROR)),
    ("logging.enable_file", Only("false", TO_STANDARD_ERROR)),
    ("logging.log_dir", Nothing(TO_STANDARD_ERROR)),
    ("logging.log_file_prefix", Nothing(TO_STANDARD_ERROR)),
    ("logging.max_log_size", Nothing(TO_STANDARD_ERROR)),
    ("logging.keep_logs", Nothing(TO_STANDARD_ERROR)),
    ("performance.worker_threads", Key("node.worker_threads", Unit::Same)),
    ("performance.batch_size", Nothing("batches grow automatically while the disk is busy")),
    ("performance.max_concurrency", Nothing(CONNECTIONS)),
    ("performance.enable_pipelining", Always("replication is always pipelined")),
    ("performance.connection_pool_size", Nothing(CONNECTIONS)),
    ("performance.idle_timeout", Nothing(CONNECTIONS)),
    ("network.request_timeout", Key("limits.write_timeout", Unit::Milliseconds)),
    ("network.connect_timeout", Nothing("members stay connected and reconnect automatically")),
];

/// What a name from a manual means here. Whatever stands below one that needs nothing needs nothing either.
#[must_use]
pub fn meaning(name: &str) -> Option<Meaning> {
    let is_below = |known: &str| name.strip_prefix(known).is_some_and(|rest| rest.starts_with('.'));
    KEYS.iter()
        .find(|(known, meaning)| *known == name || matches!(meaning, Nothing(_)) && is_below(known))
        .map(|(_, meaning)| *meaning)
}

/// A value of one of our own keys, which manuals call something else.
#[must_use]
pub fn value(name: &str, raw: &Raw) -> Option<Raw> {
    let (Raw::Text(text) | Raw::Untyped(text)) = raw else { return None };
    (name == "logging.format" && ["console", "pretty"].contains(&&**text)).then(|| Raw::Text("text".into()))
}

/// The name from a manual that a variable would stand for.
#[must_use]
pub fn by_variable(variable: &str) -> Option<&'static str> {
    KEYS.iter().map(|(known, _)| *known).find(|known| environment_name(known) == variable)
}

/// Whether a value asks for the opposite of what is always so.
#[must_use]
pub fn is_off(raw: &Raw) -> bool {
    match raw {
        Raw::Bool(on) => !on,
        Raw::Untyped(text) | Raw::Text(text) => ["false", "off", "no", "0"].contains(&text.trim()),
        Raw::Int(number) => *number == 0,
        Raw::List(_) | Raw::Other(_) => false,
    }
}

impl Unit {
    /// The value as the key here takes it. What is no number, or so large that it can only count bytes, stays.
    #[must_use]
    pub fn convert(self, raw: &Raw) -> Raw {
        let number = match raw {
            Raw::Int(number) => u64::try_from(*number).ok(),
            Raw::Untyped(text) => text.parse().ok(),
            _ => None,
        };
        match (self, raw, number) {
            (Self::Mebibytes, _, Some(number @ 1..1_048_576)) => Raw::Text(format!("{number}MiB")),
            (Self::Milliseconds, _, Some(number)) => Raw::Text(format!("{number}ms")),
            (Self::IsJson, Raw::Bool(_) | Raw::Untyped(_), _) => {
                Raw::Text(if is_off(raw) { "text" } else { "json" }.into())
            }
            _ => raw.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{foreign::foreign, schema::find};

    #[test]
    fn every_name_is_here_once_and_every_name_offered_exists() {
        for (name, meaning) in KEYS {
            assert!(find(name).is_none() && foreign(name).is_none(), "{name}");
            let offered = match meaning {
                Key(key, _) => key,
                Always(why) | Nothing(why) | Only(_, why) => why,
                Switch(key) => key,
            };
            for word in offered.split([' ', ',']).filter(|word| word.contains('.')) {
                assert!(find(word).is_some(), "{name}: {word}");
            }
        }
    }

    #[test]
    fn values_are_counted_as_the_manuals_count() {
        let of = |unit: Unit, raw: Raw| unit.convert(&raw);
        assert_eq!(of(Unit::Mebibytes, Raw::Int(512)), Raw::Text("512MiB".into()));
        assert_eq!(of(Unit::Mebibytes, Raw::Int(1 << 30)), Raw::Int(1 << 30), "nobody has a pebibyte");
        assert_eq!(of(Unit::Mebibytes, Raw::Text("1GiB".into())), Raw::Text("1GiB".into()));
        assert_eq!(of(Unit::Milliseconds, Raw::Untyped("5000".into())), Raw::Text("5000ms".into()));
        assert_eq!(of(Unit::IsJson, Raw::Bool(true)), Raw::Text("json".into()));
        assert_eq!(of(Unit::IsJson, Raw::Untyped("false".into())), Raw::Text("text".into()));
    }
}
