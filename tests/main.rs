//! The quick tests outside the crates, which a plain `cargo test` runs. The heavy ones are in `system/`.

mod architecture;
mod config;
mod documents;
mod http;
mod member;
mod one_answer;
mod released;
mod three_nodes;
