//! Everything an operator can set, as plain typed values with their defaults.
//!
//! Layers, each over the one before: built-in defaults < profile < file < `SCRIBE_*` environment < flags < a program's
//! own changes.
//!
//! ```text
//! args, environment, file, profile ──► layers ──► sources ──► check ──► Config
//!                                        │
//!         schema (the one table of keys) ┴ kind ┴ value     manuals, foreign (names from elsewhere)
//!                        └──► render: the same table, written out
//! ```

pub mod args;
mod auth;
mod check;
mod embedded;
pub mod environment;
pub mod file;
pub mod foreign;
#[doc(hidden)]
pub mod host_names;
pub mod kind;
pub mod layers;
mod load;
pub mod manuals;
mod memory;
pub mod networks;
mod oidc;
pub mod paths;
pub mod profile;
mod reload;
pub mod render;
pub mod schema;
mod sources;
mod tls;
mod traces;
#[doc(hidden)]
pub mod url_secrets;
pub mod value;
mod witnesses;

#[doc(hidden)]
pub use self::embedded::Embedded;
pub use self::{
    args::NodeArgs, environment::process_environment, layers::Settings, load::run_config_command,
    oidc::OidcConfig, reload::Reloaded, traces::TracingConfig, witnesses::WitnessAddress,
};

use std::{
    fmt,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use types::NodeId;

/// Every setting of a node, a `Member` or a `Ledger`. A field's path is the setting's name in a file.
///
/// Start from [`Config::default`] or [`Config::load`], and change the fields. A `Member` or `Ledger` then applies the profile
/// and the memory limit as `scribe-node` does. Every field that the program has changed wins over both, and over what was loaded.
///
/// Assigning the value that a field has already is no change. To hold such a value, use [`Config::set`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// Name of the profile the values start from; `balanced` when none was asked for.
    pub profile: String,
    pub node: NodeConfig,
    pub network: NetworkConfig,
    pub pipeline: PipelineConfig,
    pub wal: WalConfig,
    pub storage: StorageConfig,
    pub ledger: LedgerConfig,
    pub consensus: ConsensusConfig,
    pub cluster: ClusterConfig,
    pub security: SecurityConfig,
    pub limits: LimitsConfig,
    pub logging: LoggingConfig,
    pub tracing: TracingConfig,
    sources: Arc<sources::Sources>,
}

/// `[node]`
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct NodeConfig {
    /// This member's id, positive. Default 1.
    pub id: NodeId,
    /// What the id was given as, where that was a name such as `ledger-1`, which is 2; not a setting.
    pub name: Given,
    /// Where everything the node stores is. Default `./data`.
    pub data_dir: PathBuf,
    /// Threads of the async runtime; 0 = half the cores, at least one. Default 0.
    pub worker_threads: usize,
    /// Whether a data directory that an embedded ledger has written becomes this node's. Default false.
    pub adopt_embedded: bool,
    /// Whether a node without state founds a ledger of its own if no peer belongs to one. Default false.
    pub bootstrap: bool,
    /// Whether this is a member that lost its data and comes back under a new id. Default false.
    pub rejoin: bool,
    /// Bytes of memory that the node may take. Default 0: the limit of its control group or machine.
    pub memory_limit: u64,
}

/// `[network]`
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct NetworkConfig {
    /// Address the HTTP server binds, without the port. Default 127.0.0.1.
    pub listen_addr: String,
    /// Port of the HTTP server; 0 = any free one. Default 8001.
    pub client_port: u16,
    /// A second port with the same services, such as etcd's 2379. Default 0: none.
    pub grpc_port: u16,
    /// Where the port for node traffic was given, as in `flag --raft-addr`; empty where nobody has chosen one. Not a
    /// setting.
    pub raft_port_given_by: Given,
    /// Address for node traffic, without the port. Default 127.0.0.1. As `raft_tcp_port`.
    pub raft_listen_addr: String,
    /// Port for node traffic; 0 = any free one. Default 9001.
    pub raft_tcp_port: u16,
    /// Address that the other members are told to use, with or without a port; empty = the bound one.
    pub advertise_raft_addr: String,
    /// Address that clients and members are told to use, with or without a port; empty = the bound one.
    pub advertise_http_addr: String,
    /// Networks whose `X-Forwarded-For` is believed. Default none.
    pub trusted_proxies: Vec<String>,
    /// `HOST:PORT` that serves probes and metrics in clear text and without credentials; empty = none. Default empty.
    pub monitor_addr: String,
}

