//! What values have to be to one another.
//!
//! Each key's own bounds are in the table; these rules need two keys, so they are judged when all
//! layers are merged, and name both.

use std::{
    net::{IpAddr, Ipv6Addr},
    path::{Path, PathBuf},
};

use types::error::Result;

use super::{
    Config, FREE_BYTES_BESIDE_LOG, RateLimitConfig,
    layers::{Origin, PROGRAM, Settings, invalid},
    oidc,
    schema::find,
    url_secrets::without_user,
    value::{format_size, is_loopback, parse_host},
};

/// Puts right what contradicts itself in files that were written after a manual, and notes it.
pub fn reconcile(settings: &mut Settings) {
    let consensus = &settings.config.consensus;
    let (election, shortest) =
        (consensus.election_timeout_ms, consensus.heartbeat_interval_ms.saturating_mul(3));
    // The manual's own pair is 150 and 100.
    if settings.spelling("consensus.election_timeout_ms") == "raft.election_timeout_min"
        && election < shortest
    {
        settings.notes.push(format!(
            "raft.election_timeout_min = {election} ({}) is less than three heartbeats, so a lost heartbeat could cause \
             an election; using consensus.election_timeout_ms = {shortest}",
            settings.origin("consensus.election_timeout_ms")
        ));
        settings.config.consensus.election_timeout_ms = shortest;
    }
    reconcile_address(settings);
    super::tls::note(settings);
    note_keys(settings);
    note_limit(settings);
    let endpoint = &settings.config.storage.s3.endpoint;
    if without_user(endpoint) != *endpoint {
        settings.notes.push(format!(
            "{} has a user or password, which is not used: set storage.s3.access_key_id and \
             storage.s3.secret_access_key instead",
            said(settings, "storage.s3.endpoint")
        ));
    }
    let cache = settings.config.storage.max_cache_size;
    if (1..CACHE_BYTES_PLAUSIBLE).contains(&cache) {
        settings.notes.push(format!(
            "{} is in bytes, and too small to be useful; did you mean \"{cache}MiB\"?",
            said(settings, "storage.max_cache_size")
        ));
    }
}

/// Keys that may be guessed; and those that nobody is asked for yet, because clients have them before nodes ask.
fn note_keys(settings: &mut Settings) {
    let auth = &settings.config.security.auth;
    // What is wrong with them is told by the check.
    for name in auth.keys().iter().flat_map(|keys| keys.weak()) {
        settings.notes.push(format!(
            "the key of {name} is so short that it can be guessed: create a strong key with `scribe access generate`"
        ));
    }
    for identity in auth.keys().iter().flat_map(|keys| keys.identities()) {
        let warnings = identity.grants.warnings();
        settings.notes.extend(warnings.map(|warning| format!("the key of {}: {warning}", identity.name)));
    }
    if auth.jwks_path.is_empty() && !auth.subjects.is_empty() {
        let note =
            "security.auth.subjects has no effect: no token is accepted without security.auth.jwks_path";
        settings.notes.push(note.into());
    }
    settings.notes.extend(oidc::notes(&settings.config.security.oidc));
    if auth.enabled {
        return;
    }
    for (name, is_set) in [
        ("security.auth.api_keys", !auth.api_keys.expose().is_empty()),
        ("security.auth.api_keys_path", !auth.api_keys_path.is_empty()),
        ("security.auth.jwks_path", !auth.jwks_path.is_empty()),
        ("security.auth.public", !auth.public.is_empty()),
        ("security.oidc.issuer", !settings.config.security.oidc.issuer.is_empty()),
    ] {
        if is_set {
            let origin = settings.origin(name);
            settings.notes.push(format!(
                "{name} ({origin}) has no effect yet: authentication is off while security.auth.enabled is false"
            ));
        }
    }
}

