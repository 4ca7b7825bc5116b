//! Whether the node's certificates load and clients will accept them, and whether the cluster's secret can be guessed.

use base::{
    config::{Config, value::parse_host},
    tls::{ServerTls, date, now_secs, weak_secret},
};

use super::Finding;

const WHAT: &str = "certificates";
const RENEW: &str =
    "replace the file, for example with scribe certs node; a running node reloads it automatically";

pub(super) fn examine(config: &Config) -> Vec<Finding> {
    let weak = weak_secret(config)
        .map(|why| Finding::doubtful("secret", why, "see docs/tls.md for how to change it"));
    let mut findings = Vec::from_iter(weak);
    if config.security.tls.enabled {
        match ServerTls::load(&config.security.tls) {
            Ok(server) => findings.extend(examine_loaded(config, &server)),
            Err(error) => findings.push(Finding::bad(
                WHAT,
                error.message(),
                "correct the file, or create new certificates with scribe certs init",
            )),
        }
    }
    findings
}

fn examine_loaded(config: &Config, server: &ServerTls) -> Vec<Finding> {
    let (now, leaf) = (now_secs(), &server.leaf);
    if leaf.not_after < now {
        return vec![Finding::bad(
            WHAT,
            format!("the node's certificate expired at {}", date(leaf.not_after)),
            RENEW,
        )];
    }
    let mut doubts = server.warnings(now);
    if let Some((host, _)) = parse_host(&config.network.advertise_http_addr)
        && !server.is_valid_for(&format!("{host}:0"))
    {
        doubts.push(format!("the certificate is not valid for {host} (network.advertise_http_addr)"));
    }
    if doubts.is_empty() {
        return vec![Finding::good(
            WHAT,
            format!("valid until {} for {}", date(leaf.not_after), leaf.names.join(", ")),
        )];
    }
    doubts.into_iter().map(|doubt| Finding::doubtful(WHAT, doubt, RENEW)).collect()
}
