//! Sizes, durations and hosts as people write them, and back.
//!
//! Pure text in, plain values out; nothing here knows a key. Any text is safe to give: what is not
//! understood is `None`.

pub use types::duration::{format_duration, parse_duration, parse_duration_or_seconds};

/// Units of a size, largest first within a family; powers of 1,024 come first so that they are
/// preferred when a size is written out. A letter alone is one of them, as for Docker and the JVM.
const SIZE_UNITS: [(&str, u64); 17] = [
    ("TiB", 1 << 40),
    ("GiB", 1 << 30),
    ("MiB", 1 << 20),
    ("KiB", 1 << 10),
    ("TB", 1_000_000_000_000),
    ("GB", 1_000_000_000),
    ("MB", 1_000_000),
    ("KB", 1_000),
    ("B", 1),
    ("T", 1 << 40),
    ("G", 1 << 30),
    ("M", 1 << 20),
    ("K", 1 << 10),
    ("Ti", 1 << 40),
    ("Gi", 1 << 30),
    ("Mi", 1 << 20),
    ("Ki", 1 << 10),
];

/// A size in bytes: `4096`, `512KiB`, `64 MiB`, `64M`, `10MB`. Units are taken in any case.
#[must_use]
pub fn parse_size(text: &str) -> Option<u64> {
    let (number, unit) = split_number(text)?;
    if unit.is_empty() {
        return Some(number);
    }
    let (_, bytes) = SIZE_UNITS.iter().find(|(name, _)| name.eq_ignore_ascii_case(unit))?;
    number.checked_mul(*bytes)
}

/// The shortest exact way to write a size that [`parse_size`] reads back.
#[must_use]
pub fn format_size(bytes: u64) -> String {
    match SIZE_UNITS[..4].iter().find(|(_, unit)| bytes > 0 && bytes.is_multiple_of(*unit)) {
        Some((name, unit)) => format!("{}{name}", bytes / unit),
        None => bytes.to_string(),
    }
}

/// What stands within quotes that reached us because no shell took them off: Docker's `--env-file` and the lists of
/// compose files keep them.
#[must_use]
pub fn within_quotes(text: &str) -> Option<&str> {
    ['"', '\''].into_iter().find_map(|mark| text.strip_prefix(mark)?.strip_suffix(mark))
}

/// Digits, then perhaps spaces, then the rest.
fn split_number(text: &str) -> Option<(u64, &str)> {
    let text = text.trim();
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let (number, unit) = text.split_at(digits);
    Some((number.parse().ok()?, unit.trim_start()))
}

/// A host with or without a port: `127.0.0.1`, `example.org:8001`, `::1`, `[::1]:8001`.
///
/// The host comes back without brackets, as `std::net` takes it.
#[must_use]
pub fn parse_host(text: &str) -> Option<(String, Option<u16>)> {
    let (host, port) = if let Some(rest) = text.strip_prefix('[') {
        let (host, after) = rest.split_once(']')?;
        host.parse::<std::net::Ipv6Addr>().ok()?;
        match after {
            "" => (host, None),
            _ => (host, Some(after.strip_prefix(':')?)),
        }
    } else if text.parse::<std::net::Ipv6Addr>().is_ok() {
        (text, None)
    } else {
        match text.rsplit_once(':') {
            // Without brackets one cannot tell where an IPv6 address ends.
            Some((host, _)) if host.contains(':') => return None,
            Some((host, port)) => (host, Some(port)),
            None => (text, None),
        }
    };
    let port = match port {
        // `parse` would take a plus sign.
        Some(port) if port.bytes().all(|b| b.is_ascii_digit()) => Some(port.parse().ok()?),
        Some(_) => return None,
        None => None,
    };
    is_host(host).then(|| (host.to_owned(), port))
}

/// An address that can be called: a host and a port other than 0.
#[must_use]
pub fn parse_host_port(text: &str) -> Option<(String, u16)> {
    match parse_host(text)? {
        (host, Some(port)) if port > 0 => Some((host, port)),
        _ => None,
    }
}

