//! Layers of settings, from where each came, and how they lie over one another.
//!
//! A [`Layer`] takes names and raw values and keeps what the table accepts; [`Settings`] is all layers
//! merged: one value and one origin for every key. It does not read files, variables or flags. What is accepted although
//! it may not mean what its author thought is noted, for whoever starts the node to read.

use std::{
    fmt,
    path::{Path, PathBuf},
    sync::Arc,
};

use types::error::{Code, Error, Result};

use super::{
    Config, Given,
    check::said,
    foreign::foreign,
    kind::{Kind, Raw, Value, quote},
    manuals::{self, Meaning, Unit},
    profile,
    schema::{Key, SECTIONS, all_keys, environment_name, find, is_section},
    value::{digits, parse_host, two_readings, within_quotes},
};
use crate::spelling::LIKENESS_MIN;
#[doc(hidden)]
pub use crate::spelling::nearest;

/// Where a value came from.
#[derive(Clone, Debug, PartialEq)]
pub enum Origin {
    /// Built in.
    Default,
    /// A built-in profile.
    Profile(&'static str),
    /// A line of a file, from 1.
    File { path: PathBuf, line: usize },
    /// An environment variable.
    Environment(String),
    /// A flag of the command line.
    Flag(&'static str),
}

/// The origin of a value that a program has set: a flag without a name.
pub(super) const PROGRAM: Origin = Origin::Flag("");

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => f.write_str("the default"),
            Self::Profile(name) => write!(f, "profile {name}"),
            Self::File { path, line } => {
                // A path may hold a line break, and this text goes into one-line messages and comments.
                let path = path.to_string_lossy().replace(char::is_control, "?");
                write!(f, "{path} line {line}")
            }
            Self::Environment(name) => write!(f, "environment {name}"),
            Self::Flag("") => f.write_str("set by the program"),
            Self::Flag(name) => write!(f, "flag {name}"),
        }
    }
}

/// An error about the configuration; `message` is the one thing the operator reads.
pub(super) fn invalid(message: impl Into<String>) -> Error {
    Error::new(Code::InvalidConfig, message)
}

/// One value of a layer.
#[derive(Clone, Debug)]
struct Setting {
    key: &'static str,
    /// The name it was given by, for messages.
    spelling: String,
    value: Value,
    origin: Origin,
    /// It follows from another setting, as a port does from an address: it gives way to nothing, but may be said twice.
    implied: bool,
}

/// The refusal of what a manual offers and this node does not do.
fn not_done(name: &str, raw: &Raw, origin: &Origin, why: &str, accepted: &str) -> Error {
    let shown = raw.shown();
    invalid(format!(
        "{name} is {shown} ({origin}), which is not supported: {why}. Set it to {accepted}, or remove it"
    ))
}

/// What these say is written into checkpoints or the archive, quotes and all.
const NAMES_OF_WHAT_IS_STORED: [&str; 2] = ["ledger.origin", "storage.s3.prefix"];

/// The settings of one layer; a key stands in it at most once.
#[derive(Clone, Debug, Default)]
pub struct Layer {
    settings: Vec<Setting>,
    notes: Vec<String>,
    /// What the node's id was read from, where that was a name.
    node_name: String,
    is_profile: bool,
}

impl Layer {
    /// Adds a value under a present or an older name, or one from a manual.
    ///
    /// # Errors
    /// `InvalidConfig`: the name is unknown or known from elsewhere, the value is not accepted, or the
    /// layer has the key already.
    pub fn add(&mut self, name: &str, raw: &Raw, origin: Origin) -> Result<()> {
        if let Some(meaning) = manuals::meaning(name) {
            return self.add_from_manual(name, meaning, raw, &origin);
        }
        let Some((key, scale)) = find(name) else { return Err(unknown(name, &origin)) };
        let same = manuals::value(name, raw);
        match same.as_ref().unwrap_or(raw) {
            Raw::Untyped(text) => {
                let text = self.without_quotes(key, text, &origin)?;
                self.set(key, scale, name, &Raw::Untyped(text), origin, false)
            }
            raw => self.set(key, scale, name, raw, origin, false),
        }
    }

    /// Adds the value of a field that a program has changed, by the rules for a file.
    pub(super) fn add_field(&mut self, key: &'static Key, value: Value) -> Result<()> {
        let raw = match (value, key.kind) {
            // A text would round it.
            (Value::Duration(time), Kind::Duration { min, max }) if (min..=max).contains(&time) => {
                return self.insert(key.name, key.name, Value::Duration(time), PROGRAM, false);
            }
            (Value::Duration(time), _) => Raw::Other(format!("{time:?}")),
            (Value::Int(number), _) => Raw::Int(number.into()),
            (Value::Bool(is_on), _) => Raw::Bool(is_on),
            (Value::Text(text), _) => Raw::Text(text),
            (Value::List(items), _) => Raw::List(items),
        };
        self.set(key, 1, key.name, &raw, PROGRAM, false)
    }

