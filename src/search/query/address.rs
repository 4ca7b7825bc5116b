//! `ip("…")`: finds the IP addresses of a range in text.

use core::{net::IpAddr, ops::RangeInclusive};

use ipnet::IpNet;

/// The work for each byte of the text.
pub(super) const BYTE_WORK: usize = 6;

#[derive(Clone, Debug)]
pub(super) struct Addresses(RangeInclusive<IpAddr>);

impl Addresses {
    /// An address, `FIRST-LAST`, or a network in CIDR notation.
    pub fn parse(text: &str) -> Option<Self> {
        if let Ok(network) = text.parse::<IpNet>() {
            return Some(Self(network.network()..=network.broadcast()));
        }
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        let (first, last): (IpAddr, IpAddr) = (first.parse().ok()?, last.parse().ok()?);
        (first.is_ipv4() == last.is_ipv4() && first <= last).then_some(Self(first..=last))
    }

    pub fn is_in(&self, text: &[u8]) -> bool {
        let is_v6 = self.0.start().is_ipv6();
        let is_part = |byte: u8| {
            byte.is_ascii_digit() || byte == b'.' || is_v6 && (byte == b':' || byte.is_ascii_hexdigit())
        };
        let words = text.split(|byte| !is_part(*byte)).filter(|word| word.len() > 1);
        words
            .filter_map(|word| str::from_utf8(word).ok()?.trim_matches('.').parse::<IpAddr>().ok())
            .any(|address| self.0.contains(&address))
    }
}