/// Parts of a limit that there is none of.
fn note_limit(settings: &mut Settings) {
    let (limit, usual) = (settings.config.security.rate_limit, RateLimitConfig::default());
    for (name, is_set) in [
        ("security.rate_limit.window_secs", limit.window_secs != usual.window_secs && limit.max_bytes == 0),
        ("security.rate_limit.burst_size", limit.burst_size != usual.burst_size),
    ] {
        if is_set && limit.max_requests == 0 {
            let said = said(settings, name);
            settings.notes.push(format!(
                "{said} has no effect: there is no limit while security.rate_limit.max_requests is 0"
            ));
        }
    }
}

/// Nobody wants a smaller cache than this, but for none.
const CACHE_BYTES_PLAUSIBLE: u64 = 64 << 10;

/// In the manuals, `node.address` is where the node itself listens, and some of them name another port beside it.
fn reconcile_address(settings: &mut Settings) {
    let network = &settings.config.network;
    let (address, port) = (network.advertise_http_addr.clone(), network.client_port);
    let Some((host, Some(told))) = parse_host(&address) else { return };
    if settings.spelling("network.advertise_http_addr") != "node.address" || told == port {
        return;
    }
    let said = format!(
        "node.address = {address:?} ({}) has a different port than {}",
        settings.origin("network.advertise_http_addr"),
        said(settings, "network.client_port")
    );
    // Where the node listens for others, something on this machine may lead from there to here.
    if is_loopback(&host) && is_loopback(&settings.config.network.listen_addr) {
        settings.notes.push(format!("{said}; advertising the listen port instead"));
        settings.config.network.advertise_http_addr = host;
    } else {
        settings.notes.push(format!(
            "{said}; node.address is advertised, so its port must be forwarded to the listen port"
        ));
    }
}

/// Checks the merged settings.
///
/// # Errors
/// `InvalidConfig` for the first rule that does not hold.
pub fn check(settings: &Settings) -> Result<()> {
    let config = &settings.config;
    let consensus = &config.consensus;
    if consensus.heartbeat_interval_ms.saturating_mul(3) > consensus.election_timeout_ms {
        return Err(invalid(format!(
            "{} conflicts with {}: the heartbeat interval must be at most a third of the election timeout, {}, so that \
             a lost heartbeat does not cause an election",
            said(settings, "consensus.heartbeat_interval_ms"),
            said(settings, "consensus.election_timeout_ms"),
            consensus.election_timeout_ms / 3,
        )));
    }
    if config.limits.max_batch_request_bytes > config.pipeline.ingest_bytes_max {
        return Err(invalid(format!(
            "{} conflicts with {}: the request size limit must be at most {}, since a larger request could never be admitted",
            said(settings, "limits.max_batch_request_bytes"),
            said(settings, "pipeline.ingest_bytes_max"),
            format_size(config.pipeline.ingest_bytes_max as u64),
        )));
    }
    check_free_space(settings)?;
    check_archive(settings)?;
    super::tls::check(settings)?;
    check_trust(settings)?;
    check_reach(settings)?;
    check_founding(settings)?;
    config.tracing.url()?;
    config.tracing.header_map()?;
    config.ledger.witnesses()?;
    check_audit_and_clients(settings)?;
    check_auth(settings)
}