    /// Takes off quotes that are not meant.
    fn without_quotes(&mut self, key: &Key, text: &str, origin: &Origin) -> Result<String> {
        let Some(inner) = within_quotes(text) else { return Ok(text.into()) };
        if key.secret && key.kind != Kind::Texts || NAMES_OF_WHAT_IS_STORED.contains(&key.name) {
            // All members have to say the same secret, and what is stored has to be found again: an older version has kept
            // the quotes.
            self.note(format!(
                "{} ({origin}) is in quotes, which are treated as part of the value",
                key.name
            ));
            return Ok(text.into());
        }
        if key.is_path() && Path::new(text).exists() {
            return Err(invalid(format!(
                "{} is {text} ({origin}), and an earlier start created a directory with these quotes in its name. Use \
                 ./{text} to keep that directory, or {inner} without quotes",
                key.name
            )));
        }
        Ok(inner.into())
    }

    fn add_from_manual(&mut self, name: &str, meaning: Meaning, raw: &Raw, origin: &Origin) -> Result<()> {
        match meaning {
            Meaning::Key(here, unit) => {
                let Some((key, scale)) = find(here) else { return Err(unknown(name, origin)) };
                self.set(key, scale, name, &unit.convert(raw), origin.clone(), unit == Unit::IsJson)?;
                let value = self.settings.iter().find(|setting| setting.key == here && !key.secret);
                let value = value.map(|setting| format!(" = {}", key.shown(&setting.value)));
                self.note(format!("{name} ({origin}) is treated as {here}{}", value.unwrap_or_default()));
            }
            Meaning::Always(why) if manuals::is_off(raw) => {
                return Err(not_done(name, raw, origin, why, "true"));
            }
            Meaning::Only(accepted, why) if raw.shown().trim_matches('"') != accepted => {
                return Err(not_done(name, raw, origin, why, accepted));
            }
            // Off is what the key is where nobody sets it, and one of the two is wrong where somebody does.
            Meaning::Switch(here) if manuals::is_off(raw) => {
                let Some((key, scale)) = find(here) else { return Err(unknown(name, origin)) };
                let off = if key.kind == Kind::Text { "" } else { "0" };
                self.set(key, scale, name, &Raw::Text(off.into()), origin.clone(), false)?;
            }
            Meaning::Switch(here) => self
                .note(format!("{name} ({origin}) has no effect: the feature is enabled by setting {here}")),
            Meaning::Always(why) | Meaning::Nothing(why) | Meaning::Only(_, why) => {
                // Zero is what an older version has written into files that it generated.
                if *raw != Raw::Int(0) {
                    self.note(format!("{name} ({origin}) has no effect: {why}"));
                }
            }
        }
        Ok(())
    }

    /// Leaves word for whoever starts the node.
    pub fn note(&mut self, note: String) {
        self.notes.push(note);
    }

    fn set(
        &mut self,
        key: &'static Key,
        scale: u64,
        name: &str,
        raw: &Raw,
        origin: Origin,
        implied: bool,
    ) -> Result<()> {
        if let Kind::Bind { port: port_key } = key.kind
            && let Raw::Text(text) | Raw::Untyped(text) = raw
            && let Some((_, Some(port))) = parse_host(text)
        {
            self.insert(port_key, name, Value::Int(port.into()), origin.clone(), true)?;
        }
        if let (Kind::NodeId, Raw::Text(text) | Raw::Untyped(text)) = (key.kind, raw)
            && digits(text).is_none()
        {
            self.node_name.clone_from(text);
        }
        let value = read(key, scale, raw).map_err(|accepted| refused(key, name, raw, &origin, &accepted))?;
        if is_redacted(key, &value) {
            return Err(invalid(format!(
                "{name} ({origin}) was redacted (***), as in the output of --print-config: use the real value"
            )));
        }
        self.insert(key.name, name, value, origin, implied)
    }

    /// Whether the layer says anything about a key.
    #[must_use]
    pub fn has(&self, key: &str) -> bool {
        self.settings.iter().any(|setting| setting.key == key)
    }

    /// Says about a key what `other` says, or nothing if `other` does not.
    pub(super) fn copy_from(&mut self, other: &Self, key: &str) {
        self.settings.retain(|setting| setting.key != key);
        self.settings.extend(other.settings.iter().filter(|setting| setting.key == key).cloned());
    }

