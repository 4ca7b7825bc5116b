//! Configuration from the outside: layers, names, refusals, and files that are written and read back.

mod command_line;
mod environment;
mod every_key;
mod files;
mod layers;
mod names;
mod profiles;
mod programs;
mod rules;

use std::fs;

use clap::Parser;
use scribe_ledger::{
    config::{Config, NodeArgs, Settings},
    error::Code,
};

/// A command line, an environment and perhaps a file, as one start of the node has them.
#[derive(Default)]
struct Start {
    args: Vec<String>,
    environment: Vec<(String, String)>,
    file: Option<tempfile::NamedTempFile>,
}

impl Start {
    fn args(mut self, args: &[&str]) -> Self {
        self.args.extend(args.iter().map(|arg| arg.to_string()));
        self
    }

    fn env(mut self, name: &str, value: &str) -> Self {
        self.environment.push((name.into(), value.into()));
        self
    }

    fn file(mut self, text: impl AsRef<[u8]>) -> Self {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(file.path(), text).unwrap();
        self.args.extend(["--config".into(), file.path().to_str().unwrap().into()]);
        self.file = Some(file);
        self
    }

    fn load(&self) -> Result<Settings, String> {
        self.load_within(None)
    }

    fn load_within(&self, memory_limit: Option<u64>) -> Result<Settings, String> {
        let args = NodeArgs::try_parse_from(["scribe-node".into()].iter().chain(&self.args))
            .map_err(|error| error.to_string())?;
        Settings::load_within(&args, self.environment.iter().cloned(), memory_limit).map_err(|error| {
            assert_eq!(error.code(), Code::InvalidConfig);
            assert!(!error.message().contains('\n'), "one line: {error}");
            error.message().to_owned()
        })
    }

    fn config(&self) -> Config {
        self.load().unwrap().config
    }

    /// Asserts that the start is refused with a message that says all of this.
    fn refused(&self, says: &[&str]) {
        let message = self.load().expect_err("this has to be refused");
        for part in says {
            assert!(message.contains(part), "{part:?} is not in: {message}");
        }
    }
}

fn start() -> Start {
    Start::default()
}

const API_KEYS: [&str; 2] = ["ops:admin:correct-horse-battery", "ci:append@builds/:staple-staple-staple"];
