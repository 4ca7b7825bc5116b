//! The environment as a layer: `SCRIBE_NETWORK_CLIENT_PORT` is `network.client_port`.
//!
//! A variable that begins with `SCRIBE_` and is like a setting has to be one, so that a mistyped one is not
//! ignored; others are noted. `RUST_LOG` sets the log level unless `SCRIBE_LOGGING_LEVEL` does, and `AWS_REGION` and
//! `AWS_ENDPOINT_URL` a bucket's region and endpoint unless anything else does.

use types::error::Result;

use super::{
    foreign,
    kind::Raw,
    layers::{Layer, Origin, invalid, nearest_variable},
    manuals,
    schema::{all_keys, environment_name},
    value::within_quotes,
};

/// Names the configuration file, as `--config` does.
pub const CONFIG_FILE: &str = "SCRIBE_CONFIG";

/// This process's variables that can be settings.
///
/// # Errors
/// `InvalidConfig`: one of them is not UTF-8.
pub fn process_environment() -> Result<Vec<(String, String)>> {
    let mut found = Vec::new();
    for (name, value) in std::env::vars_os() {
        let name = name.to_string_lossy().into_owned();
        if !is_ours(&name) {
            continue;
        }
        match value.into_string() {
            Ok(value) => found.push((name, value)),
            Err(_) => return Err(invalid(format!("environment {name}: the value is not UTF-8 text"))),
        }
    }
    Ok(found)
}

/// What the environment says.
#[derive(Debug, Default)]
pub struct Environment {
    /// The settings.
    pub layer: Layer,
    /// The file that [`CONFIG_FILE`] names.
    pub config_file: Option<String>,
    /// What variables say that others have given their meaning: a file comes before them.
    pub usual: Layer,
}

/// Where the command line and the load generator find a node, and the key that they show it: a shell that has these set
/// may start a node all the same.
const OF_CLIENTS: [&str; 5] =
    ["SCRIBE_SERVER", "SCRIBE_API_KEY", "SCRIBE_CACERT", "SCRIBE_CERT", "SCRIBE_CERT_KEY"];

/// Where AWS's own tools find the region, the first of them first.
const REGION: [&str; 2] = ["AWS_REGION", "AWS_DEFAULT_REGION"];

/// The same for the endpoint, and the variable that switches both off.
const ENDPOINT: [&str; 2] = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"];
const IGNORE_ENDPOINT: &str = "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS";

fn is_of_aws(variable: &str) -> bool {
    REGION.contains(&variable) || ENDPOINT.contains(&variable) || variable == IGNORE_ENDPOINT
}

/// Whether a variable says how a bucket is reached, which programs that are no node ask for, too.
pub(super) fn is_of_bucket(variable: &str) -> bool {
    is_of_aws(variable) || key_of(variable).is_some_and(|key| key.starts_with("storage.s3"))
}

/// Whether a variable sets something of `[storage]`.
pub(super) fn is_of_storage(variable: &str) -> bool {
    key_of(variable).is_some_and(|key| key.starts_with("storage."))
}

/// Whether a variable sets something of `[storage.tiering]`.
pub(super) fn is_of_tiering(variable: &str) -> bool {
    key_of(variable).is_some_and(|key| key.starts_with("storage.tiering"))
}

/// Reads the variables that begin with `SCRIBE_`, `RUST_LOG`, and AWS's for region and endpoint; all others are left alone.
///
/// # Errors
/// `InvalidConfig`: a variable is nearly a setting, its value is not accepted, or two of them set one key.
pub fn environment_layer(variables: impl Iterator<Item = (String, String)>) -> Result<Environment> {
    // Sorted, so that the same environment gives the same message whatever order it comes in.
    let mut variables: Vec<_> = variables.filter(|(name, _)| is_ours(name)).collect();
    variables.sort();
    let mut environment = Environment::default();
    let said = |name| variables.iter().find(|(said, value)| said == name && !value.is_empty());
    let is_ignored = said(IGNORE_ENDPOINT).is_some_and(|(_, value)| value.eq_ignore_ascii_case("true"));
    let region = REGION.into_iter().find_map(said);
    let endpoint = ENDPOINT.into_iter().find_map(said).filter(|_| !is_ignored);
    for (key, variable) in [("storage.s3.region", region), ("storage.s3.endpoint", endpoint)] {
        if let Some((name, value)) = variable {
            environment.usual.add(key, &Raw::Untyped(value.clone()), Origin::Environment(name.clone()))?;
        }
    }
    let mut rust_log = None;
    for (name, value) in variables {
        if is_of_aws(&name) {
            continue;
        }
        if name == "RUST_LOG" {
            rust_log = Some(value).filter(|value| !value.is_empty());
        } else if name == CONFIG_FILE {
            environment.config_file = Some(within_quotes(&value).unwrap_or(&value).to_owned());
        } else if let Some(key) = key_of(&name) {
            environment.layer.add(key, &Raw::Untyped(value), Origin::Environment(name))?;
        } else if !is_service_link(&name, &value) {
            let known = manuals::by_variable(&name).or_else(|| foreign::by_variable(&name));
            if known.is_none() && nearest_variable(&name).is_none() {
                environment.layer.note(format!("environment {name}: unknown variable, ignored"));
                continue;
            }
            let key = known.unwrap_or(&name).to_owned();
            environment.layer.add(&key, &Raw::Untyped(value), Origin::Environment(name))?;
        }
    }
    if let Some(level) = rust_log
        && !environment.layer.has("logging.level")
    {
        environment.layer.add(
            "logging.level",
            &Raw::Untyped(level),
            Origin::Environment("RUST_LOG".into()),
        )?;
    }
    Ok(environment)
}

fn is_ours(name: &str) -> bool {
    (name.starts_with("SCRIBE_") && !OF_CLIENTS.contains(&name)) || name == "RUST_LOG" || is_of_aws(name)
}

/// The name that a variable stands for; present names win over older ones that look the same.
fn key_of(variable: &str) -> Option<&'static str> {
    let present = all_keys().map(|key| key.name);
    let older = all_keys().flat_map(|key| key.older).map(|older| older.name);
    present.chain(older).find(|name| environment_name(name) == variable)
}

/// Kubernetes puts variables such as `SCRIBE_SERVICE_HOST` and `SCRIBE_PORT_8001_TCP_ADDR` into every
/// pod beside a service called `scribe`; nobody set them by hand.
fn is_service_link(name: &str, value: &str) -> bool {
    const PROTOCOLS: [&str; 3] = ["TCP", "UDP", "SCTP"];
    let of_service = name.contains("_SERVICE_HOST") || name.contains("_SERVICE_PORT");
    let of_port = name.split_once("_PORT_").is_some_and(|(_, rest)| {
        let mut parts = rest.split('_');
        parts.next().is_some_and(|port| port.parse::<u16>().is_ok())
            && parts.next().is_some_and(|protocol| PROTOCOLS.contains(&protocol))
    });
    let url = PROTOCOLS.iter().any(|protocol| value.starts_with(&format!("{}://", protocol.to_lowercase())));
    of_service || of_port || name.ends_with("_PORT") && url
}