    pub(super) fn of_profile(self) -> Self {
        Self { is_profile: true, ..self }
    }

    /// The first setting with such a key: the name that it was given by, and where.
    pub(super) fn first_name(&self, is_wanted: impl Fn(&str) -> bool) -> Option<(&str, &Origin)> {
        let found = self.settings.iter().find(|setting| is_wanted(setting.key))?;
        Some((&found.spelling, &found.origin))
    }

    /// Each key by its present name, with its value in TOML.
    #[doc(hidden)]
    pub fn written(&self) -> impl Iterator<Item = (&'static str, String)> {
        self.settings
            .iter()
            .filter_map(|setting| Some((setting.key, find(setting.key)?.0.kind.write(&setting.value))))
    }

    /// The profile that the layer asks for.
    #[must_use]
    pub fn profile(&self) -> Option<&str> {
        self.settings.iter().find_map(|setting| match &setting.value {
            Value::Text(name) if setting.key == "profile" => Some(&name[..]),
            _ => None,
        })
    }

    fn insert(
        &mut self,
        key: &'static str,
        name: &str,
        value: Value,
        origin: Origin,
        implied: bool,
    ) -> Result<()> {
        if let Some(other) = self.settings.iter_mut().find(|setting| setting.key == key) {
            if (implied || other.implied) && value == other.value {
                return Ok(());
            }
            return Err(invalid(format!(
                "{key} is set twice: by {} ({}) and by {name} ({origin}); set only one of the two",
                other.spelling, other.origin
            )));
        }
        self.settings.push(Setting { key, spelling: name.into(), value, origin, implied });
        Ok(())
    }
}

/// Whether a value has the stars that stand for a secret, or for the credentials in a URL.
fn is_redacted(key: &Key, value: &Value) -> bool {
    let texts = match value {
        Value::Text(text) => std::slice::from_ref(text),
        Value::List(items) => items.as_slice(),
        _ => &[],
    };
    texts.iter().any(|text| match key.secret {
        true => text == "***" || text.ends_with(":***"),
        false => text.contains("://***") || text.ends_with("?***"),
    })
}

/// Reads a value, or says what is accepted and why this one is not.
fn read(key: &Key, scale: u64, raw: &Raw) -> Result<Value, String> {
    if let ("profile", Raw::Text(asked) | Raw::Untyped(asked)) = (key.name, raw)
        && profile::is_file(asked)
    {
        return Ok(Value::Text(asked.clone()));
    }
    let kind = in_units_of(key.kind, scale);
    let value = kind.read(raw).or_else(|| key.read_unset(raw)).map(|value| match value {
        Value::Int(number) => Value::Int(number * scale),
        value => value,
    });
    value.ok_or_else(|| {
        let accepts = kind.accepts();
        match (&kind, raw) {
            (Kind::OneOf { names }, Raw::Text(text) | Raw::Untyped(text)) => {
                let or_file = if key.name == "profile" { ", or a file whose name ends in .toml" } else { "" };
                let near = nearest(text, names.iter().copied());
                format!(
                    "expected {accepts}{or_file}{}",
                    near.map(|near| format!(" (did you mean {near}?)")).unwrap_or_default()
                )
            }
            (Kind::NodeId, Raw::Text(text) | Raw::Untyped(text)) => match two_readings(text) {
                Some((id, next)) => format!(
                    "ambiguous ID, which could mean node {id} or, as a StatefulSet pod name (counted from 0), node \
                     {next}; use {id} or {next}"
                ),
                None => format!("expected {accepts}"),
            },
            _ => format!("expected {accepts}"),
        }
    })
}

/// The bounds of a key as seen through an older name that counts in larger units.
fn in_units_of(kind: Kind, scale: u64) -> Kind {
    match kind {
        Kind::Int { min, max } => Kind::Int { min: min.div_ceil(scale), max: max / scale },
        kind => kind,
    }
}

fn refused(key: &Key, name: &str, raw: &Raw, origin: &Origin, accepted: &str) -> Error {
    let shown = if key.secret { "(a secret)".into() } else { raw.shown() };
    let now = match find(name) {
        Some((_, scale)) if scale > 1 => format!(", an alias of {} in units of {scale},", key.name),
        _ if name != key.name => format!(", an alias of {},", key.name),
        _ => String::new(),
    };
    invalid(format!("{name}{now} is {shown} ({origin}): {accepted}"))
}

