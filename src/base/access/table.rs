//! The keys of a configuration, by their hashes, and who has them.
//!
//! What is shown is hashed before it is looked for: how long that takes tells nothing about keys.
//!
//! ```text
//! NAME:GRANTS:KEY               ops:read-write@builds/+delete:scribe_…
//! NAME:GRANTS:sha256:HEX        the same without the key itself
//! {"KEY":"GRANTS", …}           as some manuals write a file of them; each is named after the beginning of its hash
//! ```

use std::{collections::BTreeMap, sync::Arc};

use super::{
    grant::Grants,
    identity::{Identity, Source, check_name},
    key::{self, KeyHash},
};

/// The identities of the configuration, by the hash of their credentials.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Table {
    identities: BTreeMap<KeyHash, Arc<Identity>>,
    /// Names of those whose keys may be guessed.
    weak: Vec<String>,
}

/// What a hash begins with where a key might stand.
const HASHED: &str = "sha256:";

impl Table {
    /// All identities of the table.
    pub fn identities(&self) -> impl Iterator<Item = &Arc<Identity>> {
        self.identities.values()
    }

    /// Adds `NAME:GRANTS:KEY`.
    ///
    /// # Errors
    /// A sentence that says what is accepted. It never holds the key.
    pub fn add(&mut self, item: &str) -> Result<(), String> {
        let mut parts = item.trim().splitn(3, ':');
        let (Some(name), Some(grants), Some(key)) = (parts.next(), parts.next(), parts.next()) else {
            return Err("the entry has fewer than three parts: expected NAME:GRANTS:KEY".into());
        };
        check_name(name).map_err(|why| format!("{why}: expected NAME:GRANTS:KEY"))?;
        let of_it = |why: String| format!("{name}: {why}");
        let grants = Grants::parse(grants).map_err(of_it)?;
        self.insert(name, grants, key).map_err(of_it)
    }

    /// Adds what a file holds: an item a line, where empty lines and those that begin with # do not count, or JSON.
    ///
    /// # Errors
    /// As [`Table::add`], with the line.
    pub fn add_file(&mut self, text: &str) -> Result<(), String> {
        if text.trim_start().starts_with('{') {
            return self.add_json(text);
        }
        for (number, line) in (1..).zip(text.lines()) {
            let line = line.trim();
            if !line.is_empty() && !line.starts_with('#') {
                self.add(line).map_err(|why| format!("line {number}: {why}"))?;
            }
        }
        Ok(())
    }

    /// Adds `CN=NAME:GRANTS`, `DNS=NAME:GRANTS` or `URI=NAME:GRANTS`.
    ///
    /// # Errors
    /// A sentence that says what is accepted.
    pub fn add_certificate(&mut self, item: &str) -> Result<(), String> {
        let identity = super::certificate_name::parse(item)?;
        match self.identities.insert(super::certificate_name::hash(&identity.name), Arc::new(identity)) {
            Some(_) => Err("the name is listed twice: join its grants with +".into()),
            None => Ok(()),
        }
    }

    fn add_json(&mut self, text: &str) -> Result<(), String> {
        // The parser's own words may quote a key.
        let keys: serde_json::Map<String, serde_json::Value> =
            serde_json::from_str(text).map_err(|error| {
                format!(
                    "line {}: invalid JSON: expected an object such as {{\"KEY\":\"read-only\"}}",
                    error.line()
                )
            })?;
        for (number, (key, grants)) in (1..).zip(&keys) {
            let of_it = |why: String| format!("key {number}: {why}");
            let grants = grants.as_str().ok_or_else(|| of_it("the role must be a string".into()))?;
            let grants = Grants::parse(grants).map_err(of_it)?;
            let [a, b, c, d, ..] = hash_of(key).map_err(of_it)?;
            self.insert(&format!("key-{a:02x}{b:02x}{c:02x}{d:02x}"), grants, key).map_err(of_it)?;
        }
        Ok(())
    }

    fn insert(&mut self, name: &str, grants: Grants, key: &str) -> Result<(), String> {
        let hash = hash_of(key)?;
        if !key.starts_with(HASHED) && key::is_weak(key) {
            self.weak.push(name.into());
        }
        let identity = Arc::new(Identity::new(name, grants, Source::Config(hash)));
        match self.identities.insert(hash, identity) {
            Some(other) => Err(format!("{} has the same key: keys must be unique", other.name)),
            None => Ok(()),
        }
    }

