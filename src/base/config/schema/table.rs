//! Every section, and every setting of `Config`, a row each.

use std::time::Duration;

use super::{Effect, Held, Key, Older, field::Field};
use crate::config::{
    kind::{INT_MAX, Kind},
    profile,
};

/// A key that a field of `Config` holds; the path of the field is the key's name.
macro_rules! key {
    ($effect:ident, $section:ident $(. $field:ident)+, $kind:expr, $doc:expr) => {
        Key {
            name: concat!(stringify!($section) $(, ".", stringify!($field))+),
            kind: $kind,
            doc: $doc,
            effect: Effect::$effect,
            older: &[],
            secret: false,
            held: Held::Config {
                set: |config, value| config.$section $(.$field)+ .put(value),
                get: |config| config.$section $(.$field)+ .get(),
            },
        }
    };
}

const fn renamed(name: &'static str) -> Older {
    Older { name, scale: 1 }
}

const fn in_ticks(name: &'static str) -> Older {
    Older { name, scale: 100 }
}

const fn int(min: u64, max: u64) -> Kind {
    Kind::Int { min, max }
}

const fn size(min: u64, max: u64) -> Kind {
    Kind::Size { min, max, step: 1 }
}

const fn time(min: Duration, max: Duration) -> Kind {
    Kind::Duration { min, max }
}

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
const TIB: u64 = 1 << 40;
const HOUR: Duration = Duration::from_secs(3_600);
const MONTH_SECS: u64 = 31 * 24 * 3_600;

/// The sections, in the order they are written, with a line on each.
pub const SECTIONS: &[(&str, &str)] = &[
    ("node", "Who this node is and where it keeps its data."),
    ("network", "Addresses. Behind NAT or in a container, set advertise_http_addr and advertise_raft_addr."),
    ("pipeline", "How writes are gathered into entries; a profile sets these together."),
    ("wal", "The write-ahead log. Every write is synced before it is answered, whatever is set here."),
    ("storage", "Segments and caches."),
    ("storage.s3", "The bucket of the archive, where it is not a directory."),
    ("storage.tiering", "When segments are archived, and how."),
    ("ledger", "The log as verifiers see it."),
    ("consensus", "Raft."),
    ("cluster", "Finding and trusting the other nodes. Without a secret all of it stays on this machine."),
    ("cluster.discovery", "Finding nodes that are not listed: signed announcements by UDP, over IPv4."),
    ("security", "Web pages that may call."),
    ("security.tls", "Encryption of client connections."),
    (
        "security.auth",
        "Who may do what. While it is off, whoever reaches the HTTP port may do everything; probes are never asked.",
    ),
    (
        "security.rate_limit",
        "How often one client may ask: by its key, or else by its address. Each node counts for itself.",
    ),
    ("security.audit", "Who did what."),
    ("limits", "What one client, one request and one node may use."),
    ("logging", "Log lines go to standard error."),
    ("tracing", "OpenTelemetry traces of sampled requests."),
];

