//! What a configuration that was read again changes in a running node.

use serde::Serialize;
use types::error::Result;

use super::{
    Settings,
    check::check,
    layers::{Origin, invalid},
    profile::ADAPTING,
    schema::{Effect, Key, all_keys},
};

/// Settings whose default lets more clients in. A file that is emptied or half written must not open a running node.
const PROTECTIONS: [&str; 3] =
    ["security.auth.enabled", "security.tls.require_client_cert", "security.tls.crl_path"];

/// The answer to a reload: names of settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Reloaded {
    /// In force from now on.
    pub changed: Vec<&'static str>,
    /// Different from what the node runs with, until it is restarted.
    pub after_restart: Vec<&'static str>,
    /// Set in the profile or the file, and to something else by a source of higher precedence.
    pub overridden: Vec<&'static str>,
    /// Changed to no effect: the ledger keeps the value that it was created with.
    pub fixed_by_ledger: Vec<&'static str>,
}

impl Settings {
    /// Takes the live settings of `fresh` and keeps the others.
    ///
    /// # Errors
    /// `InvalidConfig` where the new values do not fit those that stay until a restart, or a protection has vanished
    /// from the file; nothing is changed then.
    pub fn reload_from(&mut self, fresh: &Self) -> Result<Reloaded> {
        let mut next = self.clone();
        let mut report = Reloaded { overridden: fresh.overridden.clone(), ..Reloaded::default() };
        let (used, named) = (&self.config.storage.s3, &fresh.config.storage.s3);
        let is_other_store = used.endpoint != named.endpoint || used.bucket != named.bucket;
        let keeps_segments = fresh.config.storage.segment_size < self.config.storage.segment_size
            || !fresh.config.is_set_by_user("storage.segment_size");
        let mut changes: Vec<_> =
            all_keys().enumerate().filter(|(_, key)| self.differs(fresh, key)).collect();
        // The profile's name comes last, because it waits for all of the profile's settings.
        changes.sort_by_key(|(_, key)| key.name == "profile");
        let is_of_profile =
            |name: &&str| self.of_profile.iter().chain(&fresh.of_profile).any(|of| of == name);
        for (at, key) in changes {
            if PROTECTIONS.contains(&key.name) && matches!(fresh.origin(key.name), Origin::Default) {
                let (name, off) = (key.name, key.kind.write(&fresh.value_of(key)));
                return Err(invalid(format!(
                    "{name} is in effect but no longer set: check that the file is complete. To switch it off, write \
                     {name} = {off}"
                )));
            }
            // A new key may be that of a new store, and the one in use would refuse it.
            let waits_for_store = is_other_store && key.section() == "storage.s3";
            let waits_for_settings = key.name == "profile" && report.after_restart.iter().any(is_of_profile);
            match if waits_for_store || waits_for_settings { Effect::Restart } else { key.effect } {
                Effect::Live => {
                    next.copy_from(fresh, at, key);
                    report.changed.push(key.name);
                }
                Effect::Restart if key.name == "storage.segment_size" && keeps_segments => {
                    report.fixed_by_ledger.push(key.name);
                }
                Effect::Restart => report.after_restart.push(key.name),
                Effect::Ledger => report.fixed_by_ledger.push(key.name),
            }
        }
        check(&next)?;
        *self = next;
        Ok(report)
    }

    /// A limit that is set to its default differs from the default, which adapts.
    fn differs(&self, other: &Self, key: &Key) -> bool {
        self.value_of(key) != other.value_of(key)
            || ADAPTING.contains(&key.name) && self.config.is_set(key.name) != other.config.is_set(key.name)
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::config::NodeArgs;

    fn settings(name: &str, value: &str) -> Settings {
        Settings::load(&NodeArgs::parse_from(["scribe-node"]), [(name.into(), value.into())].into_iter())
            .unwrap()
    }

    /// The new file is valid by itself, since it goes back to loopback; the running listener does not.
    #[test]
    fn live_settings_are_checked_against_those_that_wait_for_a_restart() {
        let mut running = settings("SCRIBE_NETWORK_LISTEN_ADDR", "0.0.0.0");
        let error = running.reload_from(&settings("SCRIBE_SECURITY_AUTH_ENABLED", "true")).unwrap_err();
        assert!(error.message().contains("clear text"), "{error}");
        assert!(!running.config.security.auth.enabled);
    }
}
