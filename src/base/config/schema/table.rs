//! Every section, and every setting, a row each.

use std::time::Duration;

use super::{Effect, Key, Older, field::Field};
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
            set: |config, value| config.$section $(.$field)+ .put(value),
            get: |config| config.$section $(.$field)+ .get(),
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
const YEAR_SECS: u64 = 366 * 24 * 3_600;

/// The sections, in the order they are written, with a line on each.
pub const SECTIONS: &[(&str, &str)] = &[
    ("node", "Node identity, data directory and resources."),
    ("network", "Addresses. Behind NAT or in a container, set advertise_http_addr and advertise_raft_addr."),
    (
        "pipeline",
        "Batching of writes. Each batch becomes one entry of the write-ahead log. Profiles tune these settings together.",
    ),
    (
        "wal",
        "The write-ahead log (WAL). Every write is synced to disk before it is acknowledged, regardless of these settings.",
    ),
    ("storage", "Segments (the files that store records) and caches."),
    ("storage.s3", "S3 bucket for the archive, as an alternative to storage.archive_dir."),
    ("storage.tiering", "Archiving of segments, and their eviction from the local disk."),
    ("ledger", "Checkpoints, proofs and retention."),
    ("consensus", "Raft."),
    (
        "cluster",
        "Cluster membership and peer authentication. Without cluster.secret, peer traffic is limited to loopback.",
    ),
    ("cluster.discovery", "Automatic peer discovery, using signed UDP announcements over IPv4."),
    ("security", "Cross-origin access from browsers (CORS)."),
    ("security.tls", "Encryption of client connections."),
    (
        "security.auth",
        "Authentication and permissions. While disabled, anyone who can reach the HTTP port has full access. Health \
         probes never need credentials.",
    ),
    (
        "security.oidc",
        "Sign-in with an OpenID Connect provider, behind a proxy such as oauth2-proxy. See docs/sign-in.md.",
    ),
    (
        "security.rate_limit",
        "Rate limits per client, identified by API key or else by IP address. Each node enforces the limits separately.",
    ),
    ("security.audit", "The node's own audit log."),
    ("limits", "Resource limits and timeouts."),
    ("logging", "Log lines go to standard error."),
    ("tracing", "OpenTelemetry traces of sampled requests."),
];

