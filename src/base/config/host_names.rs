//! The names under which a server knows itself.
//!
//! Any site can point its own name at another's address (DNS rebinding), and a browser then lets the site's pages use the
//! server there. Only the request's host gives such a page away: it is the site's name. An IP address and `localhost` need
//! no DNS, so no site controls them.

use std::net::Ipv4Addr;

use hyper::{HeaderMap, Uri, header::HOST, http::uri::Authority};

use super::Config;

/// Host names, without ports: a tunnel or a container's mapping changes the port.
#[derive(Clone, Debug, Default)]
pub struct HostNames(Vec<String>);

impl HostNames {
    /// The hosts of these addresses, each `HOST` or `HOST:PORT`.
    pub fn new<'a>(addresses: impl IntoIterator<Item = &'a str>) -> Self {
        Self(addresses.into_iter().map(|address| host_of(address).to_owned()).collect())
    }

    /// Every name that a node's configuration gives to the node, to its peers, or to a page that may use it.
    #[must_use]
    pub fn of_node(config: &Config) -> Self {
        let network = &config.network;
        let own = [
            &network.listen_addr,
            &network.advertise_http_addr,
            &network.monitor_addr,
            &network.raft_listen_addr,
            &network.advertise_raft_addr,
        ];
        let addresses = own.into_iter().chain(&config.security.allowed_hosts).chain(&config.cluster.peers);
        let pages = config.security.cors_origins.iter().filter_map(|origin| origin.split('/').nth(2));
        Self::new(addresses.map(String::as_str).chain(pages))
    }

    /// The hosts in a request's target, `:authority` and `Host` that another site may control. `X-Forwarded-Host` never
    /// vouches for a request, because a page can set that header.
    pub fn unknown<'a>(&'a self, uri: &'a Uri, headers: &'a HeaderMap) -> impl Iterator<Item = &'a str> {
        let in_headers = headers.get_all(HOST).iter().map(|host| host.to_str().unwrap_or("?"));
        let addresses = uri.authority().map(Authority::as_str).into_iter().chain(in_headers);
        addresses.map(host_of).filter(|host| !self.knows(host))
    }

    fn knows(&self, host: &str) -> bool {
        // No browser sends an empty host, and only an IPv6 address has brackets.
        host.is_empty()
            || host.starts_with('[')
            || host.parse::<Ipv4Addr>().is_ok()
            || host.rsplit('.').next().is_some_and(|top_level| top_level.eq_ignore_ascii_case("localhost"))
            || self.0.iter().any(|name| name.eq_ignore_ascii_case(host))
    }
}

/// An address without its port, and without the dot that may end a full name.
fn host_of(address: &str) -> &str {
    let with_port = address.rsplit_once(':').filter(|(_, port)| port.bytes().all(|b| b.is_ascii_digit()));
    let host = with_port.map_or(address, |(host, _)| host);
    host.strip_suffix('.').unwrap_or(host)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Whether a host is known; it has to be so in `Host` and in the target alike.
    fn is_known(names: &HostNames, host: &str) -> bool {
        let headers = HeaderMap::from_iter([(HOST, host.parse().unwrap())]);
        let is_known = names.unknown(&Uri::from_static("/k"), &headers).next().is_none();
        let (target, none) = (format!("http://{host}/k").parse().unwrap(), HeaderMap::new());
        assert_eq!(names.unknown(&target, &none).next().is_none(), is_known, "{host}");
        is_known
    }

    #[test]
    fn a_node_knows_addresses_localhost_and_the_names_in_its_configuration() {
        let mut config = Config::default();
        config.network.advertise_http_addr = "db.example:80".into();
        config.network.advertise_raft_addr = "node1:9001".into();
        config.cluster.peers = vec!["node2:9001".into()];
        config.security.cors_origins = vec!["https://app.example:8443/".into()];
        config.security.allowed_hosts = vec!["Ledger".into()];
        let names = HostNames::of_node(&config);
        let without_dns = ["localhost", "LOCALHOST.:1", "a.localhost", "10.0.0.1:8001", "[::1]", "[::1]:1"];
        let configured = ["db.example", "DB.example.:8001", "node1", "node2:8001", "app.example", "ledger:1"];
        for host in without_dns.into_iter().chain(configured) {
            assert!(is_known(&names, host), "{host}");
        }
    }

    proptest! {
        #[test]
        fn a_name_that_only_contains_a_known_one_is_unknown(
            known in r"localhost|127\.0\.0\.1|db\.example",
            other in "[a-z]{1,5}",
            port in "(:[1-9][0-9]{0,3})?",
        ) {
            let names = HostNames::new(["db.example:8001"]);
            for host in [format!("{known}.{other}"), format!("{other}{known}"), format!("{other}.db.example")] {
                prop_assert!(!is_known(&names, &(host + &port)));
            }
        }
    }
}
