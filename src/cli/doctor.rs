//! `scribe doctor`: tries what a node will need, with the node's own configuration, before production does.
//!
//! Each check gives findings: what was measured, what that means for this ledger, and what to do. None changes anything:
//! files have no name and are gone with the process, ports are bound for a moment, stores and other nodes are only asked.

mod archive;
mod disk;
mod machine;
mod memory;
mod network;
mod sign_in;
mod tls;

use std::{fmt::Write as _, io::Write, path::PathBuf, time::Duration};

use base::{
    config::{Config, NodeArgs, Settings, process_environment},
    env::real::{memory_limit, real_env},
};
use clap::Args;
use serde_json::json;
use types::plural::counted;

use super::{
    Failure,
    print::{Format, Paint, Printer},
    runtime,
};

#[derive(Debug, Args)]
pub(super) struct DoctorArgs {
    /// The node's configuration file. The default path and environment variables apply as for scribe-node.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The node's --profile.
    #[arg(long, value_name = "NAME")]
    profile: Option<String>,
    /// The node's --data-dir.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<String>,
}

/// How good something is; the worst decides about the exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    Good,
    /// A node runs, and somebody should know this.
    Doubtful,
    /// A node does not start, or the ledger is in danger.
    Bad,
}

impl Verdict {
    const fn name(self) -> &'static str {
        match self {
            Self::Good => "ok",
            Self::Doubtful => "doubtful",
            Self::Bad => "bad",
        }
    }

    const fn paint(self) -> Paint {
        match self {
            Self::Good => Paint::Good,
            Self::Doubtful => Paint::Doubtful,
            Self::Bad => Paint::Bad,
        }
    }
}

#[derive(Clone, Debug)]
struct Finding {
    what: &'static str,
    verdict: Verdict,
    /// What was found, and what it means.
    found: String,
    /// What to do about the finding.
    advice: Option<String>,
}

impl Finding {
    fn good(what: &'static str, found: impl Into<String>) -> Self {
        Self { what, verdict: Verdict::Good, found: found.into(), advice: None }
    }

    fn doubtful(what: &'static str, found: impl Into<String>, advice: impl Into<String>) -> Self {
        Self { what, verdict: Verdict::Doubtful, found: found.into(), advice: Some(advice.into()) }
    }

    fn bad(what: &'static str, found: impl Into<String>, advice: impl Into<String>) -> Self {
        Self { what, verdict: Verdict::Bad, found: found.into(), advice: Some(advice.into()) }
    }
}

pub(super) fn run<W: Write>(
    args: &DoctorArgs,
    timeout: Duration,
    printer: &mut Printer<W>,
) -> Result<(), Failure> {
    let node_args = NodeArgs {
        config: args.config.clone(),
        profile: args.profile.clone(),
        data_dir: args.data_dir.clone(),
        ..NodeArgs::default()
    };
    let environment = process_environment().map_err(|error| Failure::Usage(error.to_string()))?;
    let settings = Settings::load_within(&node_args, environment.into_iter(), memory_limit());
    let settings = settings.map_err(|error| Failure::Usage(error.to_string()))?;
    let adjusted = [settings.fitted_defaults(), settings.profile_overrides()];
    let Settings { config, notes, .. } = settings;

    let mut findings = vec![Finding::good("settings", format!("valid, with the profile {}", config.profile))];
    findings.extend(adjusted.into_iter().flatten().map(|adjusted| Finding::good("settings", adjusted)));
    findings.extend(notes.into_iter().map(|note| Finding::doubtful("settings", note, "update the setting")));
    findings.extend(examine(&config, timeout)?);
    show(&findings, printer)?;
    let worst = findings.iter().map(|finding| finding.verdict).max();
    let count = |verdict| findings.iter().filter(|finding| finding.verdict == verdict).count();
    match worst {
        Some(Verdict::Bad) => Err(Failure::Failed(format!(
            "not ready for production: {} failed",
            counted(count(Verdict::Bad), "check")
        ))),
        Some(Verdict::Doubtful) => Err(Failure::Doubted(format!(
            "review the {} marked doubtful",
            counted(count(Verdict::Doubtful), "check")
        ))),
        _ => Ok(()),
    }
}

fn examine(config: &Config, timeout: Duration) -> Result<Vec<Finding>, Failure> {
    let runs = disk::is_in_use(&config.node.data_dir);
    let mut findings = disk::examine(config, runs);
    findings.extend(machine::examine(config, &*real_env().clock));
    findings.push(memory::examine(config, config.memory_limit()));
    findings.extend(tls::examine(config));
    let runtime = runtime()?;
    findings.extend(runtime.block_on(network::examine(config, runs)));
    findings.extend(runtime.block_on(archive::examine(config, timeout)));
    findings.extend(runtime.block_on(sign_in::examine(&config.security.oidc)));
    Ok(findings)
}

fn show<W: Write>(findings: &[Finding], printer: &mut Printer<W>) -> Result<(), Failure> {
    if printer.format() == Format::Json {
        let worst = findings.iter().map(|finding| finding.verdict).max().unwrap_or(Verdict::Good);
        let findings: Vec<_> = findings
            .iter()
            .map(|Finding { what, verdict, found, advice }| {
                json!({ "check": what, "verdict": verdict.name(), "found": found, "advice": advice })
            })
            .collect();
        return Ok(printer.document(&json!({ "verdict": worst.name(), "checks": findings }))?);
    }
    let mut text = String::new();
    for Finding { what, verdict, found, advice } in findings {
        let verdict = printer.looks().paint(verdict.paint(), &format!("{:<8}", verdict.name()));
        let _ = writeln!(text, "{verdict}  {what:<12}  {found}");
        if let Some(advice) = advice {
            let _ = writeln!(text, "{:<24}do: {advice}", "");
        }
    }
    Ok(printer.text(&text)?)
}

/// Bytes for a person.
fn size(bytes: u64) -> String {
    match bytes {
        0..10_485_760 => format!("{} KiB", bytes >> 10),
        10_485_760..10_737_418_240 => format!("{} MiB", bytes >> 20),
        _ => format!("{} GiB", bytes >> 30),
    }
}