/// `[pipeline]`
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct PipelineConfig {
    /// Operations after which an entry closes. Default 16,384, which grows as the next one does.
    pub batch_ops_max: usize,
    /// Bytes after which an entry closes (one request may be larger). Default 512 KiB, which grows up to eight times where
    /// syncs are slow.
    pub batch_bytes_max: usize,
    /// How long an entry waits for company although nothing is in flight; timers tick in milliseconds. Default 0.
    pub batch_linger: Duration,
    /// Entries proposed and not yet applied. Default 4.
    pub inflight_entries_max: usize,
    /// Bytes of requests admitted and not yet answered, decoded. Default 256 MiB.
    pub ingest_bytes_max: usize,
}

/// Which writer commits WAL groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WalIo {
    /// `direct`, or `buffered` where the file system refuses it. Never `uring`, which gains only where groups are
    /// large and costs a lone write the way through the log's thread.
    Auto,
    /// O_DIRECT | O_DSYNC on a thread of its own.
    Direct,
    /// Page cache and fdatasync on a thread of its own.
    Buffered,
    /// As `Direct`, but large groups through io_uring, several pieces at once; `Direct` where that is forbidden.
    Uring,
}

/// The values of `wal.compression`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum WalCompression {
    /// As `On`, except that a single node with up to three processors compresses only entries of 64 KiB or more.
    #[default]
    Auto,
    /// Every entry that is large enough to shrink.
    On,
    /// Never. The node still reads compressed entries.
    Off,
}

/// `[wal]`
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct WalConfig {
    /// Which writer. Default auto.
    pub io: WalIo,
    /// Size of a WAL file, a multiple of 4 KiB. Default 64 MiB.
    pub file_bytes: u64,
    /// Most bytes committed by one sync, unless one entry alone is larger. Default 8 MiB.
    pub group_bytes_max: usize,
    /// Recent entries kept in memory for readers. Default 64 MiB.
    pub tail_bytes_max: usize,
    /// Idle time after which the last group is certified by a closing one. Default 500 ms.
    pub idle_close: Duration,
    /// Log kept behind the newest sealed segment, for followers that are a little behind. Default 64 MiB.
    pub keep_bytes: u64,
    /// The most that the leader keeps instead while a member that answers still needs it. Default 512 MiB.
    pub keep_bytes_for_followers: u64,
    /// Free disk space below which writes stop; 0 = none. Default 512 MiB.
    pub disk_free_bytes_min: u64,
    /// When this node compresses the log entries that it makes of its clients' writes. Default auto.
    pub compression: WalCompression,
}

/// What a restart writes beside the log's next file: a first file of 4 MiB, and the like for the index and what is small.
const FREE_BYTES_BESIDE_LOG: u64 = 8 << 20;

impl WalConfig {
    /// Free disk space with which a node starts for sure, whatever the run before has left.
    #[must_use]
    pub const fn free_bytes_to_start(&self) -> u64 {
        self.file_bytes.saturating_add(FREE_BYTES_BESIDE_LOG)
    }
}

/// The values of `storage.compression`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Compression {
    /// zstd at the speed of a bulk load.
    #[default]
    Fast,
    /// zstd for the least disk.
    Best,
    /// No compression.
    Off,
}

