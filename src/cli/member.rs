//! `scribe member`: who belongs to the cluster, and changes of that.
//!
//! Each command may be given twice: what holds already is answered as if it had just been done.

use std::{io::Write, time::Duration};

use base::config::{kind::NODE_ID_FORM, value::parse_node_id};
use clap::{Args, Subcommand};
use client::Client;
use serde_json::{Value as Json, json};
use types::NodeId;

use super::{
    Asking, Failure,
    print::{Format, Printer},
    runtime,
};

/// A server keeps whoever adds a member until that votes, up to a minute.
const ADDING_TAKES_MAX: Duration = Duration::from_secs(75);

#[derive(Debug, Args)]
pub(super) struct MemberArgs {
    #[command(subcommand)]
    command: MemberCommand,
}

#[derive(Debug, Subcommand)]
enum MemberCommand {
    /// List the members.
    List,
    /// Add a running node; it becomes a voter once it has caught up.
    Add {
        /// Node ID; must never have been used in this cluster.
        #[arg(value_parser = node_id)]
        id: NodeId,
        /// The node's Raft address (--raft-addr) or client address.
        #[arg(value_name = "HOST:PORT")]
        address: String,
        /// Add the node as a non-voting read replica.
        #[arg(long)]
        learner: bool,
    },
    /// Remove a member permanently: its process exits and its ID cannot be reused.
    Remove {
        /// Node ID, as shown by `scribe member list`.
        #[arg(value_parser = node_id)]
        id: NodeId,
    },
    /// Promote a read replica to a voter; it must be running and up to date.
    Promote {
        /// Node ID, as shown by `scribe member list`.
        #[arg(value_parser = node_id)]
        id: NodeId,
    },
    /// Transfer leadership to a member.
    Transfer {
        /// Node ID, as shown by `scribe member list`.
        #[arg(value_parser = node_id)]
        id: NodeId,
    },
}

fn node_id(text: &str) -> Result<NodeId, String> {
    parse_node_id(text).filter(|id| *id > 0).ok_or_else(|| format!("expected {NODE_ID_FORM}"))
}

pub(super) fn run<W: Write>(
    args: &MemberArgs,
    asking: &Asking,
    printer: &mut Printer<W>,
) -> Result<(), Failure> {
    let client = match args.command {
        MemberCommand::Add { .. } => asking.with_time(ADDING_TAKES_MAX).client()?,
        _ => asking.client()?,
    };
    let (answer, says) = runtime()?.block_on(ask(&client, &args.command))?;
    match printer.format() {
        Format::Json => Ok(printer.document(&answer)?),
        Format::Table => {
            printer.members(&answer)?;
            Ok(printer.text(&says)?)
        }
    }
}

/// The members afterwards, and a line about what was done.
async fn ask(client: &Client, command: &MemberCommand) -> Result<(Json, String), Failure> {
    const NODES: &str = "/api/v1/cluster/nodes";
    let (answer, done) = match command {
        MemberCommand::List => return Ok((client.get_json(NODES).await?, String::new())),
        MemberCommand::Add { id, address, learner } => {
            let body = json!({ "node_id": id, "address": address, "learner": learner });
            let answer = client.post_json(NODES, &body).await?;
            let done = match role_of(&answer["members"], *id) {
                _ if *learner => format!("node {id} is a read replica"),
                Some("learner") | None => format!("node {id} is catching up, and will then become a voter"),
                Some(_) => format!("node {id} is a member"),
            };
            (answer, done)
        }
        MemberCommand::Remove { id } => {
            let answer = client.delete_json(&format!("{NODES}/{id}")).await?;
            let done = match answer["changed"].as_bool() {
                Some(false) => format!("node {id} is not a member"),
                _ => format!("removed node {id}"),
            };
            (answer, done)
        }
        MemberCommand::Promote { id } => {
            let answer = client.post_json(&format!("{NODES}/{id}/promote"), &json!({})).await?;
            (answer, format!("node {id} is a voter"))
        }
        MemberCommand::Transfer { id } => {
            let answer = client.post_json("/api/v1/cluster/transfer-leader", &json!({ "to": id })).await?;
            (answer, format!("node {id} is the leader"))
        }
    };
    let before = if answer["changed"] == json!(false) { " (no change)" } else { "" };
    Ok((answer, format!("{done}{before}\n")))
}

fn role_of(members: &Json, id: NodeId) -> Option<&str> {
    let mut members = members.as_array()?.iter();
    members.find(|member| member["node_id"].as_u64() == Some(id))?["role"].as_str()
}