fn check_audit_and_clients(settings: &Settings) -> Result<()> {
    let Config { security, limits, .. } = &settings.config;
    let misfit = |one, other, accepted| {
        Err(invalid(format!("{} conflicts with {}: {accepted}", said(settings, one), said(settings, other))))
    };
    if security.audit.ledger && !security.audit.enabled {
        return misfit("security.audit.ledger", "security.audit.enabled", "enable both");
    }
    if security.rate_limit.max_bytes > 0 && limits.max_requests_per_client_per_sec > 0 {
        let accepted = "use security.rate_limit.max_requests instead, so that both limits share a window";
        return misfit("security.rate_limit.max_bytes", "limits.max_requests_per_client_per_sec", accepted);
    }
    let is_origin = |origin: &String| {
        let host = ["http://", "https://"].iter().find_map(|scheme| origin.strip_prefix(scheme));
        host.is_some_and(|host| parse_host(host.trim_end_matches('/')).is_some())
    };
    if !security.cors_origins.iter().all(is_origin) {
        return Err(invalid(format!(
            "{} lists an invalid origin: expected scheme, host and port without a path or *, as in \
             \"https://app.example:8443\"",
            said(settings, "security.cors_origins")
        )));
    }
    if !security.allowed_hosts.iter().all(|host| parse_host(host).is_some()) {
        return Err(invalid(format!(
            "{} lists an invalid host: expected names without a scheme, a path or *, as in \"ledger.example\"",
            said(settings, "security.allowed_hosts")
        )));
    }
    Ok(())
}

/// One limit for each client; keys that fit, and that nobody on the way can read.
fn check_auth(settings: &Settings) -> Result<()> {
    let Config { security, network, .. } = &settings.config;
    let (per_window, per_sec) =
        ("security.rate_limit.max_requests", "limits.max_requests_per_client_per_sec");
    if security.rate_limit.max_requests > 0 && settings.config.limits.max_requests_per_client_per_sec > 0 {
        return Err(invalid(format!(
            "{} conflicts with {}: both limit each client; set only one of the two",
            said(settings, per_window),
            said(settings, per_sec)
        )));
    }
    security.auth.keys()?;
    security.auth.tokens()?;
    security.auth.subjects()?;
    oidc::check(settings)?;
    if !security.auth.enabled {
        return Ok(());
    }
    let is_behind_proxy = !network.trusted_proxies.is_empty();
    if !is_loopback(&network.listen_addr)
        && !security.tls.enabled
        && security.tls.plain != "allow"
        && !is_behind_proxy
    {
        return Err(invalid(format!(
            "{} conflicts with {}: clients would send their keys over the network in clear text. Set \
             security.tls.enabled, or listen on a loopback address. Behind a TLS proxy, set network.trusted_proxies. On \
             a trusted network, set security.tls.plain = \"allow\"",
            said(settings, "security.auth.enabled"),
            said(settings, "network.listen_addr"),
        )));
    }
    Ok(())
}

/// Whether an archive would be mixed up with a node's own files.
fn is_among_own_files(archive_dir: &Path, data_dir: &Path) -> bool {
    match resolved(archive_dir).strip_prefix(resolved(data_dir)) {
        Ok(within) => !within.starts_with("archive"),
        Err(_) => false,
    }
}

/// A path without links in the part of it that is there.
fn resolved(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_path_buf());
    let there = path.ancestors().find_map(|there| Some((there.canonicalize().ok()?, there)));
    match there.map(|(real, there)| (real, path.strip_prefix(there))) {
        // Joined to nothing, a path would end with a slash.
        Some((real, Ok(rest))) if rest.as_os_str().is_empty() => real,
        Some((real, Ok(rest))) => real.join(rest),
        _ => path,
    }
}

/// A restart must find room on a disk that is full to clients.
fn check_free_space(settings: &Settings) -> Result<()> {
    let wal = &settings.config.wal;
    let free_bytes_min = wal.free_bytes_to_start();
    if wal.disk_free_bytes_min == 0 || wal.disk_free_bytes_min >= free_bytes_min {
        return Ok(());
    }
    Err(invalid(format!(
        "{} conflicts with {}: expected at least {} (one WAL file plus {}), to leave room for pending writes, elections \
         and a restart. Use 0 to write until the disk is full",
        said(settings, "wal.disk_free_bytes_min"),
        said(settings, "wal.file_bytes"),
        format_size(free_bytes_min),
        format_size(FREE_BYTES_BESIDE_LOG),
    )))
}

