//! The ports of a node, and the nodes that it is to find.

use std::{io, time::Duration};

use base::{config::Config, tls::members};
use tokio::{
    net::{TcpListener, TcpStream, lookup_host},
    time::{Instant, timeout},
};

use super::Finding;

/// How long another node has to take a connection.
const PATIENCE: Duration = Duration::from_secs(2);

/// Slower ways make each write slower by as much.
const FAR: Duration = Duration::from_millis(50);

pub(super) async fn examine(config: &Config, runs: bool) -> Vec<Finding> {
    let mut findings = Vec::new();
    let ports = [
        ("clients", config.network.http_bind(), "network.listen_addr, network.client_port"),
        ("members", config.network.raft_bind(), "network.raft_listen_addr, network.raft_tcp_port"),
    ];
    for (whose, address, settings) in ports {
        findings.push(port(whose, &address, settings, runs).await);
    }
    findings.extend(config.open_to_strangers().map(|warning| {
        let (found, advice) = warning.split_once(": ").unwrap_or((&warning, "see the manual on security"));
        Finding::doubtful("access", found, advice)
    }));
    findings.extend(peers(config).await);
    findings
}

/// Binds a port for a moment.
async fn port(whose: &str, address: &str, settings: &str, runs: bool) -> Finding {
    const WHAT: &str = "ports";
    match TcpListener::bind(address).await {
        Ok(_) => Finding::good(WHAT, format!("{address} is free for {whose}")),
        Err(error) if error.kind() == io::ErrorKind::AddrInUse && runs => {
            Finding::good(WHAT, format!("{address} is in use for {whose} by the running node"))
        }
        Err(error) => {
            let advice = match error.kind() {
                io::ErrorKind::AddrInUse => {
                    format!("stop the program that uses the port (see ss -ltnp), or set {settings}")
                }
                io::ErrorKind::PermissionDenied => {
                    format!("ports below 1024 require privileges: set {settings}")
                }
                _ => format!("the address must belong to this machine: set {settings}"),
            };
            Finding::bad(WHAT, format!("cannot listen on {address} for {whose}: {error}"), advice)
        }
    }
}

/// Connects to each peer and measures the round trip, without introducing itself as a member.
async fn peers(config: &Config) -> Vec<Finding> {
    const WHAT: &str = "peers";
    let peers = &config.cluster.peers;
    if peers.is_empty() {
        let found = match config.cluster.discovery.enabled {
            true => "none configured: nodes discover each other automatically",
            false => "none configured: this is a single-node ledger on one disk",
        };
        return vec![Finding::good(WHAT, found)];
    }
    let mut findings = Vec::new();
    for peer in peers {
        let connected = timeout(PATIENCE, async {
            let addresses: Vec<_> = lookup_host(peer).await?.collect();
            let before = Instant::now();
            TcpStream::connect(&addresses[..]).await.map(|socket| (socket, before.elapsed()))
        });
        findings.push(match connected.await {
            Ok(Ok((socket, connecting))) => {
                let round_trip = handshake_time(socket).await.unwrap_or(connecting);
                let found = format!("{peer} is reachable, with a round trip of {round_trip:.1?}");
                match distance_advice(round_trip, config.consensus.election_timeout_ms) {
                    Some(advice) => Finding::doubtful(WHAT, found, advice),
                    None => Finding::good(WHAT, found),
                }
            }
            Ok(Err(error)) => Finding::doubtful(
                WHAT,
                format!("{peer} is unreachable ({error})"),
                "start that node, or check its address and the firewalls",
            ),
            Err(_) => Finding::doubtful(
                WHAT,
                format!("connecting to {peer} timed out after {} s", PATIENCE.as_secs()),
                "check whether a firewall drops traffic between the nodes",
            ),
        });
    }
    findings
}

/// A TLS handshake is one round trip to the node itself, while a proxy or tunnel nearby may have accepted the connection.
async fn handshake_time(socket: TcpStream) -> Option<Duration> {
    let before = Instant::now();
    timeout(PATIENCE, members::connect(socket)).await.ok()?.ok().map(|_| before.elapsed())
}

fn distance_advice(round_trip: Duration, election_timeout_ms: u64) -> Option<String> {
    let close =
        || "every write waits for this round trip: keep a majority of the members close together".into();
    base::config::profile::election_advice(round_trip, election_timeout_ms)
        .or_else(|| (round_trip > FAR).then(close))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_trip_may_take_half_the_election_timeout() {
        let advice = |ms| distance_advice(Duration::from_millis(ms), 500);
        assert_eq!(advice(50), None);
        assert!(advice(250).unwrap().contains("close together"));
        assert!(advice(320).unwrap().contains("election_timeout_ms to 700"));
    }
}