    /// Who has this key.
    #[must_use]
    pub fn find(&self, key: &[u8]) -> Option<&Arc<Identity>> {
        self.find_hash(&key::hash(key))
    }

    /// Who has the key that is known by this hash.
    #[must_use]
    pub fn find_hash(&self, hash: &KeyHash) -> Option<&Arc<Identity>> {
        self.identities.get(hash)
    }

    /// Whether nobody has any.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.identities.is_empty()
    }

    /// How many keys there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.identities.len()
    }

    /// Names of those whose keys somebody has invented, and somebody else may guess.
    #[must_use]
    pub fn weak(&self) -> &[String] {
        &self.weak
    }
}

/// What a key is known by, whether it stands there itself or that.
fn hash_of(key: &str) -> Result<KeyHash, String> {
    match key.strip_prefix(HASHED) {
        Some(hex) => key::parse_hash(hex).ok_or_else(|| {
            "expected 64 hex digits after sha256:, as printed by `printf %s KEY | sha256sum`".into()
        }),
        None if !key.is_empty() && HASHED.starts_with(key) => {
            Err("the line ends inside sha256: and seems cut off".into())
        }
        None => key::check(key).map(|()| key::hash(key.as_bytes())).map_err(Into::into),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::access::{Act, Need};

    const CI: &str =
        "ci:append@builds/:sha256:ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";

    /// What was left of `sha256:` was taken for a key, which anybody could guess.
    #[test]
    fn a_line_with_a_hash_is_refused_wherever_it_is_cut() {
        for end in 1..CI.len() {
            assert!(Table::default().add(&CI[..end]).is_err(), "{}", &CI[..end]);
        }
    }

    #[test]
    fn a_key_is_found_by_itself_and_by_its_hash() {
        let mut table = Table::default();
        table.add("ops:admin:correct-horse:battery").unwrap();
        table.add(CI).unwrap();
        assert_eq!(table.find(b"correct-horse:battery").unwrap().name, "ops");
        let ci = table.find(b"abc").unwrap();
        assert!(ci.name == "ci" && ci.grants.allow(Act::Create, b"builds/7"));
        assert!(table.find(b"correct-horse").is_none() && table.find(b"").is_none());
        assert!(table.weak().is_empty() && table.len() == 2);
    }

    #[test]
    fn files_have_lines_or_roles_by_keys() {
        let mut table = Table::default();
        table.add_file(&format!("# who\n\n ops:admin:hunter2\r\n{CI}\n")).unwrap();
        assert_eq!((table.len(), table.weak()), (2, &["ops".to_owned()][..]));
        let mut table = Table::default();
        table.add_file(r#"{"first-of-the-two-keys":"read_only", "second-of-the-two-keys":"admin"}"#).unwrap();
        let second = table.find(b"second-of-the-two-keys").unwrap();
        assert!(second.name.len() == "key-01234567".len() && second.grants.fulfil(Need::Administer));
    }

    #[test]
    fn what_is_wrong_is_told_without_the_key() {
        let twice = format!("{CI}\nops:admin:abc");
        for (text, says) in [
            ("hunter2", "line 1: the entry has fewer than three parts"),
            ("ops:hunter2", "fewer than three"),
            ("\nhunter2 hunter2:admin:x", "line 2: the name"),
            ("ops:hunter2:admin", "line 1: ops: unknown grant"),
            ("ops:admin:hunter2 hunter2", "no spaces"),
            ("ops:admin:scribe_hunter2", "missing or mistyped"),
            ("ops:admin:sha256:hunter2", "64 hex digits"),
            ("ops:admin:***", "redacted"),
            ("{\"hunter2\":7}", "key 1: the role must be a string"),
            ("{\"hunter2\":\"admin\",", "line 1: invalid JSON"),
            (&twice, "line 2: ops: ci has the same key"),
        ] {
            let why = Table::default().add_file(text).unwrap_err();
            assert!(why.contains(says) && !why.contains("hunter2"), "{text}: {why}");
        }
    }

    proptest! {
        #[test]
        fn any_text_is_read_or_refused(text in ".{0,60}|[a-z:{}\",é]{0,20}") {
            let _ = Table::default().add_file(&text);
            let _ = Table::default().add(&format!("a:admin:sha256:{text}"));
        }
    }
}