/// Every setting, by section.
pub static KEYS: &[Key] = &[
    Key {
        name: "profile",
        effect: Effect::Restart,
        kind: Kind::OneOf { names: profile::ALL, planned: &[] },
        doc: "Values to start from: balanced, low-latency, high-throughput, high-durability, low-disk or small-machine.",
        older: &[],
        secret: false,
        held: Held::Config {
            set: |config, value| config.profile.put(value),
            get: |config| config.profile.get(),
        },
    },
    key!(Restart, node.id, Kind::NodeId, "This member's id: positive, never used twice. \"node2\" means 2, and so does a StatefulSet's pod \"ledger-1\"."),
    key!(Restart, node.data_dir, Kind::Path, "Where everything the node stores is; relative to where it is started."),
    key!(
        Restart,
        node.worker_threads,
        int(0, 1_024),
        "Threads of the async runtime; 0 = half the cores, at least one."
    ),
    key!(
        Restart,
        node.adopt_embedded,
        Kind::Bool,
        "Whether a data_dir that an embedded ledger has written becomes this node's, for good."
    ),
    key!(
        Restart,
        node.bootstrap,
        Kind::Bool,
        "Whether a node without state bootstraps a new ledger if no peer belongs to one; ignored once it has state."
    ),
    key!(
        Restart,
        node.rejoin,
        Kind::Bool,
        "Whether this is a member that lost its data and comes back under a new id: it never bootstraps, and waits to \
         be let in."
    ),
    key!(
        Restart,
        network.listen_addr,
        Kind::Bind { port: "network.client_port" },
        "Address the HTTP server binds; with a port, as in \"[::1]:8001\", it sets client_port too."
    ),
    key!(Restart, network.client_port, int(0, 65_535), "Port of the HTTP server; 0 = any free one."),
    key!(
        Restart,
        network.raft_listen_addr,
        Kind::Bind { port: "network.raft_tcp_port" },
        "Address for node traffic; with a port it sets raft_tcp_port too. Beyond loopback only with a cluster.secret."
    ),
    key!(Restart, network.raft_tcp_port, int(0, 65_535), "Port for node traffic; 0 = any free one."),
    key!(
        Restart,
        network.advertise_raft_addr,
        Kind::Address,
        "HOST:PORT that the other members are told to use; empty = the bound address."
    ),
    key!(
        Restart,
        network.advertise_http_addr,
        Kind::Address,
        "HOST:PORT that clients and members are told to use; empty = the bound address."
    )
    .older(&[renamed("node.address")]),
    key!(
        Restart,
        network.monitor_addr,
        Kind::Address,
        "HOST:PORT that serves probes and metrics only, in clear text and without credentials; empty = none."
    ),
    key!(
        Live,
        network.trusted_proxies,
        Kind::Networks,
        "Proxies in front of this node, whose X-Forwarded-For says which client a request counts for."
    ),
    key!(Restart, network.grpc_port, int(0, 65_535), "A second port for gRPC and HTTP, which client_port serves too; 0 = none."),
    key!(Restart, pipeline.batch_ops_max, int(1, 1_000_000), "Operations after which an entry closes. Unless it is set, it grows up to eight times where syncs are slow."),
    key!(
        Restart,
        pipeline.batch_bytes_max,
        size(KIB, 256 * MIB),
        "Bytes after which an entry closes; one request may be larger. Unless it is set, it grows up to eight times where syncs are slow."
    ),
    key!(
        Restart,
        pipeline.batch_linger,
        time(Duration::ZERO, Duration::from_millis(100)),
        "How long a batch waits for more writes although nothing is in flight; rounded up to a millisecond."
    ),
    key!(Restart, pipeline.inflight_entries_max, int(1, 1_024), "Entries proposed and not yet applied."),
    key!(
        Restart,
        pipeline.ingest_bytes_max,
        size(64 * KIB, 64 * GIB),
        "Bytes of requests admitted and not yet answered, decoded; more get 503."
    ),
    key!(
        Restart,
        wal.io,
        Kind::OneOf { names: &["auto", "direct", "buffered", "uring"], planned: &[] },
        "Who commits: direct (O_DIRECT), buffered (fdatasync), uring (as direct, but large groups by io_uring; as \
         auto where that is forbidden), auto (direct where the disk takes it, else buffered)."
    ),
    key!(
        Restart,
        wal.file_bytes,
        Kind::Size { min: 64 * KIB, max: 4 * GIB, step: 4_096 },
        "Size of a WAL file; files are filled ahead and recycled."
    ),
    key!(
        Restart,
        wal.group_bytes_max,
        size(4 * KIB, GIB),
        "Most bytes committed by one sync, unless one entry alone is larger."
    ),
    key!(Restart, wal.tail_bytes_max, size(0, 64 * GIB), "Recent entries kept in memory for readers."),
    key!(
        Restart,
        wal.idle_close,
        time(Duration::from_millis(1), HOUR),
        "Idle time after which the last group is certified by a closing one."
    ),
    key!(
        Restart,
        wal.keep_bytes,
        size(0, 16 * TIB),
        "Log kept although its records are sealed, for members that are a little behind."
    ),
    key!(
        Restart,
        wal.keep_bytes_for_followers,
        size(0, 16 * TIB),
        "Most log that the leader keeps instead while a member that answers still needs it."
    ),
    key!(
        Restart,
        wal.disk_free_bytes_min,
        size(0, 16 * TIB),
        "Free disk space below which writes stop; reads go on. At least wal.file_bytes and 8MiB; or 0 for none."
    ),
    key!(
        Ledger,
        storage.segment_size,
        size(4 * KIB, GIB),
        "Record bytes of a segment; seeds the cluster setting of a new ledger."
    ),
    key!(
        Restart,
        storage.segment_age_max,
        time(Duration::from_millis(10), Duration::from_secs(MONTH_SECS)),
        "Time after which the leader ends a segment although it is not full."
    ),
    key!(
        Restart,
        storage.max_cache_size,
        size(0, TIB),
        "Memory of all read caches: blocks of segments, and the index's rows and blocks."
    ),
    key!(
        Restart,
        storage.unsealed_bytes_max,
        size(64 * KIB, 64 * GIB),
        "Memory of records that are not in segments yet; above it writes wait. Never less than \
         four segments."
    ),
    key!(
        Restart,
        storage.archive_dir,
        Kind::Text,
        "Directory of the archive; empty = archive in node.data_dir. Shared by all nodes, or each has its own; not with \
         a bucket."
    ),
    key!(Restart, storage.s3.bucket, Kind::Text, "Bucket of the archive; empty = it is a directory.")
        .older(&[renamed("storage.s3_bucket")]),
    key!(
        Restart,
        storage.s3.prefix,
        Kind::Text,
        "What names in the bucket begin with, without a slash at the end; empty = the bucket is the ledger's alone."
    ),
    key!(Restart, storage.s3.region, Kind::Text, "Region of the bucket; where it is not set, that of AWS_REGION. A store without regions takes any.")
        .older(&[renamed("storage.s3_region")]),
    key!(Restart, storage.s3.endpoint, Kind::Text, "URL of a store that is not AWS; where it is not set, that of AWS_ENDPOINT_URL; empty = AWS.")
        .older(&[renamed("storage.s3_endpoint")]),
    key!(
        Live,
        storage.s3.access_key_id,
        Kind::Text,
        "Access key id; empty = AWS_ACCESS_KEY_ID and its like, an AWS profile, or the role of the pod or container."
    ),
    key!(Live, storage.s3.secret_access_key, Kind::Text, "Secret access key, with the id or not at all.").secret(),
    key!(
        Restart,
        storage.s3.path_style,
        Kind::Bool,
        "Bucket in the path instead of the host, as most stores that are not AWS want it."
    ),
    key!(
        Restart,
        storage.tiering.enable_auto_archival,
        Kind::Bool,
        "Whether the leader copies sealed segments to the archive. Without it nothing more is evicted; evicted \
         segments are still read from the archive."
    ),
    key!(
        Restart,
        storage.tiering.local_bytes_max,
        size(0, 1_024 * TIB),
        "Bytes of segments on this node's disk above which archived ones are evicted, the oldest first; their \
         records are read from the archive then. 0 = no eviction. Set it on all members: nothing is evicted before each has \
         marked the archive as its own, too."
    ),
    key!(
        Restart,
        storage.tiering.age_threshold_secs,
        int(0, INT_MAX),
        "Age of a segment's newest record before which it is not evicted."
    ),
    key!(
        Restart,
        storage.tiering.archival_check_interval_secs,
        int(1, INT_MAX),
        "The longest wait before a failed upload or eviction is retried."
    ),
    key!(
        Restart,
        storage.tiering.audit_interval_secs,
        int(1, INT_MAX),
        "How often the leader reads the archive's whole manifest again and looks for each object, to put back what is \
         gone: a request for each segment."
    ),
    key!(
        Restart,
        storage.tiering.enable_compression,
        Kind::Bool,
        "Whether archived segments are compressed, block by block."
    ),
    key!(Restart, storage.tiering.compression_level, int(0, 9), "0 = copy the blocks as they were sealed; 1 to 9 = compress them again at this zstd level."),
    key!(
        Restart,
        storage.tiering.max_lag_secs,
        int(1, MONTH_SECS),
        "While segments are archived: time after which one ends although it is not full, where \
         storage.segment_age_max is longer."
    ),
    key!(
        Restart,
        storage.tiering.cache_disk_size,
        size(0, 1_024 * TIB),
        "Disk for copies of blocks that were read from the archive; 0 = none. It is empty after a start."
    ),
    key!(
        Restart,
        ledger.origin,
        Kind::Text,
        "Name of the log in its signed checkpoints, a URL without scheme for a public one; empty = made of the \
         cluster's id. Never change it: verifiers know the log by it."
    ),
    key!(
        Restart,
        ledger.witnesses,
        Kind::Texts,
        "Witnesses that the leader has checkpoints cosigned by, each \"KEY URL\", the same on all members. None of them \
         holds up a write."
    ),
    key!(
        Restart,
        consensus.election_timeout_ms,
        int(30, 600_000),
        "A leader that was not heard for twice this is replaced, half of this later at most; at least three heartbeats."
    )
    .older(&[in_ticks("consensus.election_timeout")]),
    key!(Restart, consensus.heartbeat_interval_ms, int(10, 200_000), "Time between heartbeats.")
        .older(&[in_ticks("consensus.heartbeat_timeout")]),
    key!(Restart, consensus.max_payload_entries, int(1, 100_000), "Entries of one append message.")
        .older(&[renamed("consensus.max_log_entries")]),
    key!(
        Restart,
        consensus.leader_patience,
        time(Duration::from_millis(1), Duration::from_secs(60)),
        "How long a read or write is kept waiting, instead of refused, while a leader is being elected."
    ),
    key!(
        Live,
        cluster.secret,
        Kind::Text,
        "What nodes prove to know to each other, the same text on all of them; empty = none, and then they talk on \
         loopback only."
    )
    .secret(),
    key!(Live, cluster.old_secrets, Kind::Texts, "Secrets that are accepted too, while the secret is being changed.").secret(),
    key!(
        Restart,
        cluster.encryption,
        Kind::OneOf { names: &["auto", "required"], planned: &[] },
        "Members with a secret talk by TLS. auto allows clear text with members of a release without TLS until all are \
         upgraded; required never does."
    ),
    key!(
        Restart,
        cluster.peers,
        Kind::Addresses,
        "Raft addresses of the other nodes; this node's own may be among them."
    ),
    key!(
        Restart,
        cluster.bootstrap_expect,
        int(1, 1_024),
        "Nodes that have to find each other before they bootstrap a cluster; 1 = one node bootstraps alone, and \
         those with peers or discovery join it."
    ),
    key!(
        Restart,
        cluster.catch_up_bytes_per_sec,
        size(64 * KIB, 1_024 * GIB),
        "How fast this node takes segments from another member while it is far behind, in bytes a second: less slows \
         that member and a shared disk less, more is done sooner."
    ),
    key!(
        Restart,
        cluster.discovery.enabled,
        Kind::Bool,
        "Whether this node announces itself and listens for others."
    ),
    key!(
        Restart,
        cluster.discovery.port,
        int(1, 65_520),
        "First of 16 UDP ports, so that 16 nodes of one machine have one each; the same on all nodes."
    ),
    key!(
        Restart,
        cluster.discovery.addresses,
        Kind::Addresses,
        "Where announcements go, broadcast addresses included, each with the 15 ports after it; empty = \
         255.255.255.255 and loopback on `port`, and without a secret loopback alone."
    ),
    key!(
        Restart,
        cluster.discovery.interval,
        time(Duration::from_millis(10), Duration::from_secs(60)),
        "Time between announcements; a node is forgotten after five without one."
    ),
    key!(Restart, security.tls.enabled, Kind::Bool, "Whether the client port speaks TLS; `scribe certs init` makes the files."),
    key!(Live, security.tls.cert_path, Kind::Text, "The node's certificate chain, PEM. Changed files are taken up by themselves."),
    key!(Live, security.tls.key_path, Kind::Text, "The certificate's private key, PEM, not encrypted."),
    key!(Live, security.tls.ca_cert_path, Kind::Text, "CAs of client certificates, PEM; empty = clients are not asked for one."),
    key!(Live, security.tls.require_client_cert, Kind::Bool, "Whether a handshake without a client certificate fails."),
    key!(Live, security.tls.crl_path, Kind::Text, "Lists of revoked client certificates, PEM; empty = none."),
    key!(
        Live,
        security.tls.plain,
        Kind::OneOf { names: &["refuse", "loopback", "allow"], planned: &[] },
        "Clear HTTP beside TLS on the same port: refuse, loopback (from this machine only) or allow. Without TLS, allow \
         lets clients send keys over a trusted network."
    ),
    key!(
        Live,
        security.auth.enabled,
        Kind::Bool,
        "Whether clients need a key; all nodes of a cluster the same, or the one that asks nobody opens it."
    ),
    key!(
        Live,
        security.auth.public,
        Kind::SomeOf { names: &["proofs", "metrics"] },
        "What is shown without a key: proofs (short keys and values can be guessed from them), metrics."
    ),
    key!(
        Live,
        security.auth.certificates,
        Kind::Texts,
        "Grants of client certificates, each CN=NAME:GRANTS, DNS=NAME:GRANTS or URI=NAME:GRANTS; others have none."
    ),
    key!(
        Live,
        security.auth.api_keys,
        Kind::Texts,
        "Keys, each NAME:GRANTS:KEY, as `scribe access generate` prints them; KEY may be sha256:HEX. Grants are \
         read-only, read-write (which may not delete), delete, append, admin, monitor, proofs, evidence, joined by +, and \
         bounded to keys that begin with PREFIX by @PREFIX."
    )
    .secret(),
    key!(
        Live,
        security.auth.api_keys_path,
        Kind::Text,
        "File with more of them, one a line, or JSON as in {\"KEY\": \"read-only\"}; empty = none."
    ),
    key!(
        Live,
        security.auth.jwks_path,
        Kind::Text,
        "File with the JSON Web Key Set of an identity provider whose bearer tokens are accepted; empty = none."
    ),
    key!(Live, security.auth.issuer, Kind::Text, "What the claim iss of a token has to be."),
    key!(Live, security.auth.audience, Kind::Text, "What the claim aud of a token has to be or to list."),
    key!(
        Live,
        security.auth.roles_claim,
        Kind::Text,
        "The claim that lists a token's grants; dots lead into objects, as in realm_access.roles."
    ),
    key!(
        Live,
        security.rate_limit.max_requests,
        int(0, u32::MAX as u64),
        "Requests of one client in a window; 0 = no limit. Probes are never limited; a wrong key counts as ten."
    ),
    key!(Live, security.rate_limit.window_secs, int(1, MONTH_SECS), "Length of the window."),
    key!(
        Live,
        security.rate_limit.burst_size,
        int(0, u32::MAX as u64),
        "How many of them may come at once; the others are allowed evenly over the window. 0 = all."
    ),
    key!(
        Live,
        security.rate_limit.max_bytes,
        size(0, 1_024 * TIB),
        "Bytes of one client's request and response bodies in a window; 0 = no limit. No request is cut: the next is refused."
    ),
    key!(
        Live,
        security.rate_limit.max_connections,
        int(0, 1_000_000),
        "Open connections of one address, unless it is in network.trusted_proxies; 0 = no limit."
    ),
    key!(
        Live,
        security.cors_origins,
        Kind::Texts,
        "Origins such as https://app.example whose pages may read and write through a browser."
    ),
    key!(Live, security.audit.enabled, Kind::Bool, "Whether audit events are logged, with the target audit."),
    key!(
        Live,
        security.audit.ledger,
        Kind::Bool,
        "Whether audit events become records of the ledger too, for `scribe audit`. They take positions and stay for ever."
    ),
    key!(
        Live,
        limits.max_batch_request_bytes,
        size(KIB, GIB),
        "Largest bulk request, decoded; at most pipeline.ingest_bytes_max."
    ),
    key!(Live, limits.max_connections, int(1, 1_000_000), "Open client connections."),
    key!(
        Live,
        limits.max_requests_per_client_per_sec,
        int(0, u32::MAX as u64),
        "Requests a second from one client; 0 = unlimited. security.rate_limit says the same for any window: set one of the two."
    ),
    key!(
        Live,
        limits.read_timeout,
        time(Duration::from_millis(10), HOUR),
        "How long a client may take to send a request's head, or to let its body pause."
    ),
    key!(
        Restart,
        limits.write_timeout,
        time(Duration::from_millis(10), HOUR),
        "How long a write may wait for its outcome before it is answered 504."
    ),
    key!(
        Ledger,
        limits.idempotency_window_secs,
        int(1, MONTH_SECS),
        "How long an idempotency outcome is kept; seeds the cluster setting of a new ledger."
    ),
    key!(
        Ledger,
        limits.idempotency_keys_max,
        int(1, 100_000_000),
        "How many idempotency outcomes are kept; seeds the cluster setting of a new ledger."
    ),
    key!(
        Restart,
        limits.clock_skew_max_ms,
        int(1, MONTH_SECS * 1_000),
        "How far the clock may differ from those of most members, or from ledger time, before that is taken for a fault: health then warns, and a member whose clock is wrong hands leadership over."
    ),
    key!(
        Restart,
        limits.shutdown_timeout,
        time(Duration::ZERO, HOUR),
        "How long a stopping node waits for requests under way."
    ),
    key!(
        Live,
        logging.level,
        Kind::LogFilter,
        "off, error, warn, info, debug, trace, or directives as RUST_LOG takes them."
    ),
    key!(Restart, logging.format, Kind::OneOf { names: &["text", "json"], planned: &[] }, "text or json."),
    key!(
        Restart,
        logging.slow_request,
        time(Duration::ZERO, HOUR),
        "A request that takes the server longer is logged, with what it waited for; 0 = none is."
    ),
    key!(Restart, tracing.endpoint, Kind::Text, "URL of a collector that takes OTLP over HTTP, such as http://127.0.0.1:4318; empty = no traces."),
    key!(Restart, tracing.sample_one_in, int(0, 1_000_000_000), "One in so many requests is traced, unless its traceparent header decides; 0 = none."),
    key!(Restart, tracing.headers, Kind::Texts, "Headers for the collector, each NAME=VALUE.").secret(),
];
