//! The table written out as TOML: every default, or the values in force.

use std::fmt::Write as _;

use super::{
    Config,
    kind::{Kind, Value},
    layers::Settings,
    schema::{Key, SECTIONS, all_keys},
};

const GENERATED_HEAD: &str = "\
# Configuration of scribe-node: every setting with its default.
#
# Precedence, lowest to highest: defaults < profile < this file < SCRIBE_* environment < flags.
# Every setting has an environment variable: for example, SCRIBE_NETWORK_CLIENT_PORT sets network.client_port.
# Sizes are bytes, or text such as \"64MiB\" or \"64M\", which is the same; durations are text such as \"200us\", \"3ms\" or \"3s\".
";

const COMMENTED_HEAD: &str = "\
#
# All settings are commented out, so that the profile's values apply. Uncomment only those you want to change.
";

const IN_FORCE_HEAD: &str = "\
# The effective configuration.
# As a configuration file, this would override every profile and fix the limits that adapt: use --generate-config for one.
";

/// Every setting with its documentation and default; commented out if asked.
#[must_use]
pub fn defaults(commented: bool) -> String {
    let config = Config::default();
    // Documentation gets a second mark where settings have one, so that the two can be told apart.
    let (doc_mark, mark) = if commented { ("## ", "# ") } else { ("# ", "") };
    let mut text = String::from(GENERATED_HEAD);
    if commented {
        text.push_str(COMMENTED_HEAD);
    }
    by_section(&mut text, |text, key| {
        let value = key.kind.write(&key.value_in(&config));
        let _ = writeln!(
            text,
            "\n{doc_mark}{} {}\n{mark}{} = {value}",
            key.doc,
            key.effect.sentence(),
            key.leaf()
        );
    });
    text
}

/// Every value in force and where it came from; reads back as the same configuration.
#[must_use]
pub fn in_force(settings: &Settings) -> String {
    let mut text = String::from(IN_FORCE_HEAD);
    by_section(&mut text, |text, key| {
        let value = settings.value_of(key);
        let value = match &value {
            Value::Text(secret) if key.secret && !secret.is_empty() => {
                Kind::Text.write(&Value::Text("***".into()))
            }
            Value::List(items) if key.secret => {
                key.kind.write(&Value::List(items.iter().map(|item| without_secret(item)).collect()))
            }
            value => key.shown(value),
        };
        let instead =
            settings.overridden_in_profile(key).map(|lost| format!(", instead of the profile's {lost}"));
        let _ = writeln!(
            text,
            "{} = {value}  # {}{}",
            key.leaf(),
            settings.source(key.name),
            instead.unwrap_or_default()
        );
    });
    text
}

/// `NAME:GRANTS:KEY` without the key.
fn without_secret(item: &str) -> String {
    match item.match_indices(':').nth(1) {
        Some((end, _)) => format!("{}:***", &item[..end]),
        None => "***".into(),
    }
}

fn by_section(text: &mut String, mut write: impl FnMut(&mut String, &Key)) {
    let mut keys_of = |text: &mut String, section: &str| {
        for key in all_keys().filter(|key| key.section() == section) {
            write(text, key);
        }
    };
    keys_of(text, "");
    for (section, about) in SECTIONS {
        let _ = writeln!(text, "\n# {about}\n[{section}]");
        keys_of(text, section);
    }
}