/// `[storage]`
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct StorageConfig {
    /// Record bytes of a segment; seeds the cluster setting of a new ledger. An existing ledger adopts a larger size that
    /// is set on every member. Default 64 MiB.
    pub segment_size: u64,
    /// Time after which a segment ends although it is not full. Default 1 h.
    pub segment_age_max: Duration,
    /// Memory of all read caches. Default 384 MiB.
    pub max_cache_size: u64,
    /// Memory of records that are not in segments yet; writes wait above it. Default 256 MiB.
    pub unsealed_bytes_max: u64,
    /// The archive's directory; empty = `archive` in the data directory. Not with a bucket. Default empty.
    pub archive_dir: PathBuf,
    /// How this node compresses the segments that it seals. Default fast.
    pub compression: Compression,
    /// Seconds between two scrubs of this node's segments, and of an archive in a directory; 0 = none. Default a week.
    pub scrub_secs: u64,
    /// The same for an archive in a bucket. Default 0, because downloads can cost money.
    pub scrub_bucket_secs: u64,
    pub s3: S3Config,
    pub tiering: TieringConfig,
}

impl StorageConfig {
    /// Time after which the leader ends a segment although it is not full: nothing reaches the archive before.
    #[must_use]
    pub fn segment_age(&self) -> Duration {
        let lag = Duration::from_secs(self.tiering.max_lag_secs);
        if self.tiering.enable_auto_archival { self.segment_age_max.min(lag) } else { self.segment_age_max }
    }
}

/// The values of `storage.s3.sse`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum ServerSideEncryption {
    /// Uploads ask for nothing, so the bucket's default applies.
    #[default]
    Off,
    /// `AES256`: with a key that the store manages.
    Aes256,
    /// `aws:kms`: with a key in KMS.
    Kms,
}

/// `[storage.s3]`
#[derive(Clone, PartialEq)]
#[non_exhaustive]
pub struct S3Config {
    /// The bucket, which exists; empty = the archive is a directory. Default empty.
    pub bucket: String,
    /// What all object names in it begin with; empty = the bucket is the ledger's alone. Default empty.
    pub prefix: String,
    /// Its region; where nothing else sets it, that of `AWS_REGION`. Default us-east-1.
    pub region: String,
    /// URL of a store that is not AWS; empty = AWS. Default empty.
    pub endpoint: String,
    /// Access key id; empty = `AWS_ACCESS_KEY_ID` and its like in the environment. Default empty.
    pub access_key_id: String,
    /// Its other half. Default empty.
    pub secret_access_key: Secret,
    /// Whether the bucket stands in the path instead of the host. Default false.
    pub path_style: bool,
    /// Whether EC2's metadata service may be asked for credentials. Default false.
    pub instance_metadata: bool,
    /// The server-side encryption that each upload asks for. Default off.
    pub sse: ServerSideEncryption,
    /// The key for [`ServerSideEncryption::Kms`]. Default empty: the store chooses one.
    pub kms_key_id: String,
}

impl fmt::Debug for S3Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            bucket,
            prefix,
            region,
            endpoint,
            access_key_id,
            secret_access_key,
            path_style,
            instance_metadata,
            sse,
            kms_key_id,
        } = self;
        f.debug_struct("S3Config")
            .field("bucket", bucket)
            .field("prefix", prefix)
            .field("region", region)
            .field("endpoint", &url_secrets::hide(endpoint))
            .field("access_key_id", access_key_id)
            .field("secret_access_key", secret_access_key)
            .field("path_style", path_style)
            .field("instance_metadata", instance_metadata)
            .field("sse", sse)
            .field("kms_key_id", kms_key_id)
            .finish()
    }
}

