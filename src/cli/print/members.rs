//! The members of a cluster as a table, and which of them an upgrade waits for.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, Write},
};

use base::columns::{
    Column::{Left, Right},
    aligned,
};
use serde_json::Value as Json;

use super::{Format, Printer, looks::Paint, text_of};

impl<W: Write> Printer<W> {
    /// The members, and who leads them.
    pub(crate) fn cluster(&mut self, status: &Json) -> io::Result<()> {
        if self.format == Format::Json {
            return self.line(status);
        }
        self.members(status)?;
        let [me, term] = ["node_id", "term"].map(|name| text_of(&status[name]));
        let leads = match &status["leader_id"] {
            Json::Null => self.looks.paint(Paint::Bad, "no leader is known"),
            leader => format!("node {} is the leader", text_of(leader)),
        };
        writeln!(self.out, "{leads} (term {term}, reported by node {me})")
    }

    /// The `members` of a document, a row each, and its `feature_level` if it has one.
    pub(crate) fn members(&mut self, document: &Json) -> io::Result<()> {
        let members = document["members"].as_array().map_or(&[][..], Vec::as_slice);
        let fields =
            ["node_id", "role", "healthy", "lag", "http_addr", "raft_addr", "version", "feature_level_max"];
        let rows = members.iter().map(|member| {
            Vec::from(fields.map(|name| match member[name].as_bool() {
                Some(is_healthy) => if is_healthy { "yes" } else { "no" }.to_owned(),
                None => text_of(&member[name]),
            }))
        });
        let heading =
            ["NODE", "ROLE", "HEALTHY", "LAG", "HTTP", "RAFT", "VERSION", "MAX_LEVEL"].map(String::from);
        let columns = [Right(6), Left(9), Left(7), Right(9), Left(24), Left(24), Left(7), Right(9)];
        let lines = aligned(&columns, &Vec::from_iter([Vec::from(heading)].into_iter().chain(rows)));
        writeln!(self.out, "{}", self.looks.paint(Paint::Heading, &lines[0]))?;
        for line in &lines[1..] {
            let paint = |paint, word| self.looks.paint(paint, word);
            let line = line.replacen(" yes ", &paint(Paint::Good, " yes "), 1);
            writeln!(self.out, "{}", line.replacen(" no ", &paint(Paint::Bad, " no "), 1))?;
        }
        if document["members"].as_array().is_some_and(Vec::is_empty) {
            return writeln!(
                self.out,
                "this node knows no members yet: it is starting, or waiting to join a cluster"
            );
        }
        for line in differing_settings(members) {
            writeln!(self.out, "{}", self.looks.paint(Paint::Doubtful, &line))?;
        }
        match document["feature_level"].as_u64() {
            Some(level) => writeln!(self.out, "{}", level_text(level, members)),
            None => Ok(()),
        }
    }
}

/// A line for each tuning setting in which the members differ. Members that do not report theirs are left out.
fn differing_settings(members: &[Json]) -> Vec<String> {
    let known = || members.iter().filter_map(|member| Some((member, member["settings"].as_object()?)));
    let names: BTreeSet<&String> = known().flat_map(|(_, settings)| settings.keys()).collect();
    let line = |name: &String| {
        let mut by_value = BTreeMap::<String, Vec<String>>::new();
        for (member, settings) in known() {
            let value = settings.get(name).map_or_else(|| "the default".to_owned(), text_of);
            by_value.entry(value).or_default().push(text_of(&member["node_id"]));
        }
        let values = by_value.iter().map(|(value, ids)| {
            format!("{value} on {} {}", if ids.len() == 1 { "node" } else { "nodes" }, ids.join(", "))
        });
        let name = text_of(&name.as_str().into());
        (by_value.len() > 1).then(|| format!("{name} differs: {}", values.collect::<Vec<_>>().join("; ")))
    };
    names.into_iter().filter_map(line).collect()
}