/// A member's id as people write it: `2`, `node2`, or the name of a StatefulSet's pod. Pods are counted from 0 and ids from
/// 1, so `ledger-1` is 2. `node-1` could be either, see [`two_readings`].
#[must_use]
pub fn parse_node_id(text: &str) -> Option<u64> {
    let id = match text.rsplit_once('-') {
        Some(_) if two_readings(text).is_some() => None,
        Some((name, ordinal)) if is_host(name) => digits(ordinal)?.checked_add(1),
        Some(_) => None,
        None => digits(text.strip_prefix("node").unwrap_or(text)),
    };
    id.filter(|id| *id > 0)
}

/// The two ids that `node-1` may stand for: the number, and the one behind it.
#[must_use]
pub fn two_readings(text: &str) -> Option<(u64, u64)> {
    let number = digits(text.strip_prefix("node-")?)?;
    Some((number, number.checked_add(1)?))
}

/// Digits only: `parse` alone would take a plus sign.
#[must_use]
pub fn digits(text: &str) -> Option<u64> {
    if text.bytes().all(|b| b.is_ascii_digit()) { text.parse().ok() } else { None }
}

/// Whether what is sent to this host provably stays on this machine: a loopback address, or a name that
/// RFC 6761, section 6.3, keeps for one. Any other name may be anywhere.
#[must_use]
pub fn is_loopback(host: &str) -> bool {
    match host.parse::<std::net::IpAddr>() {
        Ok(address) => address.to_canonical().is_loopback(),
        Err(_) => {
            let name = host.to_ascii_lowercase();
            name == "localhost" || name.ends_with(".localhost")
        }
    }
}