/// Every setting, by section.
pub static KEYS: &[Key] = &[
    Key {
        name: "profile",
        effect: Effect::Live,
        kind: Kind::OneOf { names: profile::ALL },
        doc: "Tuning profile that provides the defaults: balanced, low-latency, high-throughput, high-durability, \
             low-disk, small-machine, fast-failover, multi-region, or a TOML file of your own. Some of its settings may \
             need a restart.",
        older: &[],
        secret: false,
        set: |config, value| config.profile.put(value),
        get: |config| config.profile.get(),
    },
    key!(Restart, node.id, Kind::NodeId, "Unique node ID, a positive integer that must never be reused. Names are accepted too: \"node2\" means 2, and \
         so does the StatefulSet pod name \"ledger-1\", because pods count from 0."),
    key!(Restart, node.data_dir, Kind::Path, "Directory for the node's data. A relative path is resolved from the working directory."),
    key!(
        Restart,
        node.worker_threads,
        int(0, 1_024),
        "Number of async worker threads; 0 = half the CPU cores, at least one."
    ),
    key!(
        Restart,
        node.adopt_embedded,
        Kind::Bool,
        "Permanently convert node.data_dir for use by this node, if it was written by an embedded ledger."
    ),
    key!(
        Restart,
        node.bootstrap,
        Kind::Bool,
        "Create a new ledger on the first start, unless a peer already belongs to one. Ignored once the node has state."
    ),
    key!(
        Restart,
        node.rejoin,
        Kind::Bool,
        "Never create a new ledger; wait to join the existing cluster. Use this with a new node.id after a member has \
         lost its data."
    ),
    key!(
        Restart,
        node.memory_limit,
        size(0, 1_024 * TIB),
        "Memory limit of the node. Memory budgets, thread counts and default buffer and cache sizes are derived from \
         it. 0 = use the cgroup limit or the machine's memory, whichever is less. Set this if the node cannot detect \
         its limit."
    ),
    key!(
        Restart,
        network.listen_addr,
        Kind::Bind { port: "network.client_port" },
        "Listen address for clients. If it includes a port, as in \"[::1]:8001\", it also sets network.client_port."
    ),
    key!(Restart, network.client_port, int(0, 65_535), "Listen port for HTTP and gRPC clients; 0 = pick a free port."),
    key!(
        Restart,
        network.raft_listen_addr,
        Kind::Bind { port: "network.raft_tcp_port" },
        "Listen address for Raft peer traffic. If it includes a port, it also sets network.raft_tcp_port. A \
         non-loopback address requires cluster.secret."
    ),
    key!(Restart, network.raft_tcp_port, int(0, 65_535), "Listen port for Raft peer traffic; 0 = pick a free port."),
    key!(
        Restart,
        network.advertise_raft_addr,
        Kind::Address,
        "Raft address (HOST:PORT) to advertise to other members; empty = the listen address."
    ),
    key!(
        Restart,
        network.advertise_http_addr,
        Kind::Address,
        "HTTP address (HOST:PORT) to advertise to clients and other members; empty = the listen address."
    )
    .older(&[renamed("node.address")]),
    key!(
        Restart,
        network.monitor_addr,
        Kind::Address,
        "Extra listen address (HOST:PORT) that serves only health probes and metrics, without TLS or authentication; \
         empty = disabled."
    ),
    key!(
        Live,
        network.trusted_proxies,
        Kind::Networks,
        "Addresses or networks of proxies whose X-Forwarded-For header is trusted to identify the client."
    ),
    key!(Restart, network.grpc_port, int(0, 65_535), "Additional client port. Like network.client_port, it serves both gRPC and HTTP. 0 = disabled."),
    key!(Live, pipeline.batch_ops_max, int(1, 1_000_000), "Maximum number of operations in a write batch. If not set, the limit grows to up to 8 times the default when \
         disk syncs are slow."),
    key!(
        Live,
        pipeline.batch_bytes_max,
        size(KIB, 256 * MIB),
        "Maximum size of a write batch; a single request may exceed it. If not set, the limit grows to up to 8 times \
         the default when disk syncs are slow."
    ),
    key!(
        Live,
        pipeline.batch_linger,
        time(Duration::ZERO, Duration::from_millis(100)),
        "How long to wait for more writes before committing a batch, when no other batch is in flight. Rounded up to a \
         millisecond."
    ),
    key!(Live, pipeline.inflight_entries_max, int(1, 1_024), "Maximum number of write batches in flight (proposed but not yet applied). Unless this is set, four or more processors allow 16 MiB of large batches."),
    key!(
        Restart,
        pipeline.ingest_bytes_max,
        size(64 * KIB, 64 * GIB),
        "Maximum total size of the write requests in progress, after decoding. Further requests get HTTP 503."
    ),
    key!(
        Restart,
        wal.io,
        Kind::OneOf { names: &["auto", "direct", "buffered", "uring"] },
        "I/O method for WAL writes: direct (O_DIRECT), buffered (fdatasync), uring or auto. auto uses direct if the \
         file system supports it, otherwise buffered. uring is direct with io_uring for large writes, and falls back to \
         auto if io_uring is unavailable."
    ),
    key!(
        Restart,
        wal.file_bytes,
        Kind::Size { min: 64 * KIB, max: 4 * GIB, step: 4_096 },
        "Size of each WAL file. Files are preallocated and reused."
    ),
    key!(
        Live,
        wal.group_bytes_max,
        size(4 * KIB, GIB),
        "Maximum bytes written to the WAL per disk sync; a single entry may exceed it."
    ),
    key!(Restart, wal.tail_bytes_max, size(0, 64 * GIB), "Maximum memory for caching recent WAL entries."),
    key!(
        Restart,
        wal.idle_close,
        time(Duration::from_millis(1), HOUR),
        "Idle time after which the WAL marks its last write as complete, so that recovery can distinguish corruption \
         from an interrupted write."
    ),
    key!(
        Restart,
        wal.keep_bytes,
        size(0, 16 * TIB),
        "Amount of WAL to keep after its records are stored in segments, so that lagging members can catch up from it."
    ),
    key!(
        Restart,
        wal.keep_bytes_for_followers,
        size(0, 16 * TIB),
        "Maximum amount of WAL that the leader keeps for a reachable follower that still needs it. Overrides \
         wal.keep_bytes in that case."
    ),
    key!(
        Restart,
        wal.disk_free_bytes_min,
        size(0, 16 * TIB),
        "Minimum free disk space. Below it, writes are rejected and reads still work. Must be at least wal.file_bytes \
         plus 8MiB; 0 = no minimum."
    ),
    key!(
        Restart,
        wal.compression,
        Kind::OneOf { names: &["auto", "on", "off"] },
        "Compress WAL entries with zstd, on disk and between members: auto, on or off. With auto, a single node with up \
         to three processors compresses only entries of 64 KiB or more."
    ),
    key!(
        Restart,
        storage.segment_size,
        size(4 * KIB, GIB),
        "Target size of a segment, in bytes of records. Applies to the whole cluster. An existing ledger adopts a larger \
         size once every member has it set and has the memory for it, and never a smaller one."
    ),
    key!(
        Restart,
        storage.segment_age_max,
        time(Duration::from_millis(10), Duration::from_secs(MONTH_SECS)),
        "Maximum time a segment stays open. The leader then seals it, even if it is not full."
    ),
    key!(
        Restart,
        storage.max_cache_size,
        size(0, TIB),
        "Total memory for read caches (segment blocks, index rows and index blocks)."
    ),
    key!(
        Restart,
        storage.unsealed_bytes_max,
        size(64 * KIB, 64 * GIB),
        "Maximum memory for records not yet written to segments. Writes wait when it is full. The effective limit is at \
         least four times the segment size."
    ),
    key!(
        Restart,
        storage.archive_dir,
        Kind::Text,
        "Archive directory, either shared by all nodes or separate for each; empty = \"archive\" inside node.data_dir. \
         Cannot be combined with storage.s3.bucket."
    ),
    key!(
        Restart,
        storage.compression,
        Kind::OneOf { names: &["fast", "best", "off"] },
        "zstd compression of the segments that this node writes: fast, best (least disk space, more CPU) or off."
    ),
    key!(
        Restart,
        storage.scrub_secs,
        int(0, YEAR_SECS),
        "Interval in seconds between background integrity checks of this node's segments, and of the archive if it is a \
         directory; 0 = disabled."
    ),
    key!(
        Restart,
        storage.scrub_bucket_secs,
        int(0, YEAR_SECS),
        "Interval in seconds between integrity checks of an S3 archive. For each check, the leader downloads the entire \
         archive. 0 = disabled."
    ),
    key!(Restart, storage.s3.bucket, Kind::Text, "S3 bucket for the archive; empty = archive to a directory (storage.archive_dir).")
        .older(&[renamed("storage.s3_bucket")]),
    key!(
        Restart,
        storage.s3.prefix,
        Kind::Text,
        "Prefix for object names in the S3 bucket, without a trailing slash; empty = the ledger uses the entire bucket."
    ),
    key!(Restart, storage.s3.region, Kind::Text, "Region of the S3 bucket. If not set, AWS_REGION is used. Any value works for a store without regions.")
        .older(&[renamed("storage.s3_region")]),
    key!(Restart, storage.s3.endpoint, Kind::Text, "URL of an S3-compatible store. If not set, AWS_ENDPOINT_URL is used; empty = Amazon S3.")
        .older(&[renamed("storage.s3_endpoint")]),
    key!(
        Live,
        storage.s3.access_key_id,
        Kind::Text,
        "S3 access key ID; empty = use the AWS environment variables (such as AWS_ACCESS_KEY_ID), an AWS profile, or \
         the pod's or container's role."
    ),
    key!(Live, storage.s3.secret_access_key, Kind::Text, "S3 secret access key. Must be set together with storage.s3.access_key_id.").secret(),
    key!(
        Restart,
        storage.s3.path_style,
        Kind::Bool,
        "Use path-style S3 URLs, with the bucket in the path instead of the host name. Most stores other than AWS require this."
    ),
    key!(
        Restart,
        storage.s3.instance_metadata,
        Kind::Bool,
        "Allow fetching S3 credentials for the instance's IAM role from the EC2 instance metadata service."
    ),
    key!(
        Restart,
        storage.s3.sse,
        Kind::OneOf { names: &["off", "AES256", "aws:kms"] },
        "Server-side encryption that each upload requests, for buckets whose policy demands it: AES256 or aws:kms. off = send no \
         encryption header, so the bucket's default applies."
    ),
    key!(
        Restart,
        storage.s3.kms_key_id,
        Kind::Text,
        "ID, ARN or alias of the KMS key for storage.s3.sse = aws:kms; empty = the store's default key."
    ),
    key!(
        Restart,
        storage.tiering.enable_auto_archival,
        Kind::Bool,
        "Copy sealed segments to the archive automatically, from the leader. If false, eviction from the local disk \
         stops too; segments already evicted are still read from the archive."
    ),
    key!(
        Restart,
        storage.tiering.local_bytes_max,
        size(0, 1_024 * TIB),
        "Local disk space for segments. Above this size, the oldest archived segments are evicted from the disk and \
         read from the archive instead. 0 = never evict. Set this on all members: eviction starts only after every \
         member has registered with the same archive."
    ),
    key!(
        Restart,
        storage.tiering.age_threshold_secs,
        int(0, INT_MAX),
        "Minimum age in seconds of a segment's newest record before the segment can be evicted from the local disk."
    ),
    key!(
        Restart,
        storage.tiering.archival_check_interval_secs,
        int(1, INT_MAX),
        "Maximum delay in seconds before retrying a failed archive upload or eviction."
    ),
    key!(
        Restart,
        storage.tiering.audit_interval_secs,
        int(1, INT_MAX),
        "Interval in seconds at which the leader checks the archive against its manifest and uploads missing objects \
         again. Each check costs two requests per segment."
    ),
    key!(
        Restart,
        storage.tiering.enable_compression,
        Kind::Bool,
        "Compress archived segments, block by block."
    ),
    key!(Restart, storage.tiering.compression_level, int(0, 9), "Compression level for archived segments: 0 = keep the compression of the local segment; 1 to 9 = recompress at \
         this zstd level."),
    key!(
        Restart,
        storage.tiering.max_lag_secs,
        int(1, MONTH_SECS),
        "Maximum time in seconds before an open segment is sealed so that it can be archived. Applies if archiving is \
         enabled and storage.segment_age_max is longer."
    ),
    key!(
        Restart,
        storage.tiering.cache_disk_size,
        size(0, 1_024 * TIB),
        "Size of the disk cache for blocks read from the archive; 0 = disabled. The cache is cleared at startup."
    ),
    key!(
        Restart,
        ledger.origin,
        Kind::Text,
        "Name of the ledger in its signed checkpoints. For a public ledger, use a URL without the scheme; empty = \
         derived from the cluster ID. Never change it: verifiers identify the ledger by this name."
    ),
    key!(
        Restart,
        ledger.witnesses,
        Kind::Texts,
        "Witnesses that cosign the ledger's checkpoints, each as \"KEY URL\". Writes never wait for a witness. Must be \
         the same on all members."
    ),
    key!(
        Restart,
        ledger.key_proofs,
        Kind::Bool,
        "Enable proofs of a key's latest value, absence and full history. The ledger then appends records with the root \
         hash of its key map, which use up sequence numbers. Must be the same on all members."
    ),
    key!(
        Restart,
        ledger.digest_secs,
        int(0, YEAR_SECS),
        "Interval in seconds between stream digests, the records that let a reader verify that a stream is complete. \
         Digests use up sequence numbers. 0 = no periodic digests; empty = 3600, once a digest is requested or retention is used. \
         Must be the same on all members."
    ),
    key!(
        Restart,
        ledger.retention,
        Kind::Bool,
        "Allow retention policies to expire events, and erasure requests to erase values. This destroys data: read \
         docs/retention.md first. Must be the same on all members."
    ),
    key!(
        Restart,
        ledger.retention_notice_secs,
        int(0, YEAR_SECS),
        "Delay in seconds before an erasure, a shorter retention period or the release of a hold is applied. The change \
         can be undone during this time."
    ),
    key!(
        Restart,
        ledger.retention_check_secs,
        int(1, 86_400),
        "Interval in seconds between checks for records that are due to expire or be erased."
    ),
    key!(
        Restart,
        consensus.election_timeout_ms,
        int(30, 600_000),
        "Election timeout in milliseconds. A follower starts an election after 2 to 2.5 times this long without a \
         heartbeat. Must be at least 3 times consensus.heartbeat_interval_ms."
    )
    .older(&[in_ticks("consensus.election_timeout")]),
    key!(Restart, consensus.heartbeat_interval_ms, int(10, 200_000), "Interval in milliseconds between the leader's heartbeats.")
        .older(&[in_ticks("consensus.heartbeat_timeout")]),
    key!(Restart, consensus.max_payload_entries, int(1, 100_000), "Maximum number of log entries in one Raft append message.")
        .older(&[renamed("consensus.max_log_entries")]),
    key!(
        Restart,
        consensus.leader_patience,
        time(Duration::from_millis(1), Duration::from_secs(60)),
        "How long a read or write waits for a leader to be elected before it fails."
    ),
    key!(
        Live,
        cluster.secret,
        Kind::Text,
        "Shared secret that nodes use to authenticate each other. Must be the same on all nodes; empty = peer traffic \
         is limited to loopback."
    )
    .secret(),
    key!(Live, cluster.old_secrets, Kind::Texts, "Additional secrets to accept from peers while rotating cluster.secret.").secret(),
    key!(
        Restart,
        cluster.encryption,
        Kind::OneOf { names: &["auto", "required"] },
        "TLS between members: auto or required. auto uses TLS whenever cluster.secret is set. required \
         refuses to start without that secret."
    ),
    key!(
        Restart,
        cluster.peers,
        Kind::Addresses,
        "Raft addresses (HOST:PORT) of the other nodes. The list may include this node's own address."
    ),
    key!(
        Restart,
        cluster.bootstrap_expect,
        int(1, 1_024),
        "Number of nodes that must find each other before they form a new cluster. With 1, one node bootstraps alone, \
         and nodes configured with peers or discovery join it."
    ),
    key!(
        Restart,
        cluster.catch_up_bytes_per_sec,
        size(64 * KIB, 1_024 * GIB),
        "Maximum rate, in bytes per second, at which this node downloads segments from another member to catch up. A \
         lower rate takes longer, but puts less load on that member and on shared disks."
    ),
    key!(
        Restart,
        cluster.discovery.enabled,
        Kind::Bool,
        "Discover peers automatically by sending and receiving UDP announcements."
    ),
    key!(
        Restart,
        cluster.discovery.port,
        int(1, 65_520),
        "First of 16 consecutive UDP ports for discovery, which lets up to 16 nodes share a machine. Must be the same \
         on all nodes."
    ),
    key!(
        Restart,
        cluster.discovery.addresses,
        Kind::Addresses,
        "Addresses (HOST:PORT) to send discovery announcements to; broadcast addresses are allowed. Announcements also \
         go to the next 15 ports. Empty = 255.255.255.255 and loopback on cluster.discovery.port, or only loopback if \
         cluster.secret is not set."
    ),
    key!(
        Restart,
        cluster.discovery.interval,
        time(Duration::from_millis(10), Duration::from_secs(60)),
        "Interval between discovery announcements. A peer is forgotten after five missed announcements."
    ),
    key!(Restart, security.tls.enabled, Kind::Bool, "Enable TLS on the client port. `scribe certs init` creates the certificate files."),
    key!(Live, security.tls.cert_path, Kind::Text, "Path to the node's TLS certificate chain (PEM). The file is reloaded automatically when it changes."),
    key!(Live, security.tls.key_path, Kind::Text, "Path to the private key of the node's TLS certificate (unencrypted PEM)."),
    key!(Live, security.tls.ca_cert_path, Kind::Text, "Path to the CA certificates (PEM) used to verify client certificates; empty = do not request client certificates."),
    key!(Live, security.tls.require_client_cert, Kind::Bool, "Reject TLS connections without a client certificate."),
    key!(Live, security.tls.crl_path, Kind::Text, "Path to revocation lists (CRLs, PEM) for client certificates; empty = none."),
    key!(
        Live,
        security.tls.plain,
        Kind::OneOf { names: &["refuse", "loopback", "allow"] },
        "How to treat unencrypted HTTP on the TLS port: refuse, loopback (accept from this machine only) or allow. With \
         TLS disabled, allow permits sending API keys unencrypted, for trusted networks."
    ),
    key!(
        Live,
        security.auth.enabled,
        Kind::Bool,
        "Require clients to authenticate. Enable this on every node: a single node without it exposes the entire cluster."
    ),
    key!(
        Live,
        security.auth.public,
        Kind::SomeOf { names: &["proofs", "metrics"] },
        "Endpoints that need no authentication: proofs, metrics or both. Short record keys and values can be guessed \
         from proofs."
    ),
    key!(
        Live,
        security.auth.certificates,
        Kind::Texts,
        "Grants for client certificates, each as CN=NAME:GRANTS, DNS=NAME:GRANTS or URI=NAME:GRANTS. Unlisted \
         certificates have no grants."
    ),
    key!(
        Live,
        security.auth.api_keys,
        Kind::Texts,
        "API keys, each as NAME:GRANTS:KEY, as printed by `scribe access generate`. KEY may be a hash, written as \
         sha256:HEX. The grants are read-only, read-write (excludes delete), delete, append, admin, monitor, proofs and \
         evidence. Combine grants with +. Add @PREFIX to limit a grant to record keys with that prefix."
    )
    .secret(),
    key!(
        Live,
        security.auth.api_keys_path,
        Kind::Text,
        "Path to a file of additional API keys, with one NAME:GRANTS:KEY per line, or JSON such as {\"KEY\": \
         \"read-only\"}; empty = none."
    ),
    key!(
        Live,
        security.auth.jwks_path,
        Kind::Text,
        "Path to an identity provider's JSON Web Key Set, used to verify bearer tokens (JWTs); empty = only tokens of security.oidc.issuer are accepted."
    ),
    key!(Live, security.auth.issuer, Kind::Text, "Required issuer (iss claim) of bearer tokens."),
    key!(Live, security.auth.audience, Kind::Text, "Required audience (aud claim) of bearer tokens. If the claim is a list, it must include this value."),
    key!(
        Live,
        security.auth.roles_claim,
        Kind::Text,
        "Name of the bearer token claim that lists the grants. Use dots for nested claims, as in realm_access.roles."
    ),
    key!(
        Live,
        security.auth.subjects,
        Kind::Texts,
        "Grants for bearer tokens by subject (the sub claim), each as SUBJECT:GRANTS. They are added to the grants from \
         security.auth.roles_claim."
    ),
    key!(
        Live,
        security.oidc.issuer,
        Kind::Text,
        "URL of the OpenID Connect provider, exactly as in the iss claim of its tokens. The node fetches the provider's keys \
         from there. Empty = disabled."
    ),
    key!(
        Live,
        security.oidc.audience,
        Kind::Text,
        "Required value of the aud claim, usually the client ID of the sign-in proxy."
    ),
    key!(
        Live,
        security.oidc.groups,
        Kind::Texts,
        "Grants by group, each as GROUP:GRANTS. Names must match exactly. A person gets the grants of all matching groups, and \
         no others."
    ),
    key!(
        Live,
        security.oidc.groups_claim,
        Kind::Text,
        "Claim that lists a person's groups; dots select nested claims. Use sub for a provider without groups."
    ),
    key!(
        Live,
        security.oidc.name_claim,
        Kind::Text,
        "Claim that names a person in the audit log and as a sender, such as email. Users must be unable to edit this claim."
    ),
    key!(
        Live,
        security.rate_limit.max_requests,
        int(0, u32::MAX as u64),
        "Maximum requests per client in each rate limit window; 0 = unlimited. Health probes are exempt. A request with \
         an invalid API key counts as ten."
    ),
    key!(Live, security.rate_limit.window_secs, int(1, MONTH_SECS), "Length of the rate limit window, in seconds."),
    key!(
        Live,
        security.rate_limit.burst_size,
        int(0, u32::MAX as u64),
        "Maximum requests that a client may send in a burst. The rest of security.rate_limit.max_requests is spread \
         evenly over the window. 0 = allow all at once."
    ),
    key!(
        Live,
        security.rate_limit.max_bytes,
        size(0, 1_024 * TIB),
        "Maximum bytes of request and response bodies per client in each rate limit window; 0 = unlimited. The request \
         that exceeds the limit completes, and the next is rejected."
    ),
    key!(
        Live,
        security.rate_limit.max_connections,
        int(0, 1_000_000),
        "Maximum open connections per IP address, except for network.trusted_proxies; 0 = unlimited."
    ),
    key!(
        Live,
        security.cors_origins,
        Kind::Texts,
        "Origins allowed to read and write from a browser (CORS), such as https://app.example."
    ),
    key!(
        Live,
        security.allowed_hosts,
        Kind::Texts,
        "Further host names under which a node without authentication serves reads and web pages. If set, reads are \
         checked beyond loopback, too."
    ),
    key!(Live, security.audit.enabled, Kind::Bool, "Write the node's audit events to its log, under the log target \"audit\"."),
    key!(
        Live,
        security.audit.ledger,
        Kind::Bool,
        "Also store the node's audit events in the ledger, where `scribe audit` reads them. They use up sequence \
         numbers and are never removed."
    ),
    key!(
        Live,
        limits.max_batch_request_bytes,
        size(KIB, GIB),
        "Maximum size of a bulk request, after decoding. Must not exceed pipeline.ingest_bytes_max."
    ),
    key!(Live, limits.max_connections, int(1, 1_000_000), "Maximum number of open client connections."),
    key!(
        Live,
        limits.max_requests_per_client_per_sec,
        int(0, u32::MAX as u64),
        "Maximum requests per second per client; 0 = unlimited. Cannot be combined with \
         security.rate_limit.max_requests, which sets the same limit for any window length."
    ),
    key!(
        Live,
        limits.read_timeout,
        time(Duration::from_millis(10), HOUR),
        "Timeout for slow clients. Request headers must arrive within this time. Request and response bodies must \
         transfer at 1 KiB per second or more, averaged over each such period; large uploads must be faster."
    ),
    key!(
        Restart,
        limits.write_timeout,
        time(Duration::from_millis(10), HOUR),
        "How long a write waits to be committed before the server responds with HTTP 504."
    ),
    key!(
        Ledger,
        limits.idempotency_window_secs,
        int(1, MONTH_SECS),
        "How long, in seconds, the cluster remembers an idempotency key to detect retries of a write."
    ),
    key!(
        Restart,
        limits.idempotency_keys_max,
        int(1, 100_000_000),
        "Maximum number of idempotency keys that the cluster remembers. An existing ledger adopts a larger number once \
         every member has it set, and never a smaller one."
    ),
    key!(
        Restart,
        limits.clock_skew_max_ms,
        int(1, MONTH_SECS * 1_000),
        "Maximum clock skew in milliseconds, compared with the majority of members or with the ledger's timestamps. \
         Beyond it, health checks warn, and a leader with a wrong clock transfers leadership."
    ),
    key!(
        Restart,
        limits.shutdown_timeout,
        time(Duration::ZERO, HOUR),
        "How long the node waits for requests in progress when it shuts down."
    ),
    key!(
        Live,
        logging.level,
        Kind::LogFilter,
        "Log level: off, error, warn, info, debug, trace, or RUST_LOG directives."
    ),
    key!(Restart, logging.format, Kind::OneOf { names: &["text", "json"] }, "Log format: text or json."),
    key!(
        Restart,
        logging.slow_request,
        time(Duration::ZERO, HOUR),
        "Log requests that take the server longer than this, and what they waited for; 0 = disabled."
    ),
    key!(Restart, tracing.endpoint, Kind::Text, "URL of an OTLP/HTTP collector for traces, such as http://127.0.0.1:4318; empty = tracing is disabled."),
    key!(Restart, tracing.sample_one_in, int(0, 1_000_000_000), "Trace one in this many requests; 0 = none. A request's traceparent header overrides this sampling."),
    key!(Restart, tracing.headers, Kind::Texts, "HTTP headers to send to the trace collector, each as NAME=VALUE.").secret(),
];
