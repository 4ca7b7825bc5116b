//! The settings of a `Member` or `Ledger` inside a program, and the warning for those that it cannot honour.

use std::io::Write;

use types::error::Result;

use super::{
    Config, Settings,
    check::check,
    layers::Origin,
    schema::{Key, all_keys},
};

/// What runs inside a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Embedded {
    /// A `Ledger`.
    Ledger,
    /// A `Member`, with or without a port for clients.
    Member { serves_http: bool },
}

/// Settings that have no effect for one reason.
struct Ignored {
    /// Whole sections, with a dot, and the starts of single names.
    starts: &'static [&'static str],
    except: &'static [&'static str],
    why: &'static str,
}

const WITHOUT_SERVER: Ignored = Ignored {
    starts: &[
        "cluster.",
        "ledger.",
        "limits.max_",
        "limits.read_timeout",
        "limits.write_timeout",
        "logging.",
        "network.",
        "node.adopt_embedded",
        "node.bootstrap",
        "node.rejoin",
        "security.",
        "storage.archive_dir",
        "storage.s3.",
        "storage.scrub_",
        "storage.tiering.",
        "tracing.",
        "wal.keep_bytes_for_followers",
    ],
    // Those of tiering decide when a segment is sealed.
    except: &["ledger.key_proofs", "storage.tiering.enable_auto_archival", "storage.tiering.max_lag_secs"],
    why: "it has no network, signing key, archive, scrub or retention. Run scribe-node if you need them",
};

const WITHOUT_LOGGER: Ignored = Ignored {
    starts: &["logging.format", "logging.level"],
    except: &[],
    why: "the program's tracing subscriber decides what is logged",
};

const WITHOUT_HTTP: Ignored = Ignored {
    starts: &[
        "limits.max_connections",
        "limits.max_requests_per_client_per_sec",
        "limits.read_timeout",
        "logging.slow_request",
        "network.advertise_http_addr",
        "network.client_port",
        "network.grpc_port",
        "network.listen_addr",
        "network.monitor_addr",
        "network.trusted_proxies",
        "security.allowed_hosts",
        "security.auth.public",
        "security.cors_origins",
        "security.oidc.",
        "security.rate_limit.",
        "security.tls.",
        "tracing.",
    ],
    except: &[],
    why: "it serves no clients unless Options::serves_http is set",
};

impl Settings {
    /// What a program's `config` puts in force where `memory_limit` bytes were found, with absolute paths. The notes name each
    /// setting that is ignored.
    ///
    /// # Errors
    /// As [`Settings::load`].
    #[doc(hidden)]
    pub fn of_program(config: &Config, embedded: Embedded, memory_limit: Option<u64>) -> Result<Self> {
        let mut settings = config.resolve(None, memory_limit)?;
        // The rules between keys protect what only a server has.
        if embedded != Embedded::Ledger {
            check(&settings)?;
        }
        let (who, reasons): (_, &[Ignored]) = match embedded {
            Embedded::Ledger => ("an embedded ledger", &[WITHOUT_SERVER]),
            Embedded::Member { serves_http: true } => ("a member", &[WITHOUT_LOGGER]),
            Embedded::Member { serves_http: false } => ("a member", &[WITHOUT_LOGGER, WITHOUT_HTTP]),
        };
        for Ignored { starts, except, why } in reasons {
            let mut names = settings.chosen();
            names.retain(|name| starts.iter().any(|start| name.starts_with(start)) && !except.contains(name));
            if !names.is_empty() {
                settings.notes.push(format!("{who} ignores {}: {why}", names.join(", ")));
            }
        }
        settings.config.make_paths_absolute();
        Ok(settings)
    }

    /// The settings that a user has moved from their defaults. Variables such as `RUST_LOG` are meant for the whole program.
    fn chosen(&self) -> Vec<&'static str> {
        let defaults = Config::default();
        let is_chosen = |key: &&Key| {
            self.config.is_set_by_user(key.name)
                && self.value_of(key) != key.value_in(&defaults)
                && !matches!(self.origin(key.name), Origin::Environment(name) if !name.starts_with("SCRIBE_"))
        };
        all_keys().filter(is_chosen).map(|key| key.name).collect()
    }

    /// Logs the notes as warnings, or writes them to standard error in a program without a `tracing` subscriber.
    #[doc(hidden)]
    pub fn warn_of_notes(&self) {
        for note in &self.notes {
            if tracing::dispatcher::get_default(|logs| logs.is::<tracing::subscriber::NoSubscriber>()) {
                let _ = writeln!(std::io::stderr(), "scribe-ledger: {note}");
            } else {
                crate::warn!("configuration: {note}");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::NodeArgs;

    #[test]
    fn only_settings_that_a_user_has_changed_and_that_are_ignored_are_named() {
        let variables = [("RUST_LOG", "debug"), ("AWS_REGION", "far"), ("SCRIBE_PROFILE", "low-disk")];
        let variables = variables.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
        let mut config = Config::load(&NodeArgs::default(), variables).unwrap();
        (config.storage.segment_size, config.ledger.key_proofs) = (1 << 20, true);
        let ignored = |config: &Config| {
            [
                Embedded::Ledger,
                Embedded::Member { serves_http: false },
                Embedded::Member { serves_http: true },
            ]
            .map(|embedded| {
                let notes = Settings::of_program(config, embedded, Some(512 << 20)).unwrap().notes;
                let notes = notes.iter().filter_map(|note| note.split_once(" ignores ")?.1.split_once(':'));
                notes.map(|(names, _)| names).collect::<Vec<_>>().join("; ")
            })
        };
        assert_eq!(ignored(&config), ["", "", ""]);

        (config.network.client_port, config.ledger.retention) = (80, true);
        config.logging.level = "warn".into();
        let expected = [
            "network.client_port, ledger.retention, logging.level",
            "logging.level; network.client_port",
            "logging.level",
        ];
        assert_eq!(ignored(&config), expected);
    }

    #[test]
    fn every_listed_name_is_a_setting() {
        for Ignored { starts, except, .. } in [WITHOUT_SERVER, WITHOUT_LOGGER, WITHOUT_HTTP] {
            for start in starts.iter().chain(except) {
                assert!(all_keys().any(|key| key.name.starts_with(start)), "{start}");
            }
        }
    }
}
