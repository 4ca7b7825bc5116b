//! The one way from layers to values, for a node's start and for a [`Config`] that a program has built or changed.
//!
//! A `Config` remembers its layers and the values that they gave. A field that differs from those is the program's, and
//! becomes one more layer on top. So what a profile or a memory limit has chosen is chosen again, and never taken for set.

use std::{fmt, sync::Arc};

use types::error::Result;

use super::{
    Config, Given, Settings,
    check::reconcile,
    kind::{Raw, Value},
    layers::{Layer, Origin, PROGRAM},
    profile,
    schema::all_keys,
};

/// What a [`Config`] was made from. The default is that of [`Config::default`].
#[derive(Clone, Default)]
pub(super) struct Sources {
    /// Those of a built-in profile, and of a profile's file.
    pub profile: [Layer; 2],
    /// The layers above the profile, lowest first.
    pub given: Vec<Layer>,
    /// The memory limit that was found, in bytes.
    pub memory_limit: Option<u64>,
    /// What all that resolved to, in the order of [`all_keys`]; empty for the defaults.
    pub values: Vec<Value>,
}

/// The layers hold secrets.
impl fmt::Debug for Sources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}

/// Configurations with the same values are equal.
impl PartialEq for Sources {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Sources {
    /// The values in force. The rules between keys are not checked yet.
    pub fn resolve(mut self) -> Settings {
        let mut settings = Settings::merge(&[&self.profile[..], &self.given[..]].concat());
        settings.fit_into(self.memory_limit);
        reconcile(&mut settings);
        settings.config.network.raft_port_given_by = match settings.origin("network.raft_tcp_port") {
            Origin::Default | Origin::Profile(_) => Given::default(),
            given => Given(given.to_string()),
        };
        self.values = all_keys().map(|key| settings.value_of(key)).collect();
        settings.config.sources = Arc::new(self);
        settings
    }

    /// Takes a setting, which is number `at` of [`all_keys`], from the same layers as they were read again.
    pub fn copy_from(&mut self, other: &Self, at: usize, name: &str) {
        let others = other.profile.iter().chain(&other.given);
        for (own, other) in self.profile.iter_mut().chain(&mut self.given).zip(others) {
            own.copy_from(other, name);
        }
        if let (Some(own), Some(other)) = (self.values.get_mut(at), other.values.get(at)) {
            own.clone_from(other);
        }
    }

    /// Lays a layer on top. A profile that it names replaces the present one.
    fn push(&mut self, layer: Layer) -> Result<()> {
        if layer.profile().is_some() {
            self.profile = profile::asked_by(&[&layer], None)?.layers;
        }
        self.given.push(layer);
        Ok(())
    }
}

impl Config {
    /// Sets a setting by its name, with a value as an environment variable takes it. Unlike an assignment, this also counts
    /// if the field has that value already. Afterwards the fields show what the profile and `node.memory_limit` give.
    ///
    /// ```
    /// # use scribe_ledger_base::config::Config;
    /// let mut config = Config::default();
    /// config.profile = "small-machine".into();
    /// config.set("storage.max_cache_size", "384MiB")?; // the default, which the profile would lower
    /// assert_eq!(config.storage.max_cache_size, 384 << 20);
    /// # Ok::<(), types::Error>(())
    /// ```
    ///
    /// # Errors
    /// `InvalidConfig` for an unknown name, and for a value that is not accepted, here or in a field. Nothing is changed then.
    pub fn set(&mut self, name: &str, value: &str) -> Result<()> {
        let mut layer = Layer::default();
        layer.add(name, &Raw::Untyped(value.into()), PROGRAM)?;
        *self = self.resolve(Some(layer), None)?.config;
        Ok(())
    }

    /// Resolves the sources again, with the program's changes and then `last` on top. The lower of `memory_limit` and the limit
    /// that the configuration was loaded within counts.
    pub(super) fn resolve(&self, last: Option<Layer>, memory_limit: Option<u64>) -> Result<Settings> {
        let mut sources = Sources::clone(&self.sources);
        sources.memory_limit = sources.memory_limit.into_iter().chain(memory_limit).min();
        for layer in std::iter::once(self.changes()?).chain(last) {
            sources.push(layer)?;
        }
        let mut settings = sources.resolve();
        // A layer holds text, and a path need not be text.
        let Self { node, storage, .. } = &mut settings.config;
        for (path, own) in
            [(&mut node.data_dir, &self.node.data_dir), (&mut storage.archive_dir, &self.storage.archive_dir)]
        {
            if path.to_string_lossy() == own.to_string_lossy() {
                path.clone_from(own);
            }
        }
        Ok(settings)
    }

    /// The fields that differ from what the sources gave.
    fn changes(&self) -> Result<Layer> {
        let (defaults, mut layer) = (Self::default(), Layer::default());
        for (at, key) in all_keys().enumerate() {
            let before = self.sources.values.get(at).cloned().unwrap_or_else(|| key.value_in(&defaults));
            let value = key.value_in(self);
            if value != before {
                layer.add_field(key, value)?;
            }
        }
        Ok(layer)
    }

    /// Whether a profile or any layer above it has set a setting, as of the last resolution.
    #[doc(hidden)]
    #[must_use]
    pub fn is_set(&self, name: &str) -> bool {
        self.is_set_by_user(name) || self.sources.profile.iter().any(|layer| layer.has(name))
    }

    /// As [`Config::is_set`], but a profile does not count.
    #[doc(hidden)]
    #[must_use]
    pub fn is_set_by_user(&self, name: &str) -> bool {
        self.sources.given.iter().any(|layer| layer.has(name))
    }
}
