//! A library [`Member`] in the place of `scribe-node`, with the same flags and settings.

use std::{env, io, process::Command};

use clap::Parser;
use scribe_ledger::{
    Member,
    config::{NodeArgs, Settings},
    logging::{self, LogWriter},
    member::Options,
};
use tokio::signal::unix::{SignalKind, signal};

use crate::process::Spec;

/// The flags of a process that [`host`] runs in, one on each line.
const FLAGS: &str = "MEMBER_FLAGS";

/// What a [`Spec`] starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    /// `scribe-node`.
    Node,
    /// The running test program, with a member that serves HTTP. Its ignored test `member_host` has to call [`host`].
    Member,
}

impl Program {
    pub const BOTH: [Self; 2] = [Self::Node, Self::Member];
}

impl Spec {
    /// The settings with which the spec would start `scribe-node`.
    pub fn member_options(&self) -> Options {
        options(&self.arguments(), self.settings.iter().cloned())
    }

    pub(crate) fn host_command(&self) -> Command {
        let mut command = Command::new(env::current_exe().unwrap());
        command.args(["--exact", "member_host", "--ignored", "--nocapture"]);
        command.env(FLAGS, self.arguments().join("\n"));
        command
    }
}

fn options(flags: &[String], environment: impl Iterator<Item = (String, String)>) -> Options {
    let args = NodeArgs::parse_from(std::iter::once("member").chain(flags.iter().map(String::as_str)));
    Settings::load(&args, environment).unwrap().into()
}

/// Runs a member until SIGTERM, if a [`Spec`] has started this process.
pub fn host() {
    let Ok(flags) = env::var(FLAGS) else { return };
    let mut options = options(&Vec::from_iter(flags.lines().map(String::from)), env::vars());
    options.serves_http = true;
    let log = LogWriter::start(io::stderr()).unwrap();
    logging::init(&options.config.logging, &log).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let ended = runtime.block_on(async {
        let mut terminate = signal(SignalKind::terminate()).unwrap();
        let member = Member::start(options).await?;
        tokio::select! {
            _ = terminate.recv() => member.shutdown().await,
            ended = member.stopped() => ended,
        }
    });
    log.flush();
    ended.unwrap();
}
