//! Turns the files of `proto/` into message types and a descriptor set. Services get no code: `api/router/methods.rs` lists them.

use std::{error::Error, fs, path::Path};

use prost::Message;

const FILES: [&str; 5] = [
    "scribe/v1/scribe.proto",
    "etcd/rpc.proto",
    "etcd/lock.proto",
    "etcd/election.proto",
    "grpc/health/v1/health.proto",
];

fn main() -> Result<(), Box<dyn Error>> {
    let out = Path::new("src/base/wire/generated");
    let mut descriptors = protox::compile(FILES, ["proto"])?;
    for file in &mut descriptors.file {
        file.source_code_info = None;
    }
    fs::write(out.join("descriptors.bin"), descriptors.encode_to_vec())?;
    Ok(prost_build::Config::new().bytes(["."]).out_dir(out).compile_fds(descriptors)?)
}
