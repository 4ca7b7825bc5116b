//! The key and certificates of this program, once for all of its requests: in files or the environment, never in an
//! argument, which everybody on the machine can read.

use std::{path::Path, sync::OnceLock};

use client::{Client, ClientTls, TlsFiles, find_api_key};

struct Key {
    text: String,
    head_line: String,
}

static KEY: OnceLock<Key> = OnceLock::new();
static TLS: OnceLock<ClientTls> = OnceLock::new();

/// Finds the key and the certificates before anything is sent.
///
/// # Errors
/// A sentence that says what is wrong with it.
pub fn find(file: Option<&Path>, tls: &TlsFiles) -> Result<(), String> {
    let tls = tls.load().map_err(|error| error.message().to_owned())?;
    TLS.get_or_init(|| tls);
    if let Some(text) = find_api_key(file).map_err(|error| error.to_string())? {
        KEY.get_or_init(|| Key { head_line: format!("Authorization: Bearer {text}\r\n"), text });
    }
    Ok(())
}

/// What a request's head says of who sends it: a line with its end, or nothing.
pub fn head_line() -> &'static str {
    KEY.get().map_or("", |key| &key.head_line)
}

/// The same as the value of `authorization`.
pub fn header() -> Option<&'static str> {
    KEY.get().map(|key| key.head_line.trim_end().trim_start_matches("Authorization: "))
}

/// The CAs and the client certificate for https.
pub fn tls() -> &'static ClientTls {
    TLS.get_or_init(ClientTls::default)
}

/// A client that shows the key.
///
/// # Errors
/// What is wrong with the URL.
pub fn client(url: &str) -> Result<Client, String> {
    let client = Client::new(url).and_then(|client| client.with_tls(tls()));
    let client = client.and_then(|client| match KEY.get() {
        Some(key) => client.with_api_key(&key.text),
        None => Ok(client),
    });
    client.map_err(|error| error.to_string())
}
