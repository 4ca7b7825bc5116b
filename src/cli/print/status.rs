//! A node's status for people at a terminal: what matters first, numbers of one kind below each other.

use std::{
    fmt::Write as _,
    io::{self, Write},
};

use base::columns::Column::{Left, Right};
use serde_json::Value as Json;
use types::plural::counted;

use super::{Format, Printer, looks::Paint, text_of};

/// In the order in which a record meets them; the server sorts them by name.
const STAGES: [&str; 8] = ["ingest", "batch", "replicate", "apply", "prove", "seal", "index", "archive"];

impl<W: Write> Printer<W> {
    /// Through a pipe, and in JSON, it is the server's document: see [`Printer::document`].
    pub(crate) fn status(&mut self, status: &Json) -> io::Result<()> {
        if !self.is_for_people() {
            return self.document(status);
        }
        let text = self.status_text(status);
        self.out.write_all(text.as_bytes())?;
        let heading = ["", "PROPOSED", "COMMITTED", "APPLIED", "PROVEN", "SEALED", "ARCHIVED"];
        let positions = ["log", "records"].into_iter().map(|name| {
            let cell =
                |position: &&str| status[name].get(position.to_lowercase()).map_or_else(String::new, text_of);
            Vec::from_iter([name.to_owned()].into_iter().chain(heading[1..].iter().map(cell)))
        });
        self.table(&[Left(10), Right(11)], &heading, positions)?;
        let mut stages: Vec<_> = status["stages"].as_object().into_iter().flatten().collect();
        stages.sort_by_key(|(name, _)| STAGES.iter().position(|stage| stage == name).unwrap_or(STAGES.len()));
        let stages = stages.into_iter().map(|(name, stage)| {
            Vec::from(
                [&name.as_str().into(), &stage["depth"], &stage["bytes"], &stage["oldest_ms"]].map(text_of),
            )
        });
        writeln!(self.out)?;
        self.table(&[Left(10), Right(11)], &["STAGE", "WAITING", "BYTES", "OLDEST_MS"], stages)?;
        writeln!(self.out)?;
        self.members(status)
    }

    /// A node in trouble may serve, but a table does not call it ok.
    pub(crate) fn health(&mut self, mut health: Json) -> io::Result<()> {
        if let Some(headline) = worst_trouble(&health).filter(|_| self.format() == Format::Table) {
            let serves = if health["writes"]["reason"] == "other-ledger" { "running" } else { "serving" };
            health["status"] = format!("{serves}, but {headline}").into();
        }
        self.document(&health)
    }

    fn status_text(&self, status: &Json) -> String {
        let field = |path: &str| text_of(status.pointer(path).unwrap_or(&Json::Null));
        let mut out = String::new();
        let leader = match &status["leader_id"] {
            Json::Null => self.looks.paint(Paint::Bad, "no leader is known"),
            leader => format!("node {} is the leader (term {})", text_of(leader), field("/term")),
        };
        let up = lasting(status["uptime_ms"].as_u64().unwrap_or_default() / 1_000);
        let _ = writeln!(out, "node {} ({}), {leader}", field("/node_id"), field("/role"));
        let _ = writeln!(out, "version {}, profile {}, up for {up}", field("/version"), field("/profile"));
        for (name, value) in status["settings"].as_object().into_iter().flatten() {
            let _ = writeln!(out, "  {} = {}", text_of(&name.as_str().into()), text_of(value));
        }
        out.push('\n');

        for (name, is_well, says) in self.conditions(status) {
            let paint = if is_well { Paint::Good } else { Paint::Bad };
            let _ = writeln!(out, "{name:<9} {}", self.looks.paint(paint, &says));
        }
        let _ = writeln!(out, "tree      size {}, root {}\n", field("/tree/size"), field("/tree/root"));
        out
    }