/// `[storage.tiering]`
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct TieringConfig {
    /// Whether a leader archives sealed segments. What has left is read without that, too. Default true.
    pub enable_auto_archival: bool,
    /// How long a node waits, at most, before it tries again what the archive has refused. Default 60.
    pub archival_check_interval_secs: u64,
    /// How often a leader reads the archive's manifest again and looks for all objects. Default 86,400.
    pub audit_interval_secs: u64,
    /// Whether archived segments are compressed. Default true.
    pub enable_compression: bool,
    /// 0 = LZ4, 1 to 9 = zstd. Default 0.
    pub compression_level: u8,
    /// While it archives: time after which a segment ends, if `segment_age_max` is longer. Default 3,600.
    pub max_lag_secs: u64,
    /// Bytes of segments on this node's disk above which files of archived ones leave; 0 = they stay. Default 0.
    pub local_bytes_max: u64,
    /// How old a segment's newest record is before its file leaves. Default 3,600.
    pub age_threshold_secs: u64,
    /// Disk for copies of blocks that are in the archive alone; 0 = none. Default 1 GiB.
    pub cache_disk_size: u64,
}

/// `[ledger]`
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LedgerConfig {
    /// Name of the log in its checkpoints; empty = `scribe/<cluster id>/<epoch>`.
    pub origin: String,
    /// Who cosigns its checkpoints: `KEY URL` each. Default none.
    pub witnesses: Vec<String>,
    /// Whether the node keeps a key map and serves key proofs. Default false.
    pub key_proofs: bool,
    /// Seconds between two rounds of stream digests; 0 = none. Default `None`: every hour, once a client has asked for a
    /// digest or set retention.
    pub digest_secs: Option<u64>,
    /// Whether policies may expire events, and requests erase values. Default false.
    pub retention: bool,
    /// How long a change that removes more waits. Default a week.
    pub retention_notice_secs: u64,
    /// Seconds between two looks for records that are due. Default an hour.
    pub retention_check_secs: u64,
}

/// `[consensus]`
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct ConsensusConfig {
    /// Shortest election timeout; the longest is twice this. Default 500.
    pub election_timeout_ms: u64,
    /// Time between heartbeats. Default 100.
    pub heartbeat_interval_ms: u64,
    /// Entries of one append message. Default 300.
    pub max_payload_entries: u64,
    /// How long requests are kept waiting while no leader is known. Default 5 s.
    pub leader_patience: Duration,
}

/// `[cluster]`
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct ClusterConfig {
    /// What nodes prove to know to each other; empty = none, and then they talk on loopback only. Default empty.
    pub secret: Secret,
    /// Secrets that are accepted too, while the secret is being changed. Default none.
    pub old_secrets: Secrets,
    /// `auto` talks in clear text with members of releases without TLS, `required` never does. Default auto.
    pub encryption: String,
    /// Raft addresses of the other nodes, each `HOST:PORT`; this node's own may be among them. Default none.
    pub peers: Vec<String>,
    /// Nodes that have to find each other before they found a cluster together; 1 = one founds alone. Default 1.
    pub bootstrap_expect: usize,
    /// How fast this node takes segments from another member, in bytes a second, while it is far behind. Default 64 MiB.
    pub catch_up_bytes_per_sec: u64,
    pub discovery: DiscoveryConfig,
}

/// `[cluster.discovery]`
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct DiscoveryConfig {
    /// Whether this node announces itself and listens for others. Default false.
    pub enabled: bool,
    /// First of 16 UDP ports. Default 9100.
    pub port: u16,
    /// Where announcements go, each `HOST:PORT`; empty = broadcast and loopback, without a secret loopback alone.
    /// Default empty.
    pub addresses: Vec<String>,
    /// Time between announcements. Default 1 s.
    pub interval: Duration,
}

/// `[security]`
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct SecurityConfig {
    pub tls: TlsConfig,
    pub auth: AuthConfig,
    pub oidc: OidcConfig,
    pub rate_limit: RateLimitConfig,
    pub audit: AuditConfig,
    /// Origins whose web pages may call. Default none.
    pub cors_origins: Vec<String>,
    /// Further host names under which a node without authentication serves reads and web pages. Default none.
    pub allowed_hosts: Vec<String>,
}