/// The one way to write a host and a port, with brackets around IPv6.
#[must_use]
pub fn format_host_port(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// An IP address, or a DNS name by its alphabet (the resolver judges the rest). A name made of digits
/// and dots only is a mistyped IPv4 address.
fn is_host(host: &str) -> bool {
    host.parse::<std::net::IpAddr>().is_ok()
        || (1..=253).contains(&host.len())
            && host.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'-' | b'_'))
            && !host.bytes().all(|b| b.is_ascii_digit() || b == b'.')
            && host.split('.').all(|label| !label.is_empty() && !label.starts_with('-'))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn ids_are_read_as_people_and_kubernetes_write_them() {
        for (text, id) in [
            ("2", Some(2)),
            ("node2", Some(2)),
            ("ledger-0", Some(1)),
            ("ledger-1", Some(2)),
            ("my-ledger-10", Some(11)),
            ("node2-1", Some(2)),
            ("node-1", None),
            ("0", None),
            ("node0", None),
            ("-1", None),
            ("1-2", None),
            ("ledger-", None),
            ("ledger-+1", None),
            ("ledger1", None),
            ("a b-1", None),
            ("ledger-18446744073709551615", None),
        ] {
            assert_eq!(parse_node_id(text), id, "{text}");
        }
        assert_eq!((two_readings("node-1"), two_readings("node1")), (Some((1, 2)), None));
    }

    #[test]
    fn sizes_are_read_as_people_write_them() {
        for (text, bytes) in [
            ("0", 0),
            ("4096", 4096),
            ("512KiB", 512 << 10),
            ("64MiB", 64 << 20),
            ("64 mib", 64 << 20),
            ("1GiB", 1 << 30),
            ("10MB", 10_000_000),
            ("7B", 7),
            ("64M", 64 << 20),
            ("12k", 12 << 10),
            ("2Gi", 2 << 30),
        ] {
            assert_eq!(parse_size(text), Some(bytes), "{text}");
        }
        for text in ["", "MiB", "-1", "1.5GiB", "64 M B", "64P", "99999999999999999999", "9999999999TiB"] {
            assert_eq!(parse_size(text), None, "{text}");
        }
    }

    #[test]
    fn durations_need_a_unit_unless_they_are_zero() {
        for (text, micros) in
            [("0", 0), ("200us", 200), ("200µs", 200), ("3ms", 3_000), ("3s", 3_000_000), ("5m", 300_000_000)]
        {
            assert_eq!(parse_duration(text), Some(Duration::from_micros(micros)), "{text}");
        }
        for text in ["", "3", "3 sec", "-3s", "1.5", "nan s", "inf s", "1e15s", "3S", "99999999999999999h"] {
            assert_eq!(parse_duration(text), None, "{text}");
        }
    }

    #[test]
    fn durations_take_days_fractions_and_bare_seconds() {
        for (text, ms) in [
            ("1d", 86_400_000),
            ("1.5s", 1_500),
            ("1.1 h", 3_960_000),
            ("1h30m", 5_400_000),
            ("+1e3ms", 1_000),
        ] {
            assert_eq!(parse_duration(text), Some(Duration::from_millis(ms)), "{text}");
        }
        for (text, ms) in [("5", 5_000), ("5s", 5_000), ("0.3", 300), ("1e-3", 1), ("1m1s", 61_000)] {
            assert_eq!(parse_duration_or_seconds(text), Some(Duration::from_millis(ms)), "{text}");
        }
        assert_eq!(["1h30", "5u", "inf"].map(parse_duration_or_seconds), [None; 3]);
        assert_eq!(parse_duration("1d").map(format_duration).as_deref(), Some("24h"));
    }

    #[test]
    fn hosts_may_be_names_and_both_kinds_of_address() {
        for (text, host, port) in [
            ("127.0.0.1", "127.0.0.1", None),
            ("0.0.0.0:8001", "0.0.0.0", Some(8001)),
            ("::1", "::1", None),
            ("[::1]", "::1", None),
            ("[::1]:8001", "::1", Some(8001)),
            ("node-1.example.org:0", "node-1.example.org", Some(0)),
            ("localhost", "localhost", None),
        ] {
            assert_eq!(parse_host(text), Some((host.to_owned(), port)), "{text}");
            if let Some(port) = port {
                assert_eq!(parse_host(&format_host_port(host, port)), Some((host.to_owned(), Some(port))));
            }
        }
        for text in [
            "",
            ":8001",
            "*:80",
            "a:b",
            "a:+1",
            "a:70000",
            "[::1",
            "[::1]8001",
            "256.0.0.1",
            "http://a",
            "::1:18003",
            "fe80::1:2:3:4:5:6:8001",
        ] {
            assert_eq!(parse_host(text), None, "{text}");
        }
    }

    #[test]
    fn only_what_provably_stays_on_the_machine_is_loopback() {
        for host in ["127.0.0.1", "127.255.255.255", "::1", "::ffff:127.0.0.1", "localhost", "a.LocalHost"] {
            assert!(is_loopback(host), "{host}");
        }
        for host in ["0.0.0.0", "::", "10.0.0.1", "255.255.255.255", "node1", "localhost.example.org", ""] {
            assert!(!is_loopback(host), "{host}");
        }
    }

    proptest! {
        #[test]
        fn sizes_come_back(bytes in any::<u64>()) {
            prop_assert_eq!(parse_size(&format_size(bytes)), Some(bytes));
            let round = bytes >> 24 << 24;
            prop_assert_eq!(parse_size(&format_size(round)), Some(round));
        }

        #[test]
        fn durations_come_back(micros in any::<u64>()) {
            let duration = Duration::from_micros(micros);
            prop_assert_eq!(parse_duration(&format_duration(duration)), Some(duration));
            let round = Duration::from_secs(micros / 1_000_000);
            prop_assert_eq!(parse_duration(&format_duration(round)), Some(round));
        }

        #[test]
        fn no_text_panics(text in any::<String>(), near in "[0-9]{0,22} ?[a-zA-Zµ\\[\\]:.]{0,4}") {
            for text in [text, near] {
                std::hint::black_box((parse_size(&text), parse_duration(&text), parse_host(&text), is_loopback(&text)));
            }
        }
    }
}