/// What the archive needs to be found.
fn check_archive(settings: &Settings) -> Result<()> {
    let storage = &settings.config.storage;
    let s3 = &storage.s3;
    let refuse = |name: &str, why: &str| Err(invalid(format!("{} {why}", said(settings, name))));
    if storage.tiering.local_bytes_max > 0 && !storage.tiering.enable_auto_archival {
        return refuse(
            "storage.tiering.local_bytes_max",
            "needs storage.tiering.enable_auto_archival = true, because only archived segments can be evicted. Enable \
             archiving, or set the limit to 0; segments already evicted stay readable",
        );
    }
    for name in ["node.data_dir", "storage.archive_dir"] {
        let path =
            if name == "node.data_dir" { &settings.config.node.data_dir } else { &storage.archive_dir };
        if path.to_string_lossy().contains("://") {
            return refuse(
                name,
                "is not a local directory: expected a path; for a bucket, use storage.s3.bucket",
            );
        }
        if path.starts_with("~") {
            return refuse(
                name,
                "starts with ~, which only shells expand: use the full path, such as /home/me/data, or ./~ for a \
                 directory named ~",
            );
        }
    }
    if is_among_own_files(&storage.archive_dir, &settings.config.node.data_dir) {
        return refuse(
            "storage.archive_dir",
            "overlaps the node's own files: use the archive subdirectory of node.data_dir, or a directory outside node.data_dir",
        );
    }
    if s3.access_key_id.is_empty() != s3.secret_access_key.is_empty() {
        return refuse(
            "storage.s3.access_key_id",
            "and storage.s3.secret_access_key must be set together: set both, or neither to use credentials from the environment",
        );
    }
    if !s3.kms_key_id.is_empty() && s3.sse != super::ServerSideEncryption::Kms {
        return refuse("storage.s3.kms_key_id", "needs storage.s3.sse = \"aws:kms\": set that too");
    }
    if s3.bucket.is_empty() {
        // `scribe` finds other ledgers' buckets by the same variable.
        let is_for_others = matches!(settings.origin("storage.s3.endpoint"), Origin::Environment(_));
        return match s3.endpoint.is_empty() || is_for_others {
            true => Ok(()),
            false => refuse("storage.s3.endpoint", "needs a bucket: set storage.s3.bucket too"),
        };
    }
    if !cfg!(feature = "s3") {
        return refuse("storage.s3.bucket", "needs a scribe-node that was built with the feature s3");
    }
    if !storage.archive_dir.as_os_str().is_empty() {
        return refuse(
            "storage.archive_dir",
            "conflicts with storage.s3.bucket: the archive is either a directory or a bucket; set only one of the two",
        );
    }
    if s3.bucket.contains('/') {
        return refuse("storage.s3.bucket", "is not a valid bucket name: expected a name without slashes");
    }
    if s3.region.is_empty() {
        return refuse(
            "storage.s3.region",
            "must not be empty: for a store without regions, use \"us-east-1\"",
        );
    }
    let host = ["http://", "https://"].iter().find_map(|scheme| s3.endpoint.strip_prefix(scheme));
    if !s3.endpoint.is_empty() && host.is_none_or(str::is_empty) {
        return refuse(
            "storage.s3.endpoint",
            "is not a valid URL: expected a URL such as \"https://s3.example.com\"",
        );
    }
    if !s3.prefix.is_empty() && s3.prefix.split('/').any(str::is_empty) {
        return refuse(
            "storage.s3.prefix",
            "has a leading, trailing or double slash: expected a prefix such as \"ledgers/orders\"",
        );
    }
    Ok(())
}