/// `[security.audit]`
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AuditConfig {
    /// Whether audit events are logged. Default true.
    pub enabled: bool,
    /// Whether they become records of the ledger too. Default false.
    pub ledger: bool,
}

/// `[security.rate_limit]`
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RateLimitConfig {
    /// Requests of one client in a window; 0 = no limit. Default 0.
    pub max_requests: u32,
    /// Length of the window. Default 60.
    pub window_secs: u64,
    /// How many of them may come at once; 0 = all. Default 0.
    pub burst_size: u32,
    /// Bytes of one client's bodies in a window, both ways; 0 = no limit. Default 0.
    pub max_bytes: u64,
    /// Open connections of one address; 0 = no limit. Default 0.
    pub max_connections: u32,
}

/// `[security.tls]`
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct TlsConfig {
    /// Whether the client port speaks TLS. Default false.
    pub enabled: bool,
    /// The node's certificate chain, PEM, its own certificate first. Default empty.
    pub cert_path: String,
    /// The certificate's private key, PEM, not encrypted. Default empty.
    pub key_path: String,
    /// CAs of client certificates, PEM; empty = clients are not asked for one. Default empty.
    pub ca_cert_path: String,
    /// Whether a handshake without a client certificate fails. Default false.
    pub require_client_cert: bool,
    /// Lists of revoked client certificates, PEM; empty = none. Default empty.
    pub crl_path: String,
    /// Clear HTTP beside TLS, or with keys beyond loopback: `refuse`, `loopback` or `allow`. Default refuse.
    pub plain: String,
}

/// `[security.auth]`
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct AuthConfig {
    /// Whether clients are asked who they are. Default false.
    pub enabled: bool,
    /// What needs no credentials all the same: `proofs`, `metrics`. Default none.
    pub public: Vec<String>,
    /// Names in client certificates and their grants, as in `CN=alice:read-write`. Default none.
    pub certificates: Vec<String>,
    /// Keys and what they are good for, each `NAME:GRANTS:KEY`. Default none.
    pub api_keys: Secrets,
    /// File with more of them; empty = none. Default empty.
    pub api_keys_path: String,
    /// File with an identity provider's JSON Web Key Set; empty = no tokens are accepted. Default empty.
    pub jwks_path: String,
    /// What a token's `iss` has to be. Default empty.
    pub issuer: String,
    /// What a token's `aud` has to be or to list. Default empty.
    pub audience: String,
    /// The claim that lists a token's grants. Default `roles`.
    pub roles_claim: String,
    /// Grants of bearer tokens, each `SUBJECT:GRANTS`. Default none.
    pub subjects: Vec<String>,
}

/// Texts that nobody may read in a log.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Secrets(Vec<String>);

impl Secrets {
    /// The texts themselves.
    #[must_use]
    pub fn expose(&self) -> &[String] {
        &self.0
    }
}

impl From<Vec<String>> for Secrets {
    fn from(texts: Vec<String>) -> Self {
        Self(texts)
    }
}

impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} hidden", self.0.len())
    }
}

/// A text that nobody may read in a log.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    /// The secret that this text is.
    #[must_use]
    pub const fn new(text: String) -> Self {
        Self(text)
    }

    /// The text itself, for whoever proves to know it.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Whether there is none.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.is_empty() { "none" } else { "***" })
    }
}

