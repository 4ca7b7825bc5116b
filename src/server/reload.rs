//! What a SIGHUP reads again.

use tokio::signal::unix::Signal;

use crate::{
    access::Table,
    api::Guard,
    config::{NodeArgs, Settings, process_environment},
    error::{Code, Error, Result},
};

/// Reads the keys of clients anew whenever a hangup comes. They are taken all together; where anything in the configuration
/// is wrong, those before stay.
pub(super) async fn renew_keys(mut hangup: Signal, args: NodeArgs, guard: Guard) {
    while hangup.recv().await.is_some() {
        if !guard.asks() {
            tracing::info!(
                "a hangup has come: settings are read at a start, and log lines go to standard error"
            );
            continue;
        }
        match read_keys(&args) {
            Ok(keys) => {
                let count = keys.len();
                guard.replace_keys(keys);
                tracing::info!(
                    keys = count,
                    "the keys of clients are read anew; other settings are read at a start"
                );
            }
            Err(error) => tracing::error!(why = error.message(), "the keys of clients stay as they were"),
        }
    }
}

fn read_keys(args: &NodeArgs) -> Result<Table> {
    let keys = Settings::load(args, process_environment()?.into_iter())?.config.security.auth.keys()?;
    match keys.is_empty() {
        true => Err(Error::new(Code::InvalidConfig, "the configuration names none any more")),
        false => Ok(keys),
    }
}
