//! The one table of every setting.
//!
//! Parsing, unknown names, the environment, `--generate-config` and `--print-config` are all derived
//! from [`all_keys`]; a setting is added in `table.rs` and in the struct that holds it, nowhere else. Defaults stand
//! in the structs' `Default`, so that the embedded ledger and the server cannot disagree.

mod field;
mod table;

pub use self::table::{KEYS, SECTIONS};
use super::{
    Config,
    kind::{Kind, Raw, Value},
};

/// One setting.
pub struct Key {
    /// `section.key`, as in a file.
    pub name: &'static str,
    /// What the setting accepts.
    pub kind: Kind,
    /// One line for a person: what it does, what zero means.
    pub doc: &'static str,
    /// Names the setting had before.
    pub older: &'static [Older],
    /// Whether its value must not be shown.
    pub secret: bool,
    /// Stores a value that the key's kind has read.
    pub set: fn(&mut Config, &Value),
    get: fn(&Config) -> Value,
    /// When a change of it counts.
    pub effect: Effect,
}

/// When a change of a setting counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// With a reload.
    Live,
    /// With the next start.
    Restart,
    /// Never: it seeds a new ledger, which keeps it.
    Ledger,
}

impl Effect {
    /// The effect, as a sentence for a generated file.
    #[must_use]
    pub const fn sentence(self) -> &'static str {
        match self {
            Self::Live => "Takes effect on reload.",
            Self::Restart => "Takes effect on restart.",
            Self::Ledger => "Takes effect when a ledger is created.",
        }
    }
}

/// A former name of a key.
pub struct Older {
    /// The name.
    pub name: &'static str,
    /// What one unit of the former name is in the unit of the key: 1, or 100 for ticks of 100 ms.
    pub scale: u64,
}

impl Key {
    /// The section it stands in; empty for a key at the top of a file.
    #[must_use]
    pub fn section(&self) -> &'static str {
        self.name.rsplit_once('.').map_or("", |(section, _)| section)
    }

    /// Its name within its section.
    #[must_use]
    pub fn leaf(&self) -> &'static str {
        self.name.rsplit_once('.').map_or(self.name, |(_, leaf)| leaf)
    }

    /// Whether it names a place on this machine's disks.
    #[must_use]
    pub fn is_path(&self) -> bool {
        matches!(self.kind, Kind::Path) || self.name == "storage.archive_dir"
    }

    /// The default of a number that need not be set, if `raw` is the empty text that stands for it.
    pub(super) fn read_unset(&self, raw: &Raw) -> Option<Value> {
        let is_empty = matches!(raw, Raw::Text(text) | Raw::Untyped(text) if text.is_empty());
        let default =
            (is_empty && matches!(self.kind, Kind::Int { .. })).then(|| self.value_in(&Config::default()));
        default.filter(|default| matches!(default, Value::Text(_)))
    }

    /// The value that a configuration has here.
    #[must_use]
    pub fn value_in(&self, config: &Config) -> Value {
        (self.get)(config)
    }

    /// Every name a file may use, the present one first, with the scale of each.
    pub fn spellings(&self) -> impl Iterator<Item = (&'static str, u64)> {
        std::iter::once((self.name, 1)).chain(self.older.iter().map(|older| (older.name, older.scale)))
    }

    const fn older(mut self, older: &'static [Older]) -> Self {
        self.older = older;
        self
    }

    const fn secret(mut self) -> Self {
        self.secret = true;
        self
    }
}

/// Every setting.
pub fn all_keys() -> impl Iterator<Item = &'static Key> {
    KEYS.iter()
}

/// The environment variable that stands for a name.
#[must_use]
pub fn environment_name(name: &str) -> String {
    format!("SCRIBE_{}", name.replace(['.', '-'], "_").to_uppercase())
}

/// The key with this name, present or older, and the scale of that name.
#[must_use]
pub fn find(name: &str) -> Option<(&'static Key, u64)> {
    all_keys().find_map(|key| {
        key.spellings().find(|(spelling, _)| *spelling == name).map(|(_, scale)| (key, scale))
    })
}

/// Whether keys stand below this name.
#[must_use]
pub fn is_section(name: &str) -> bool {
    SECTIONS.iter().any(|(section, _)| {
        section.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::config::kind::Raw;

    #[test]
    fn names_and_variables_are_distinct_and_sections_are_known() {
        let mut names = BTreeSet::new();
        let mut variables = BTreeSet::new();
        for key in all_keys() {
            for (spelling, _) in key.spellings() {
                assert!(names.insert(spelling), "{spelling} twice");
            }
            assert!(variables.insert(environment_name(key.name)), "{} twice in the environment", key.name);
            assert!(key.section().is_empty() || is_section(key.section()), "{}", key.name);
            assert!(!is_section(key.name), "{} is a section too", key.name);
            assert!(key.doc.ends_with('.'), "{}", key.name);
        }
    }

    #[test]
    fn every_default_is_one_that_the_key_accepts() {
        for key in all_keys() {
            let value = key.value_in(&Config::default());
            let written = key.kind.write(&value);
            let table: toml::Table = toml::from_str(&format!("v = {written}")).unwrap();
            let raw = match &table["v"] {
                toml::Value::String(text) => Raw::Text(text.clone()),
                toml::Value::Integer(number) => Raw::Int(i128::from(*number)),
                toml::Value::Boolean(value) => Raw::Bool(*value),
                toml::Value::Array(_) => Raw::List(Vec::new()),
                other => panic!("{}: {other}", key.name),
            };
            assert_eq!(
                key.kind.read(&raw).or_else(|| key.read_unset(&raw)),
                Some(value),
                "{} = {written}",
                key.name
            );
        }
    }

    #[test]
    fn bounds_fit_the_fields_that_hold_them() {
        for key in KEYS {
            let (Kind::Int { min, max } | Kind::Size { min, max, .. }) = key.kind else { continue };
            let Key { set, get, .. } = key;
            for value in [min, max] {
                let mut config = Config::default();
                set(&mut config, &Value::Int(value));
                assert_eq!(get(&config), Value::Int(value), "{}", key.name);
            }
        }
    }
}
