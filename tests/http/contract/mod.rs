//! The public contract of the HTTP API. Every check runs against the real program and against the handlers on a fake
//! backend: where only the first fails, the fault is behind the handlers.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "slow clients are what is tested, and their clock is the machine's"
)]

/// Makes two tests of each check. A check that needs other than the default `Setup` names it behind a colon.
macro_rules! contract {
    (@setup) => { support::Setup::default() };
    (@setup $setup:expr) => { $setup };
    ($($check:ident $(: $setup:expr)?;)*) => {
        mod real_node {
            #[allow(unused_imports, reason = "only setups need them")]
            use super::*;
            $(#[test]
            fn $check() {
                super::$check(&mut support::node::start(&contract!(@setup $($setup)?)));
            })*
        }
        mod handlers_alone {
            #[allow(unused_imports, reason = "only setups need them")]
            use super::*;
            $(#[test]
            fn $check() {
                super::$check(&mut support::fake::start(&contract!(@setup $($setup)?)));
            })*
        }
    };
}

mod connections;
mod keys;
mod people;
mod reads;
mod status;
mod watches;
mod writes;

use base64::{Engine, prelude::BASE64_STANDARD};
use scribe_ledger::{types::Op, wire::push_frame};

const VALUE_BYTES_MAX: usize = 64 << 20;

fn b64(bytes: &[u8]) -> String {
    BASE64_STANDARD.encode(bytes)
}

fn frames_of(ops: &[(Op, &[u8], &[u8])]) -> Vec<u8> {
    let mut body = Vec::new();
    ops.iter().for_each(|(op, key, value)| push_frame(&mut body, *op, key, value).unwrap());
    body
}