    /// What is well, and what is not: name, which of both, and in words.
    fn conditions(&self, status: &Json) -> Vec<(&'static str, bool, String)> {
        let warning = |path: &str| status.pointer(path).filter(|warning| !warning.is_null()).map(text_of);
        let mut conditions = Vec::new();
        if let Some(summary) = warning("/integrity/summary") {
            conditions.push(("integrity", status["integrity"]["state"] != "damaged", summary));
        }
        if let Some(accepted) = status["writes"]["accepted"].as_bool() {
            let is_shedding = status["writes"]["shedding"] == true;
            let how = if is_shedding { "accepted, but shed while senders time out" } else { "accepted" };
            let why = warning("/writes/detail").unwrap_or_else(|| how.to_owned());
            conditions.push(("writes", accepted && !is_shedding, why));
        }
        if let Some(ratio) = status["idempotency"]["used_ratio"].as_f64().filter(|ratio| *ratio >= 0.5) {
            let full = warning("/idempotency/warning");
            let filling = || {
                format!("the table of idempotency keys and writers is {:.0} % full", (ratio * 100.0).floor())
            };
            conditions.push(("retries", full.is_none(), full.unwrap_or_else(filling)));
        }
        let archive = &status["archive"];
        let holder = warning("/archive/held_by").map_or_else(String::new, |id| format!(" of member {id}"));
        let place = text_of(&archive["place"]) + &holder;
        conditions.push(match warning("/archive/error") {
            Some(error) => ("archive", false, format!("{place}: {error}")),
            None => ("archive", true, format!("{place}: {}", text_of(&archive["state"]))),
        });
        conditions.extend(archive_details(archive));
        conditions.extend(conversion(&status["conversion"]));
        if let Some(lost) = warning("/records/lost").filter(|lost| lost != "0") {
            conditions.push(("records", false, format!("{lost} lost before this ledger was restored")));
        }
        for (name, path) in
            [("clock", "/clock/warning"), ("index", "/index/error"), ("security", "/security/warning")]
        {
            conditions.push((
                name,
                warning(path).is_none(),
                warning(path).unwrap_or_else(|| "ok".to_owned()),
            ));
        }
        if let Some(mapped) = warning("/records/mapped") {
            conditions.push(match warning("/key_map/error") {
                Some(error) => ("key map", false, format!("{}: {error}", counted(mapped, "record"))),
                None => ("key map", true, counted(mapped, "record")),
            });
        }
        for witness in status["witnesses"].as_array().into_iter().flatten() {
            let (name, state) = (text_of(&witness["name"]), text_of(&witness["state"]));
            conditions.push(match &witness["error"] {
                Json::Null => ("witness", true, format!("{name}: {state}")),
                error => ("witness", false, format!("{name}: {state}: {}", text_of(error))),
            });
        }
        conditions
    }
}

/// The headline for the worst trouble of a ready node. The trouble's own row has the details.
fn worst_trouble(health: &Json) -> Option<&str> {
    let failing = |name: &str| {
        let check = health[name].as_str().filter(|check| !["ok", "off", "starting"].contains(check))?;
        check.split(": ").next()
    };
    let is_damaged = health["integrity"].as_str().is_some_and(|summary| summary.starts_with("damaged"));
    failing("archive")
        .or(is_damaged.then_some("records are damaged"))
        .or((health["writes"]["accepted"] == false).then_some("writes are refused"))
        .or(failing("idempotency"))
        .or(failing("clock").and(Some("a clock is wrong")))
}

/// Work with the archive that takes longer than this is said to hang.
const ARCHIVE_BUSY_SECS_MAX: u64 = 600;