/// `[limits]`
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct LimitsConfig {
    /// Largest bulk request, decoded. Default 128 MiB.
    pub max_batch_request_bytes: usize,
    /// Open client connections. Default 20,000.
    pub max_connections: usize,
    /// Requests a second from one client address; 0 = unlimited. Default 0.
    pub max_requests_per_client_per_sec: u32,
    /// How long a client may take to send a request's head, or to let its body pause. Default 30 s.
    pub read_timeout: Duration,
    /// How long a write may wait for its outcome before it is answered 504. Default 30 s.
    pub write_timeout: Duration,
    /// How long an idempotency outcome is kept; seeds the cluster setting. Default 300.
    pub idempotency_window_secs: u64,
    /// How many idempotency outcomes are kept; seeds the cluster setting. Default 1,000,000.
    pub idempotency_keys_max: u64,
    /// How far the clock may differ from those of most members, or from ledger time, before that is taken for a fault. Default 5,000.
    pub clock_skew_max_ms: u64,
    /// How long a stopping node waits for requests under way. Default 10 s.
    pub shutdown_timeout: Duration,
}

/// How a value was given, for whoever reads a message; empty where that does not matter. It makes no other configuration.
#[derive(Clone, Debug, Default)]
pub struct Given(pub String);

impl PartialEq for Given {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

/// How log lines look.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// For people.
    Text,
    /// One JSON object a line.
    Json,
}

/// `[logging]`
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct LoggingConfig {
    /// A level or a filter directive, as `RUST_LOG` takes them. Default `info`.
    pub level: String,
    /// Default text.
    pub format: LogFormat,
    /// From when on a request is slow; zero: none is. Default 1 s.
    pub slow_request: Duration,
}

impl Config {
    /// The limit for each client, by whichever setting.
    #[must_use]
    pub const fn rate_limit(&self) -> RateLimitConfig {
        match self.limits.max_requests_per_client_per_sec {
            0 => self.security.rate_limit,
            max_requests => {
                RateLimitConfig { max_requests, window_secs: 1, burst_size: 0, ..self.security.rate_limit }
            }
        }
    }
}

impl NetworkConfig {
    /// What the HTTP server binds, as `HOST:PORT`; IPv6 stands in brackets.
    #[must_use]
    pub fn http_bind(&self) -> String {
        value::format_host_port(&self.listen_addr, self.client_port)
    }

    /// What the second port binds, if there is one.
    #[must_use]
    pub fn grpc_bind(&self) -> Option<String> {
        let is_second = self.grpc_port != 0 && self.grpc_port != self.client_port;
        is_second.then(|| value::format_host_port(&self.listen_addr, self.grpc_port))
    }

    /// The second port, unless `advertise_http_addr` shows that clients come through a mapping to other port numbers.
    #[doc(hidden)]
    pub fn grpc_port_advertised(&self) -> Option<u16> {
        let advertised = value::parse_host(&self.advertise_http_addr).and_then(|(_, port)| port);
        let is_mapped = advertised.is_some_and(|port| port != self.client_port);
        (self.grpc_bind().is_some() && !is_mapped).then_some(self.grpc_port)
    }

    /// What clients and members are told to use, once the server is bound to `bound`. One that listens everywhere is told
    /// by the host that members are told; without any it says so, and whoever tells clients puts in what they used.
    #[must_use]
    pub fn http_advertised(&self, bound: SocketAddr) -> String {
        let of_members =
            [&self.advertise_raft_addr, &self.raft_listen_addr].into_iter().find_map(|address| {
                let (host, _) = value::parse_host(address)?;
                let is_everywhere = host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified());
                (!is_everywhere && !value::is_loopback(&host)).then_some(host)
            });
        match of_members {
            Some(host) if self.advertise_http_addr.is_empty() && bound.ip().is_unspecified() => {
                value::format_host_port(&host, bound.port())
            }
            _ => advertised(&self.advertise_http_addr, bound),
        }
    }

    /// What members' connections are accepted on, as `HOST:PORT`; IPv6 stands in brackets.
    #[must_use]
    pub fn raft_bind(&self) -> String {
        value::format_host_port(&self.raft_listen_addr, self.raft_tcp_port)
    }

    /// What the other members are told to use, once node traffic is bound to `bound`.
    #[must_use]
    pub fn raft_advertised(&self, bound: SocketAddr) -> String {
        advertised(&self.advertise_raft_addr, bound)
    }
}