/// A node without a secret believes every peer, so only this machine may reach its port.
fn check_trust(settings: &Settings) -> Result<()> {
    let (network, cluster) = (&settings.config.network, &settings.config.cluster);
    if !cluster.secret.is_empty() {
        return Ok(());
    }
    let one = std::slice::from_ref::<String>;
    for (name, addresses) in [
        ("network.raft_listen_addr", one(&network.raft_listen_addr)),
        ("network.advertise_raft_addr", one(&network.advertise_raft_addr)),
        ("cluster.peers", &cluster.peers),
        ("cluster.discovery.addresses", &cluster.discovery.addresses),
    ] {
        for address in addresses {
            if parse_host(address).is_some_and(|(host, _)| !is_loopback(&host)) {
                return Err(invalid(format!(
                    "{} is reachable from other machines, and no cluster secret is set: set cluster.secret \
                     (SCRIBE_CLUSTER_SECRET) to the same value on all nodes, or use a loopback address such as \
                     127.0.0.1",
                    said(settings, name)
                )));
            }
        }
    }
    Ok(())
}

/// What others are told has to be something they can call.
fn check_reach(settings: &Settings) -> Result<()> {
    let (network, cluster) = (&settings.config.network, &settings.config.cluster);
    let listens_everywhere =
        network.raft_listen_addr.parse::<IpAddr>().is_ok_and(|address| address.is_unspecified());
    if cluster.finds_others() && listens_everywhere && network.advertise_raft_addr.is_empty() {
        return Err(invalid(format!(
            "{} is not an address that other nodes can connect to: set network.advertise_raft_addr to a reachable \
             address, or listen on a specific interface",
            said(settings, "network.raft_listen_addr")
        )));
    }
    let is_ipv6 =
        |address: &String| parse_host(address).is_some_and(|(host, _)| host.parse::<Ipv6Addr>().is_ok());
    if cluster.discovery.addresses.iter().any(is_ipv6) {
        return Err(invalid(format!(
            "{} has an IPv6 address, but discovery supports only IPv4 addresses and host names: list the node in \
             cluster.peers instead",
            said(settings, "cluster.discovery.addresses")
        )));
    }
    Ok(())
}

/// Who founds a cluster, and who must not.
fn check_founding(settings: &Settings) -> Result<()> {
    let (node, cluster) = (&settings.config.node, &settings.config.cluster);
    if cluster.bootstrap_expect > 1 && !cluster.finds_others() && !node.bootstrap {
        return Err(invalid(format!(
            "{} needs other nodes: list them in cluster.peers, or set cluster.discovery.enabled; for a single node, use 1",
            said(settings, "cluster.bootstrap_expect")
        )));
    }
    if !node.rejoin {
        return Ok(());
    }
    if node.bootstrap {
        return Err(invalid(format!(
            "{} conflicts with {}: a rejoining member cannot bootstrap a cluster; set only one of the two",
            said(settings, "node.rejoin"),
            said(settings, "node.bootstrap"),
        )));
    }
    // The id in an older layer is the one that the lost data had.
    let (rejoin, id) = (settings.origin("node.rejoin"), settings.origin("node.id"));
    // A program chooses its own file, so any id that is set will do.
    let is_new = if *rejoin == PROGRAM { *id != Origin::Default } else { rank(id) >= rank(rejoin) };
    if !is_new {
        return Err(invalid(format!(
            "{} conflicts with {}: a member that lost its data must rejoin with a new node.id that was never used, as \
             in --rejoin --node-id N",
            said(settings, "node.rejoin"),
            said(settings, "node.id"),
        )));
    }
    Ok(())
}

/// Layers in the order in which they lie over one another.
const fn rank(origin: &Origin) -> u8 {
    match origin {
        Origin::Default => 0,
        Origin::Profile(_) => 1,
        Origin::File { .. } => 2,
        Origin::Environment(_) => 3,
        Origin::Flag(_) => 4,
    }
}

/// A key with its value and where that came from.
pub(super) fn said(settings: &Settings, name: &str) -> String {
    let value = find(name).map(|(key, _)| key.shown(&settings.value_of(key)));
    format!("{name} = {} ({})", value.unwrap_or_default(), settings.source(name))
}
