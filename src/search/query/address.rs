//! `ip("…")`: finds the IP addresses of a range in text.

use core::{net::IpAddr, ops::RangeInclusive};

use ipnet::IpNet;
use memchr::memchr;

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

    pub fn is_in(&self, mut text: &[u8]) -> bool {
        let is_v6 = self.0.start().is_ipv6();
        let is_part = |byte: u8| {
            byte.is_ascii_digit() || byte == b'.' || is_v6 && (byte == b':' || byte.is_ascii_hexdigit())
        };
        // Only words with enough separators are parsed. A search finds those faster than a look at each byte.
        let (separator, separators_min) = if is_v6 { (b':', 2) } else { (b'.', 3) };
        while let Some(at) = memchr(separator, text) {
            let before = text[..at].iter().rev().take_while(|byte| is_part(**byte)).count();
            let end = at + text[at..].iter().take_while(|byte| is_part(**byte)).count();
            let word = &text[at - before..end];
            if word.iter().filter(|byte| **byte == separator).count() >= separators_min && self.has(word) {
                return true;
            }
            text = &text[end..];
        }
        false
    }

    fn has(&self, word: &[u8]) -> bool {
        let address =
            str::from_utf8(word).ok().and_then(|word| word.trim_matches('.').parse::<IpAddr>().ok());
        address.is_some_and(|address| self.0.contains(&address))
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*, sample::select};

    use super::*;

    proptest! {
        #[test]
        fn an_address_is_found_if_any_word_is_one(
            parts in vec(select(vec!["10.1.2.3", "11.0.0.1", "10.1", "fe80::1", "::", "1", "a", ".", ":", " ", "x"]), 0..6),
            (range, letters) in select(vec![("10.0.0.0/8", "."), ("fe80::/10", ".:abcdef"), ("::/0", ".:abcdef")]),
        ) {
            let (text, addresses) = (parts.concat(), Addresses::parse(range).unwrap());
            let mut words = text.split(|letter: char| !letter.is_ascii_digit() && !letters.contains(letter));
            prop_assert_eq!(addresses.is_in(text.as_bytes()), words.any(|word| addresses.has(word.as_bytes())));
        }
    }
}