/// The lines below the archive's own, without a name: the recovery point, and what needs an operator.
fn archive_details(archive: &Json) -> Vec<(&'static str, bool, String)> {
    let secs = |field: &str| archive[field].as_u64().unwrap_or_default() / 1_000;
    let mut lines = Vec::new();
    lines.extend(archive["unarchived_records"].as_u64().map(|records| match records {
        0 => (true, "all records are archived".to_owned()),
        1 => (true, format!("1 record is not archived yet, written {} ago", lasting(secs("unarchived_ms")))),
        _ => (
            true,
            format!(
                "{records} records are not archived yet, the oldest written {} ago",
                lasting(secs("unarchived_ms"))
            ),
        ),
    }));
    if let Some(damaged) = archive["damaged_segments"].as_array().filter(|damaged| !damaged.is_empty()) {
        let ids: Vec<_> = damaged.iter().take(10).map(text_of).collect();
        let more = damaged.get(10..).filter(|more| !more.is_empty());
        let more = more.map_or_else(String::new, |more| format!(" and {} more", more.len()));
        lines.push((
            false,
            format!("segments whose objects are missing or damaged: {}{more}", ids.join(", ")),
        ));
    }
    lines.extend(archive["warning"].as_str().map(|_| (false, text_of(&archive["warning"]))));
    if !archive["eviction_error"].is_null() {
        lines.push((false, format!("cannot evict local files: {}", text_of(&archive["eviction_error"]))));
    }
    if secs("busy_ms") > ARCHIVE_BUSY_SECS_MAX {
        lines.push((false, format!("an archive operation has been stuck for {}", lasting(secs("busy_ms")))));
    }
    lines.into_iter().map(|(is_well, says)| ("", is_well, says)).collect()
}

/// The line about tables; none without sealed events.
fn conversion(status: &Json) -> Option<(&'static str, bool, String)> {
    let mut says =
        format!("{:.0}% of sealed event bytes", (status["table_share"].as_f64()? * 100.0 + 1e-6).floor());
    let left = status["segments_left"].as_u64().unwrap_or_default();
    let _ = match status["state"].as_str()? {
        "off" => write!(says, "; storage.compression is off, so no more are converted"),
        "done" if status["table_share"].as_f64() < Some(0.5) => {
            write!(says, "; the rest is text, or too varied for one stream: see docs/monitoring.md")
        }
        "done" => write!(says, "; nothing left to convert"),
        state => write!(says, "; {state}, {} left", types::plural::counted(left, "segment")),
    };
    if !status["detail"].is_null() {
        let _ = write!(says, ": {}", text_of(&status["detail"]));
    }
    Some(("tables", !matches!(status["waiting_for"].as_str(), Some("disk_space" | "retry")), says))
}

/// A length of time in its two largest units.
fn lasting(seconds: u64) -> String {
    let (minutes, hours, days) = (seconds / 60, seconds / 3_600, seconds / 86_400);
    match seconds {
        0..60 => format!("{seconds} s"),
        60..3_600 => format!("{minutes} min {} s", seconds % 60),
        3_600..86_400 => format!("{hours} h {} min", minutes % 60),
        _ => format!("{days} d {} h", hours % 24),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_archive_shows_its_recovery_point_and_its_damage() {
        let says = |archive| archive_details(&archive).into_iter().map(|line| line.2).collect::<Vec<_>>();
        assert!(says(serde_json::json!({ "state": "ok" })).is_empty());
        let archive = serde_json::json!({ "unarchived_records": 1000, "unarchived_ms": 61_000, "damaged_segments": [3, 7] });
        assert_eq!(
            says(archive),
            [
                "1000 records are not archived yet, the oldest written 1 min 1 s ago",
                "segments whose objects are missing or damaged: 3, 7"
            ]
        );
    }

    #[test]
    fn health_is_not_ok_with_damage_refused_writes_or_a_wrong_clock() {
        let well = serde_json::json!({
            "writes": { "accepted": true }, "clock": "ok", "idempotency": "ok", "archive": "off",
            "integrity": "not verified: the scrub has not completed its first pass",
        });
        assert_eq!(worst_trouble(&well), None);
        for (path, value, headline) in [
            ("/archive", Json::from("the archive is away: timed out"), "the archive is away"),
            (
                "/integrity",
                "damaged and not repaired: 1 segment on this member".into(),
                "records are damaged",
            ),
            ("/writes/accepted", false.into(), "writes are refused"),
            ("/clock", "this node's clock is 9 s ahead".into(), "a clock is wrong"),
        ] {
            let mut health = well.clone();
            *health.pointer_mut(path).unwrap() = value;
            assert_eq!(worst_trouble(&health), Some(headline));
        }
    }

    #[test]
    fn a_time_has_two_units() {
        assert_eq!([59, 61, 3_700, 90_000].map(lasting), ["59 s", "1 min 1 s", "1 h 1 min", "1 d 1 h"]);
    }
}