fn advertised(configured: &str, bound: SocketAddr) -> String {
    match value::parse_host(configured) {
        Some((host, port)) => value::format_host_port(&host, port.unwrap_or(bound.port())),
        None => bound.to_string(),
    }
}

impl ClusterConfig {
    /// Whether this node has a way to find others.
    #[must_use]
    pub const fn finds_others(&self) -> bool {
        !self.peers.is_empty() || self.discovery.enabled
    }
}

impl Default for Config {
    fn default() -> Self {
        Self {
            profile: profile::BALANCED.into(),
            node: NodeConfig::default(),
            network: NetworkConfig::default(),
            pipeline: PipelineConfig::default(),
            wal: WalConfig::default(),
            storage: StorageConfig::default(),
            ledger: LedgerConfig::default(),
            consensus: ConsensusConfig::default(),
            cluster: ClusterConfig::default(),
            security: SecurityConfig::default(),
            limits: LimitsConfig::default(),
            logging: LoggingConfig::default(),
            tracing: TracingConfig::default(),
            sources: Arc::default(),
        }
    }
}

impl Default for NodeConfig {
    fn default() -> Self {
        Self {
            id: 1,
            name: Given::default(),
            data_dir: PathBuf::from("./data"),
            worker_threads: 0,
            adopt_embedded: false,
            bootstrap: false,
            rejoin: false,
            memory_limit: 0,
        }
    }
}

impl Default for NetworkConfig {
    fn default() -> Self {
        Self {
            listen_addr: "127.0.0.1".into(),
            client_port: 8001,
            grpc_port: 0,
            raft_listen_addr: "127.0.0.1".into(),
            raft_tcp_port: 9001,
            raft_port_given_by: Given::default(),
            advertise_http_addr: String::new(),
            advertise_raft_addr: String::new(),
            trusted_proxies: Vec::new(),
            monitor_addr: String::new(),
        }
    }
}

impl Default for PipelineConfig {
    fn default() -> Self {
        Self {
            batch_ops_max: 16_384,
            batch_bytes_max: 512 << 10,
            batch_linger: Duration::ZERO,
            inflight_entries_max: 4,
            ingest_bytes_max: 256 << 20,
        }
    }
}

impl Default for WalConfig {
    fn default() -> Self {
        Self {
            io: WalIo::Auto,
            file_bytes: 64 << 20,
            group_bytes_max: 8 << 20,
            tail_bytes_max: 64 << 20,
            idle_close: Duration::from_millis(500),
            keep_bytes: 64 << 20,
            keep_bytes_for_followers: 512 << 20,
            disk_free_bytes_min: 512 << 20,
            compression: WalCompression::default(),
        }
    }
}

impl Default for StorageConfig {
    fn default() -> Self {
        Self {
            segment_size: 64 << 20,
            segment_age_max: Duration::from_secs(3_600),
            max_cache_size: 384 << 20,
            unsealed_bytes_max: 256 << 20,
            archive_dir: PathBuf::new(),
            compression: Compression::default(),
            scrub_secs: 7 * 86_400,
            scrub_bucket_secs: 0,
            s3: S3Config::default(),
            tiering: TieringConfig::default(),
        }
    }
}

impl Default for S3Config {
    fn default() -> Self {
        Self {
            bucket: String::new(),
            prefix: String::new(),
            region: "us-east-1".into(),
            endpoint: String::new(),
            access_key_id: String::new(),
            secret_access_key: Secret::default(),
            path_style: false,
            instance_metadata: false,
            sse: ServerSideEncryption::default(),
            kms_key_id: String::new(),
        }
    }
}