/// The ledger's level and, if some member supports a higher one, the members that are older or not connected.
fn level_text(level: u64, members: &[Json]) -> String {
    let (newer, others): (Vec<_>, Vec<_>) =
        members.iter().partition(|member| member["feature_level_max"].as_u64() > Some(level));
    if newer.is_empty() || others.is_empty() {
        return format!("feature level {level}");
    }
    let ids: Vec<_> = others.iter().map(|member| text_of(&member["node_id"])).collect();
    let nodes = if ids.len() == 1 { "node" } else { "nodes" };
    format!("feature level {level}; the upgrade is waiting for {nodes} {}", ids.join(", "))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{super::tests::printed, *};

    #[test]
    fn a_cluster_is_a_row_for_each_member() {
        let mut status = json!({
            "node_id": 2, "role": "follower", "term": 3, "leader_id": 1, "members": [
                {"node_id": 1, "role": "leader", "http_addr": "h:8001", "raft_addr": "h:9001", "healthy": true, "lag": 0,
                 "version": "0.1.1", "feature_level_max": 7},
                {"node_id": 2, "role": "follower", "http_addr": "h:8002", "raft_addr": "", "healthy": null, "lag": null},
            ],
        });
        let text = printed(Format::Table, |p| p.cluster(&status).unwrap());
        let rows: Vec<Vec<&str>> = text.lines().map(|line| line.split_whitespace().collect()).collect();
        assert_eq!(rows[0], ["NODE", "ROLE", "HEALTHY", "LAG", "HTTP", "RAFT", "VERSION", "MAX_LEVEL"]);
        assert_eq!(rows[1], ["1", "leader", "yes", "0", "h:8001", "h:9001", "0.1.1", "7"]);
        assert_eq!(rows[2], ["2", "follower", "-", "-", "h:8002", "-", "-", "-"]);
        assert_eq!(text.lines().nth(3), Some("node 1 is the leader (term 3, reported by node 2)"));

        status["feature_level"] = 7.into();
        let text = printed(Format::Table, |p| p.cluster(&status).unwrap());
        assert_eq!(text.lines().nth(3), Some("feature level 7"));
    }

    #[test]
    fn members_whose_settings_differ_are_named() {
        let members = [
            json!({"node_id": 1, "settings": {"wal.io": "direct", "consensus.election_timeout_ms": "250"}}),
            json!({"node_id": 2, "settings": {"wal.io": "direct"}}),
            json!({"node_id": 3, "settings": {"wal.io": "direct"}}),
            json!({"node_id": 4}),
        ];
        let said = "consensus.election_timeout_ms differs: 250 on node 1; the default on nodes 2, 3";
        assert_eq!(differing_settings(&members), [said]);
        assert!(differing_settings(&members[1..]).is_empty());
    }

    #[test]
    fn an_empty_table_has_a_reason() {
        let says =
            |members: Json| printed(Format::Table, |p| p.members(&json!({ "members": members })).unwrap());
        assert!(says(json!([])).contains("it is starting"));
        assert_eq!(says(json!([{"node_id": 1, "version": null}])).lines().count(), 2);
    }

    #[test]
    fn an_upgrade_waits_for_members_that_are_older_or_not_connected() {
        let says = |levels: [Option<u32>; 3]| {
            let member = |(id, level)| json!({ "node_id": id, "feature_level_max": level });
            level_text(6, &(1..).zip(levels).map(member).collect::<Vec<_>>())
        };
        assert_eq!(says([Some(7), Some(6), None]), "feature level 6; the upgrade is waiting for nodes 2, 3");
        assert_eq!(says([Some(7), Some(6), Some(7)]), "feature level 6; the upgrade is waiting for node 2");
        assert_eq!(says([Some(6), Some(6), None]), "feature level 6", "no upgrade has begun");
        assert_eq!(says([Some(7); 3]), "feature level 6", "the leader is about to raise it");
    }
}
