//! `scribe access`: makes, lists, rotates and revokes API keys, and asks a server whom it takes one for.

use std::{
    fs::{self, File, OpenOptions},
    io::Write,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use base::{
    access::{
        Grants, Table,
        key::{self, KeyId},
    },
    columns::Column::Left,
    config::value::parse_duration,
    env::real::real_env,
};
use chrono::DateTime;
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::{
    Asking, Failure, bar,
    print::{Format, Printer, text_of},
    runtime,
};

const KEYS_PATH: &str = "/api/v1/access/keys";

#[derive(Debug, Args)]
pub(super) struct AccessArgs {
    #[command(subcommand)]
    command: AccessCommand,
}

#[derive(Debug, Subcommand)]
enum AccessCommand {
    /// Create a cluster-wide API key, stored in the ledger. The key is shown once.
    Create {
        /// Name of the API key's owner, shown in responses and logs.
        name: String,
        /// Permissions: read-only, read-write, delete, append, admin, monitor, proofs, evidence. Join several with +; add @PREFIX
        /// to limit one to a key prefix.
        grants: String,
        /// Lifetime of the API key, such as 12h or 90d.
        #[arg(long, value_name = "SPAN", value_parser = span_secs)]
        expires_in: Option<u64>,
        /// Write the key to this new file, which only you can read, instead of printing it.
        #[arg(long, value_name = "FILE")]
        key_file: Option<PathBuf>,
    },
    /// List the ledger's API keys, except revoked ones.
    List,
    /// Rotate an API key: create one with the same name, permissions and lifetime, and expire the old one.
    Rotate {
        /// The old key's id, or its name if only one active key has that name.
        #[arg(value_name = "ID|NAME")]
        which: String,
        /// Grace period during which the old API key stays valid.
        #[arg(long, value_name = "SPAN", default_value = "1h", value_parser = span_secs)]
        overlap: u64,
        /// Write the key to this new file, which only you can read, instead of printing it.
        #[arg(long, value_name = "FILE")]
        key_file: Option<PathBuf>,
    },
    /// Revoke an API key on all members; exits 1 if some have not confirmed it.
    Revoke {
        /// The key's id, or its name if only one active key has that name.
        #[arg(value_name = "ID|NAME")]
        which: String,
    },
    /// Generate an API key and its configuration line, offline.
    Generate {
        /// Name of the API key's owner, shown in responses and logs.
        name: String,
        /// Permissions: read-only, read-write, delete, append, admin, monitor, proofs, evidence. Join several with +; add @PREFIX
        /// to limit one to a key prefix.
        grants: String,
        /// Write the key to this new file, which only you can read, and print only the configuration line.
        #[arg(long, value_name = "FILE")]
        key_file: Option<PathBuf>,
    },
    /// Show your identity and permissions.
    Me,
}

pub(super) fn run<W: Write>(
    args: &AccessArgs,
    asking: &Asking,
    printer: &mut Printer<W>,
) -> Result<(), Failure> {
    if let AccessCommand::Create { grants, .. } | AccessCommand::Generate { grants, .. } = &args.command
        && let Ok(grants) = Grants::parse(grants)
    {
        grants.warnings().for_each(|warning| bar::say(&format!("warning: {warning}")));
    }
    match &args.command {
        AccessCommand::Create { name, grants, expires_in, key_file } => {
            let body = json!({ "name": name, "grants": grants, "expires_in_secs": expires_in });
            issue(asking, KEYS_PATH, &body, key_file.as_deref(), printer)
        }
        AccessCommand::List => list(asking, printer),
        AccessCommand::Rotate { which, overlap, key_file } => {
            let path = format!("{KEYS_PATH}/{}/rotate", resolve(asking, which)?);
            issue(asking, &path, &json!({ "overlap_secs": overlap }), key_file.as_deref(), printer)
        }
        AccessCommand::Revoke { which } => revoke(asking, resolve(asking, which)?, printer),
        AccessCommand::Generate { name, grants, key_file } => {
            generate(name, grants, key_file.as_deref(), printer)
        }
        AccessCommand::Me => {
            let client = asking.client()?;
            Ok(printer.document(&runtime()?.block_on(client.get_json("/api/v1/access/me"))?)?)
        }
    }
}

fn generate<W: Write>(
    name: &str,
    grants: &str,
    key_file: Option<&Path>,
    printer: &mut Printer<W>,
) -> Result<(), Failure> {
    let rng = real_env().rng;
    let key = key::generate(|| rng.next_u64().to_le_bytes()[0]);
    let hash = key::hash_hex(&key);
    let item = format!("{name}:{grants}:sha256:{hash}");
    Table::default().add(&item).map_err(Failure::Usage)?;
    if let Some(path) = key_file {
        KeyFile::create(path)?.fill(&key)?;
    }
    match (printer.format(), key_file.is_some()) {
        (Format::Table, true) => printer.text(&format!("{item}\n"))?,
        (Format::Json, true) => printer.document(&json!({ "item": item }))?,
        (Format::Table, false) => printer.text(&format!(
            "{key}\n  the API key: keep it in a file that only {name} can read (--api-key-file), or in \
             SCRIBE_API_KEY\n{item}\n  its entry for the nodes: add this line to the file at \
             security.auth.api_keys_path, or to security.auth.api_keys\n"
        ))?,
        (Format::Json, false) => printer.document(&json!({ "key": key, "item": item }))?,
    }
    Ok(())
}

/// Asks the server for a new key.
fn issue<W: Write>(
    asking: &Asking,
    path: &str,
    body: &Value,
    key_file: Option<&Path>,
    printer: &mut Printer<W>,
) -> Result<(), Failure> {
    // The file first: a key that cannot be saved is not to be made.
    let file = key_file.map(KeyFile::create).transpose()?;
    let mut answer = runtime()?.block_on(asking.client()?.post_json(path, body))?;
    if let Some(file) = file {
        let key = answer.as_object_mut().and_then(|fields| fields.shift_remove("key"));
        file.fill(&text_of(
            &key.ok_or_else(|| Failure::Failed("invalid server response: missing API key".into()))?,
        ))?;
    }
    if printer.format() == Format::Json {
        return Ok(printer.document(&answer)?);
    }
    table(printer, std::slice::from_ref(&answer))?;
    if let Some(key) = answer.get("key") {
        printer.text(&format!("\n{}\n  save this API key now: it is not shown again\n", text_of(key)))?;
    }
    Ok(())
}

fn fetch_keys(asking: &Asking) -> Result<Vec<Value>, Failure> {
    let answer = runtime()?.block_on(asking.client()?.get_json(KEYS_PATH))?;
    answer["keys"]
        .as_array()
        .cloned()
        .ok_or_else(|| Failure::Failed("invalid server response: missing list of API keys".into()))
}

fn list<W: Write>(asking: &Asking, printer: &mut Printer<W>) -> Result<(), Failure> {
    let keys = fetch_keys(asking)?;
    match printer.format() {
        Format::Json => Ok(printer.document(&json!({ "keys": keys }))?),
        Format::Table => Ok(table(printer, &keys)?),
    }
}

fn table<W: Write>(printer: &mut Printer<W>, keys: &[Value]) -> std::io::Result<()> {
    let columns = [Left(8), Left(16), Left(20), Left(12), Left(0)];
    printer.table(&columns, &["ID", "NAME", "EXPIRES", "BY", "GRANTS"], keys.iter().map(row))
}

fn row(key: &Value) -> Vec<String> {
    let [id, name, by, grants] = ["id", "name", "by", "grants"].map(|field| text_of(&key[field]));
    let expires = if has_expired(key) { "expired".to_owned() } else { time_of(&key["expires_ms"]) };
    vec![id, name, expires, by, grants]
}

fn has_expired(key: &Value) -> bool {
    key["expires_ms"].as_u64().is_some_and(|expires_ms| expires_ms <= real_env().clock.now_ms())
}

/// The id of the key that an id or a name stands for. A revoked key is not listed, and goes by its id.
fn resolve(asking: &Asking, which: &str) -> Result<KeyId, Failure> {
    let keys = fetch_keys(asking)?;
    let named = keys.iter().filter(|key| key["name"] == which && !has_expired(key));
    let named: Vec<_> = named.map(|key| text_of(&key["id"])).collect();
    let id = match &named[..] {
        _ if keys.iter().any(|key| key["id"] == which) => which,
        [] => which,
        [id] => id,
        ids => {
            return Err(Failure::Usage(format!(
                "{which} has several keys: specify one of {}",
                ids.join(", ")
            )));
        }
    };
    KeyId::parse(id.as_bytes()).ok_or_else(|| {
        Failure::Failed("no active API key in the ledger has this id or name; see scribe access list".into())
    })
}

fn revoke<W: Write>(asking: &Asking, id: KeyId, printer: &mut Printer<W>) -> Result<(), Failure> {
    let answer = runtime()?.block_on(asking.client()?.delete_json(&format!("{KEYS_PATH}/{id}")))?;
    match printer.format() {
        Format::Json => printer.document(&answer)?,
        Format::Table => printer.text(&format!("key {id} is revoked\n"))?,
    }
    if printer.format() == Format::Table && answer["admin_warning"].is_string() {
        bar::say(&format!("warning: {}", text_of(&answer["admin_warning"])));
    }
    match answer["warning"].as_str() {
        Some(warning) => Err(Failure::Failed(format!("{warning}; to retry, run scribe access revoke {id}"))),
        None => Ok(()),
    }
}

/// Whole seconds of a span such as `90s`, `1h` or `30d`.
pub(super) fn span_secs(text: &str) -> Result<u64, String> {
    let secs = parse_duration(text).filter(|span| span.subsec_nanos() == 0).map(|span| span.as_secs());
    secs.ok_or_else(|| "expected a whole number with s, m, h or d, such as 90d".to_owned())
}

/// Milliseconds since 1970 as a time in UTC.
pub(super) fn time_of(ms: &Value) -> String {
    let time = ms.as_i64().and_then(DateTime::from_timestamp_millis);
    time.map_or_else(|| "-".to_owned(), |time| time.format("%FT%TZ").to_string())
}

/// A new file that only its owner can read. It is removed again unless it gets a key.
struct KeyFile<'a> {
    path: &'a Path,
    file: File,
    is_filled: bool,
}

impl<'a> KeyFile<'a> {
    fn create(path: &'a Path) -> Result<Self, Failure> {
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
        Ok(Self { path, file: file.map_err(|error| unwritable(path, &error))?, is_filled: false })
    }

    fn fill(mut self, key: &str) -> Result<(), Failure> {
        let written = writeln!(self.file, "{key}").and_then(|()| self.file.sync_all());
        self.is_filled = written.is_ok();
        written.map_err(|error| unwritable(self.path, &error))
    }
}

impl Drop for KeyFile<'_> {
    fn drop(&mut self) {
        if !self.is_filled {
            // The failure that led here is the one to report.
            let _ = fs::remove_file(self.path);
        }
    }
}

fn unwritable(path: &Path, error: &std::io::Error) -> Failure {
    Failure::Usage(format!("cannot write {}: {error}", path.display()))
}