fn unknown(name: &str, origin: &Origin) -> Error {
    if let Some(instead) = foreign(name) {
        return invalid(format!("{name} ({origin}) is not a supported setting: {instead}"));
    }
    let (name, near) = match origin {
        Origin::Environment(variable) => (&variable[..], nearest_variable(variable)),
        _ => (name, nearest_key(name).map(str::to_owned)),
    };
    invalid(format!(
        "unknown setting {} ({origin}); {}",
        quote(name).trim_matches('"'),
        near.map_or("run `scribe-node --generate-config -` to list all settings".into(), |near| format!(
            "did you mean {near}?"
        ))
    ))
}

/// An unknown section without keys, or a value where a section belongs.
pub(super) fn not_a_section(name: &str, origin: &Origin) -> Error {
    if is_section(name) {
        return invalid(format!("{name} ({origin}) is a section: expected [{name}] with keys below it"));
    }
    if find(name).is_some() {
        return invalid(format!("{name} ({origin}) is a key: expected {name} = VALUE, not a section"));
    }
    if let Some(instead) = foreign(name) {
        return invalid(format!("{name} ({origin}) is not a supported setting: {instead}"));
    }
    let near = nearest(name, SECTIONS.iter().map(|(section, _)| *section));
    invalid(format!(
        "unknown section [{}] ({origin}); {}",
        quote(name).trim_matches('"'),
        near.map_or("run `scribe-node --generate-config -` to list all settings".into(), |near| format!(
            "did you mean [{near}]?"
        ))
    ))
}

/// The key most like a name. Names that end alike are near, wherever they stand, since the usual
/// mistake besides a slip of the finger is the wrong section.
fn nearest_key(name: &str) -> Option<&'static str> {
    let leaf = |name: &str| name.rsplit('.').next().unwrap_or_default().to_owned();
    let likeness = |candidate: &str| {
        let whole = strsim::normalized_damerau_levenshtein(name, candidate);
        let ends = strsim::normalized_damerau_levenshtein(&leaf(name), &leaf(candidate));
        whole.max(0.9 * ends) + 0.1 * whole
    };
    let spellings = all_keys().flat_map(|key| key.spellings().map(move |(spelling, _)| (key, spelling)));
    spellings
        .map(|(key, spelling)| (key, likeness(spelling)))
        .filter(|(_, likeness)| *likeness >= LIKENESS_MIN)
        .max_by(|(_, a), (_, b)| a.total_cmp(b))
        .map(|(key, _)| key.name)
}

/// The variable that one was probably meant to be. Images and build systems put names of their own beside ours, such as
/// `SCRIBE_VERSION`: a variable is near to a setting only if most of it is the same, or all of it is the setting's end.
pub(super) fn nearest_variable(variable: &str) -> Option<String> {
    const WHOLE_MIN: f64 = 0.7;
    const END_MIN: f64 = 0.8;
    let asked = variable.strip_prefix("SCRIBE_").unwrap_or(variable).to_lowercase();
    let likeness = |name: &str| {
        let flat = name.replace('.', "_");
        let leaf = name.rsplit('.').next().unwrap_or_default();
        let whole = strsim::normalized_damerau_levenshtein(&asked, &flat);
        let end = match flat.strip_suffix(&asked) {
            Some(before) if before.is_empty() || before.ends_with('_') => 1.0,
            _ => strsim::normalized_damerau_levenshtein(&asked, leaf),
        };
        (whole >= WHOLE_MIN || end >= END_MIN).then_some(whole + end)
    };
    all_keys()
        .flat_map(|key| key.spellings().map(move |(spelling, _)| (key, spelling)))
        .filter_map(|(key, spelling)| Some((key, likeness(spelling)?)))
        .max_by(|(_, a), (_, b)| a.total_cmp(b))
        .map(|(key, _)| environment_name(key.name))
}

/// All layers merged: the configuration, and where each value came from.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The values.
    pub config: Config,
    /// What was accepted and may not mean what its author thought: a line each, to be logged.
    pub notes: Vec<String>,
    /// The origin of each key's value, in the order of [`all_keys`].
    origins: Vec<Origin>,
    /// The name that each was given by; empty for a default.
    spellings: Vec<String>,
    /// Keys whose value in the profile or the file has given way to another.
    pub(super) overridden: Vec<&'static str>,
    /// Those of the profile among them, with the profile's value.
    pub(super) lost_from_profile: Vec<(&'static str, Value)>,
    /// The memory limit, in bytes, that the settings were loaded within.
    #[doc(hidden)]
    pub memory_limit: Option<u64>,
    /// Keys whose default follows that limit.
    pub(super) fitted: Vec<&'static str>,
    /// Keys whose value is the profile's. Those of a profile's file have the origin [`Origin::File`].
    pub(super) of_profile: Vec<&'static str>,
}