impl Default for TieringConfig {
    fn default() -> Self {
        Self {
            enable_auto_archival: true,
            archival_check_interval_secs: 60,
            audit_interval_secs: 86_400,
            enable_compression: true,
            compression_level: 0,
            max_lag_secs: 3_600,
            local_bytes_max: 0,
            age_threshold_secs: 3_600,
            cache_disk_size: 1 << 30,
        }
    }
}

impl Default for LedgerConfig {
    fn default() -> Self {
        Self {
            origin: String::new(),
            witnesses: Vec::new(),
            key_proofs: false,
            digest_secs: None,
            retention: false,
            retention_notice_secs: 7 * 86_400,
            retention_check_secs: 3_600,
        }
    }
}

impl Default for ConsensusConfig {
    fn default() -> Self {
        Self {
            election_timeout_ms: 500,
            heartbeat_interval_ms: 100,
            max_payload_entries: 300,
            leader_patience: Duration::from_secs(5),
        }
    }
}

impl Default for ClusterConfig {
    fn default() -> Self {
        Self {
            secret: Secret::default(),
            old_secrets: Secrets::default(),
            encryption: "auto".into(),
            peers: Vec::new(),
            bootstrap_expect: 1,
            catch_up_bytes_per_sec: 64 << 20,
            discovery: DiscoveryConfig::default(),
        }
    }
}

impl Default for DiscoveryConfig {
    fn default() -> Self {
        Self { enabled: false, port: 9100, addresses: Vec::new(), interval: Duration::from_secs(1) }
    }
}

impl Default for TlsConfig {
    fn default() -> Self {
        Self {
            enabled: false,
            cert_path: String::new(),
            key_path: String::new(),
            ca_cert_path: String::new(),
            require_client_cert: false,
            crl_path: String::new(),
            plain: "refuse".into(),
        }
    }
}

impl Default for RateLimitConfig {
    fn default() -> Self {
        Self { max_requests: 0, window_secs: 60, burst_size: 0, max_bytes: 0, max_connections: 0 }
    }
}

impl Default for AuthConfig {
    fn default() -> Self {
        Self {
            certificates: Vec::new(),
            enabled: false,
            public: Vec::new(),
            api_keys: Secrets::default(),
            api_keys_path: String::new(),
            jwks_path: String::new(),
            issuer: String::new(),
            audience: String::new(),
            roles_claim: "roles".into(),
            subjects: Vec::new(),
        }
    }
}

impl Default for AuditConfig {
    fn default() -> Self {
        Self { enabled: true, ledger: false }
    }
}

impl Default for LimitsConfig {
    fn default() -> Self {
        Self {
            max_batch_request_bytes: 128 << 20,
            max_connections: 20_000,
            max_requests_per_client_per_sec: 0,
            read_timeout: Duration::from_secs(30),
            write_timeout: Duration::from_secs(30),
            idempotency_window_secs: 300,
            idempotency_keys_max: 1_000_000,
            clock_skew_max_ms: 5_000,
            shutdown_timeout: Duration::from_secs(10),
        }
    }
}

impl Default for LoggingConfig {
    fn default() -> Self {
        Self { level: "info".into(), format: LogFormat::Text, slow_request: Duration::from_secs(1) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_that_listens_everywhere_is_told_by_an_address_that_others_can_use() {
        let everywhere = SocketAddr::from(([0, 0, 0, 0], 8_001));
        for (advertised, raft_advertised, raft_listens, told) in [
            ("", "", "127.0.0.1", "0.0.0.0:8001"),
            ("", "db1:9001", "0.0.0.0", "db1:8001"),
            ("", "", "10.0.0.1", "10.0.0.1:8001"),
            ("db.example.org:80", "db1:9001", "0.0.0.0", "db.example.org:80"),
        ] {
            let network = NetworkConfig {
                advertise_http_addr: advertised.into(),
                advertise_raft_addr: raft_advertised.into(),
                raft_listen_addr: raft_listens.into(),
                ..NetworkConfig::default()
            };
            assert_eq!(network.http_advertised(everywhere), told);
        }
    }
}
