//! Identities that are known by a name in a client certificate: `CN=alice:read-write`, `DNS=ci.example:append@builds/`.

use super::{Grants, Identity, Source, key::KeyHash};

/// What a [`Table`](super::Table) knows a name by. Keys are hashed by SHA-256, so no key can stand for a name.
#[must_use]
pub fn hash(name: &str) -> KeyHash {
    let name = if name.starts_with("DNS=") { name.to_ascii_uppercase() } else { name.to_owned() };
    blake3::derive_key("scribe-ledger 2026 name in a client certificate", name.as_bytes())
}

/// Reads an item of `security.auth.certificates`. A URI has colons, grants have none.
pub(super) fn parse(item: &str) -> Result<Identity, String> {
    let is_name = |name: &str| {
        matches!(name.split_once('='), Some(("CN" | "DNS" | "URI", value)) if !value.is_empty())
            && !name.chars().any(char::is_control)
    };
    let (name, grants) = (item.trim().rsplit_once(':').filter(|(name, _)| is_name(name)))
        .ok_or("expected CN=NAME:GRANTS, DNS=NAME:GRANTS or URI=NAME:GRANTS")?;
    Ok(Identity::new(name, Grants::parse(grants)?, Source::Config(hash(name))))
}

#[cfg(test)]
mod tests {
    use super::{super::Table, *};

    #[test]
    fn a_certificate_name_is_found_by_its_kind_and_never_as_a_key() {
        let mut table = Table::default();
        for item in ["CN=alice:admin", "DNS=CI.example:append@builds/", "URI=spiffe://a:1/b:monitor"] {
            table.add_certificate(item).unwrap();
        }
        let knows = |name| table.find_hash(&hash(name)).is_some();
        assert!(knows("CN=alice") && knows("DNS=ci.example") && knows("URI=spiffe://a:1/b"));
        assert!(!knows("CN=Alice") && !knows("DNS=alice") && table.find(b"CN=alice").is_none());
        for bad in ["alice:admin", "CN=:admin", "CN=bob", "O=x:admin", "URI=spiffe://a", "CN=alice:monitor"] {
            assert!(table.add_certificate(bad).is_err(), "{bad}");
        }
    }
}