impl Settings {
    /// Lays the layers over the defaults; later layers win.
    #[must_use]
    pub fn merge(layers: &[Layer]) -> Self {
        let mut settings = Self {
            config: Config::default(),
            notes: layers.iter().flat_map(|layer| layer.notes.clone()).collect(),
            origins: vec![Origin::Default; all_keys().count()],
            spellings: vec![String::new(); all_keys().count()],
            overridden: Vec::new(),
            lost_from_profile: Vec::new(),
            memory_limit: None,
            fitted: Vec::new(),
            of_profile: Vec::new(),
        };
        for layer in layers {
            settings.lay(layer);
        }
        for setting in layers.iter().filter(|layer| !layer.is_profile).flat_map(|layer| &layer.settings) {
            let is_in_force =
                find(setting.key).is_some_and(|(key, _)| settings.value_of(key) == setting.value);
            if matches!(setting.origin, Origin::File { .. }) && !is_in_force {
                settings.overridden.push(setting.key);
            }
        }
        for key in all_keys().filter(|key| key.name != "profile") {
            let of_profile = layers.iter().filter(|layer| layer.is_profile).flat_map(|layer| &layer.settings);
            let Some(wanted) = of_profile.rev().find(|setting| setting.key == key.name) else { continue };
            if settings.value_of(key) != wanted.value {
                settings.lost_from_profile.push((key.name, wanted.value.clone()));
                if !settings.overridden.contains(&key.name) {
                    settings.overridden.push(key.name);
                }
            }
        }
        settings
    }

    /// The profile's value of a key in TOML, if another source has replaced it.
    pub(super) fn overridden_in_profile(&self, key: &Key) -> Option<String> {
        self.lost_from_profile.iter().find(|(name, _)| *name == key.name).map(|(_, value)| key.shown(value))
    }

    /// The settings that override the profile, with their sources, in one line; `None` if the whole profile applies.
    #[doc(hidden)]
    #[must_use]
    pub fn profile_overrides(&self) -> Option<String> {
        let overrides: Vec<String> = all_keys()
            .filter_map(|key| {
                Some(format!("{} instead of {}", said(self, key.name), self.overridden_in_profile(key)?))
            })
            .collect();
        let profile = self.config.profile.replace(char::is_control, "?");
        (!overrides.is_empty())
            .then(|| format!("the profile {profile} is overridden: {}", overrides.join(", ")))
    }

    /// Where a key's value came from.
    #[must_use]
    pub fn origin(&self, name: &str) -> &Origin {
        all_keys().position(|key| key.name == name).map_or(&Origin::Default, |at| &self.origins[at])
    }

    /// The name that a key's value was given by; empty for a default.
    #[must_use]
    pub fn spelling(&self, name: &str) -> &str {
        all_keys().position(|key| key.name == name).map_or("", |at| &self.spellings[at])
    }

    /// The value of a setting.
    #[must_use]
    pub fn value_of(&self, key: &Key) -> Value {
        key.value_in(&self.config)
    }

    fn set(&mut self, key: &Key, value: &Value) {
        (key.set)(&mut self.config, value);
    }

    /// Takes the value of `key`, which is number `at` of [`all_keys`], from other settings.
    pub(super) fn copy_from(&mut self, other: &Self, at: usize, key: &Key) {
        self.set(key, &other.value_of(key));
        self.origins[at] = other.origins[at].clone();
        self.spellings[at].clone_from(&other.spellings[at]);
        self.fitted.retain(|name| *name != key.name);
        self.fitted.extend(other.fitted.iter().filter(|name| **name == key.name));
        self.of_profile.retain(|name| *name != key.name);
        self.of_profile.extend(other.of_profile.iter().filter(|name| **name == key.name));
        Arc::make_mut(&mut self.config.sources).copy_from(&other.config.sources, at, key.name);
    }

    fn lay(&mut self, layer: &Layer) {
        for setting in &layer.settings {
            let Some((at, key)) = all_keys().enumerate().find(|(_, key)| key.name == setting.key) else {
                continue;
            };
            self.set(key, &setting.value);
            self.origins[at] = setting.origin.clone();
            self.of_profile.retain(|name| *name != key.name);
            self.of_profile.extend(layer.is_profile.then_some(key.name));
            self.spellings[at].clone_from(&setting.spelling);
            if matches!(key.kind, Kind::NodeId) {
                self.config.node.name = Given(layer.node_name.clone());
            }
        }
    }
}
