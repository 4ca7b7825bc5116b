//! TLS of the built programs, seen by curl, openssl and `scribe`.

mod certs;
mod clients;
mod handshakes;
mod reload;
mod revocation;
mod rollout;
mod site;
