//! The command line of `scribe-node`: flags as they were typed, and the layer they make.
//!
//! Values stay text here, so that a flag is read and refused by the same table as a file or a variable.

use std::path::PathBuf;

use clap::Parser;
use types::error::Result;

use super::{
    kind::Raw,
    layers::{Layer, Origin},
};

/// What comes after the flags in `--help`.
const EXIT_CODES: &str = "\
Exit codes:
  0  graceful shutdown
  1  failure: see the last log line; a restart may help
  2  invalid flag or setting
  3  the cluster has removed this node, or its ID is already in use: do not restart it
  4  internal error (a task panicked): this is a bug; a restart usually helps";

/// The flags of `scribe-node`.
///
/// A setting comes from, in rising order: its default, the profile, the configuration file, a SCRIBE_*
/// variable, a flag.
#[derive(Clone, Debug, Default, PartialEq, Parser)]
#[command(name = "scribe-node", version, about = "Run a Scribe Ledger server", long_about = None, after_help = EXIT_CODES)]
pub struct NodeArgs {
    /// Configuration file (TOML). A bare name is searched for in the working directory, configs/ and /etc/scribe/.
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,

    /// Tuning profile: balanced, low-latency, high-throughput, high-durability, low-disk, small-machine, fast-failover,
    /// multi-region, or a TOML file of your own.
    #[arg(long, value_name = "NAME|FILE")]
    pub profile: Option<String>,

    /// Unique node ID, a positive integer; node2 means 2.
    #[arg(long, alias = "id", value_name = "N", allow_negative_numbers = true)]
    pub node_id: Option<String>,

    /// Data directory.
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<String>,

    /// HTTP listen address, such as 0.0.0.0:8001; put an IPv6 address in brackets.
    #[arg(long, value_name = "HOST:PORT", help_heading = "Network options")]
    pub http_addr: Option<String>,

    /// HTTP listen port; 0 picks a free port.
    #[arg(long, value_name = "PORT", allow_negative_numbers = true)]
    #[arg(help_heading = "Network options")]
    pub http_port: Option<String>,

    /// Additional listen port; both ports serve gRPC and HTTP.
    #[arg(long, value_name = "PORT", allow_negative_numbers = true)]
    #[arg(help_heading = "Network options")]
    pub grpc_port: Option<String>,

    /// Listen address for Raft peer traffic; a non-loopback address requires cluster.secret.
    #[arg(long, alias = "bind-address", value_name = "HOST:PORT", help_heading = "Network options")]
    pub raft_addr: Option<String>,

    /// Bootstrap a new cluster unless a peer already belongs to one; ignored once the node has state. This is the
    /// default if neither peers nor discovery are configured.
    #[arg(long, help_heading = "Cluster options")]
    pub bootstrap: bool,

    /// Never bootstrap; wait to join the existing cluster. Use with a new --node-id after data loss.
    #[arg(long, help_heading = "Cluster options")]
    pub rejoin: bool,

    /// Permanently convert an embedded ledger's data directory for use by this node.
    #[arg(long)]
    pub adopt_embedded: bool,

    /// Raft addresses of the other nodes; may include this node's own address.
    #[arg(long, value_name = "HOST:PORT,…", help_heading = "Cluster options")]
    pub peers: Option<String>,

    /// Log level: off, error, warn, info, debug, trace, or RUST_LOG directives.
    #[arg(long, value_name = "LEVEL", help_heading = "Logging options")]
    pub log_level: Option<String>,

    /// Log format: text or json.
    #[arg(long, alias = "format", value_name = "FORMAT", help_heading = "Logging options")]
    pub log_format: Option<String>,

    /// Write every setting with its default, commented out, to a new file (- = standard output), and exit.
    #[arg(long, value_name = "FILE", group = "command", help_heading = "Configuration tools")]
    pub generate_config: Option<PathBuf>,

    /// Check the configuration and exit.
    #[arg(long, group = "command", help_heading = "Configuration tools")]
    pub validate_config: bool,

    /// Print the configuration search paths and exit.
    #[arg(long, group = "command", help_heading = "Configuration tools")]
    pub list_config_paths: bool,

    /// Print the effective configuration, with the source of each setting, and exit.
    #[arg(long, group = "command", help_heading = "Configuration tools")]
    pub print_config: bool,
}

impl NodeArgs {
    /// The settings among the flags.
    ///
    /// # Errors
    /// `InvalidConfig`: a value is not accepted, or two flags set one key.
    pub fn layer(&self) -> Result<Layer> {
        let switch = |on: bool| on.then(|| "true".to_owned());
        let (bootstrap, rejoin) = (switch(self.bootstrap), switch(self.rejoin));
        let adopt_embedded = switch(self.adopt_embedded);
        let flags = [
            ("--profile", "profile", &self.profile),
            ("--node-id", "node.id", &self.node_id),
            ("--bootstrap", "node.bootstrap", &bootstrap),
            ("--rejoin", "node.rejoin", &rejoin),
            ("--adopt-embedded", "node.adopt_embedded", &adopt_embedded),
            ("--data-dir", "node.data_dir", &self.data_dir),
            ("--http-addr", "network.listen_addr", &self.http_addr),
            ("--http-port", "network.client_port", &self.http_port),
            ("--grpc-port", "network.grpc_port", &self.grpc_port),
            ("--raft-addr", "network.raft_listen_addr", &self.raft_addr),
            ("--peers", "cluster.peers", &self.peers),
            ("--log-level", "logging.level", &self.log_level),
            ("--log-format", "logging.format", &self.log_format),
        ];
        let mut layer = Layer::default();
        for (flag, key, value) in flags {
            if let Some(value) = value {
                layer.add(key, &Raw::Untyped(value.clone()), Origin::Flag(flag))?;
            }
        }
        Ok(layer)
    }
}
