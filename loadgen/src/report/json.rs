//! A finished run as one JSON document for scripts. Names carry their units and are kept: a script that
//! reads a report of today reads one of tomorrow.

use serde_json::{Map, Value as Json, json};

use super::{SHOWN, percentiles};
use crate::{
    engine::truth,
    measure::{
        machine::Machine,
        measured::{Measured, NOT_SENT, Operations, ServerCost, StageTimes, Tenth, Tick},
    },
};

/// The plan's names first, then what was measured; where both have a name, the measured one stands.
pub fn json(measured: &Measured, machine: &Machine) -> Json {
    // A miss comes first.
    let mut out = Map::from_iter((!measured.missed.is_empty()).then(|| ("missed".to_owned(), Json::Null)));
    out.extend(measured.plan.clone());
    let mut errors: Map<String, Json> =
        measured.refused.iter().chain(&measured.unknown).fold(Map::new(), |mut errors, (kind, count)| {
            let sum = errors.get(kind).and_then(Json::as_u64).unwrap_or(0) + count;
            errors.insert(kind.clone(), sum.into());
            errors
        });
    if measured.not_sent > 0 {
        errors.insert(NOT_SENT.to_owned(), measured.not_sent.into());
    }
    let rest = json!({
        "seconds": measured.elapsed.as_secs_f64(),
        "records": measured.records(),
        "requests": measured.requests(),
        "records_per_sec": measured.per_sec(measured.records()),
        "lasting_records_per_sec": measured.lasting_per_sec,
        "requests_per_sec": measured.per_sec(measured.requests()),
        "read_latency_us": measured.reads.as_ref().and_then(latency),
        "write_latency_us": measured.writes.as_ref().and_then(latency),
        "errors": errors,
        "refused": measured.refused,
        "unknown": measured.unknown,
        "not_sent": measured.not_sent,
        "why_not_sent": (measured.not_sent > 0).then(|| super::why_not_sent(measured)),
        "missed": measured.missed,
        "queued_p99_us": measured.queueing.map(|queueing| queueing.queued_p99_us),
        "searches": measured.searches.as_ref().map(|searches| json!({
            "latency_us": searches.answered.as_ref().and_then(latency), "failed": searches.failed, "empty": searches.empty,
            "first_failure": searches.first_failure,
        })),
        "details": measured.details,
        "nothing_written": measured.nothing_written(),
        "precondition_failed": measured.precondition_failed,
        "absent": measured.absent,
        "bytes_sent": measured.bytes_sent,
        "bytes_received": measured.bytes_received,
        "client_cpu_cores": measured.client_cpu_cores,
        "server": measured.servers.first().map(server),
        "servers": measured.servers.iter().map(server).collect::<Vec<_>>(),
        "members": measured.members,
        "growth": measured.growth.iter().map(tenth).collect::<Vec<_>>(),
        "truth": measured.truth.as_ref().map(|truth| match truth {
            Ok(truth) => truth::json(truth),
            Err(why) => json!({"good": false, "not_checked": why}),
        }),
        "began_unix_ms": measured.began_unix_ms,
        "command_line": measured.command,
        "machine": {
            "cpu": machine.cpu, "cores": machine.cores, "memory_bytes": machine.memory_bytes,
            "os": machine.os, "kernel": machine.kernel,
        },
        "timeline": measured.timeline.iter().map(tick).collect::<Vec<_>>(),
    });
    if let Json::Object(rest) = rest {
        out.extend(rest);
    }
    out.extend(measured.drill.as_ref().map(|drill| ("drill".to_owned(), super::drill::json(drill))));
    if let Some(quiet) = &measured.quiet {
        let senders = json!({
            "connections": quiet.plan.get("connections"),
            "records": quiet.records(),
            "records_per_sec": quiet.per_sec(quiet.records()),
            "write_latency_us": quiet.writes.as_ref().and_then(latency),
            "mean_latency_us": quiet.writes.as_ref().map(|writes| writes.latency_us.mean()),
        });
        out.insert("quiet_senders".to_owned(), senders);
    }
    Json::Object(out)
}

fn latency(operations: &Operations) -> Option<Json> {
    let values = percentiles(&operations.latency_us)?;
    let mut out = Map::new();
    out.insert("requests".to_owned(), operations.requests.into());
    let names = SHOWN.map(|(_, name, _)| name).into_iter().chain(["max"]);
    out.extend(names.zip(values).map(|(name, us)| (name.to_owned(), us.into())));
    out.insert("records".to_owned(), operations.records.into());
    out.insert("failed".to_owned(), operations.failed.into());
    out.insert("at_least".to_owned(), (operations.failed > 0).into());
    let buckets = operations
        .latency_us
        .iter_recorded()
        .map(|bucket| json!([bucket.value_iterated_to(), bucket.count_at_value()]));
    out.insert("histogram".to_owned(), buckets.collect());
    Some(Json::Object(out))
}

fn server(server: &ServerCost) -> Json {
    json!({
        "url": server.url,
        "pid": server.pid,
        "ended_during_the_run": server.ended,
        "version": server.version,
        "profile": server.profile,
        "file_system": server.file_system,
        "cpu_cores": server.cpu_cores,
        "rss_bytes": server.rss_bytes,
        "peak_rss_bytes": server.peak_rss_bytes,
        "run_peak_rss_bytes": server.run_peak_rss_bytes,
        "disk_bytes": server.disk_bytes,
        "disk_bytes_per_record": server.disk_bytes_per_record(),
        "log_bytes": server.log_bytes,
        "log_bytes_per_record": server.log_bytes_per_record(),
        "bytes_per_record": server.storage.map(|storage| json!({
            "kept": storage.kept(), "segments": storage.segments, "index": storage.index, "archive": storage.archive,
            "data_dir": storage.data_dir, "written": storage.written,
        })),
        "cpu_us_per_record": server.storage.map(|storage| storage.cpu_us),
        "conversion_per_record": server.storage.map(|storage| json!({
            "cpu_us": storage.conversion_cpu_us, "written": storage.conversion_written,
        })),
        "syncs": server.syncs,
        "records": server.records,
        "stages": server.stages.iter().map(stage).collect::<Vec<_>>(),
    })
}

fn stage(stage: &StageTimes) -> Json {
    // JSON has no infinity: what is beyond the last bound is null.
    let at_most = |quantile| stage.quantile_bucket(quantile).map(|bucket| bucket.high);
    json!({
        "name": stage.name,
        "count": stage.count,
        "mean_seconds": stage.mean_seconds(),
        // What is known, and then what is estimated from it.
        "p50_seconds_at_most": at_most(0.5),
        "p90_seconds_at_most": at_most(0.9),
        "p99_seconds_at_most": at_most(0.99),
        "p50_seconds": stage.quantile_seconds(0.5),
        "p90_seconds": stage.quantile_seconds(0.9),
        "p99_seconds": stage.quantile_seconds(0.99),
        "cumulative": stage.cumulative,
    })
}

fn tenth(tenth: &Tenth) -> Json {
    let threads: Map<String, Json> =
        tenth.cpu_us.iter().map(|(name, us)| (name.clone(), (*us).into())).collect();
    json!({
        "records": tenth.records,
        "seconds": tenth.seconds,
        "records_per_sec": tenth.records_per_sec,
        "cpu_us_per_record": tenth.all_cpu_us(),
        "cpu_us_per_record_by_thread": threads,
        "rss_bytes": tenth.rss_bytes,
        "peak_rss_bytes": tenth.peak_rss_bytes,
        "archive_behind_records": tenth.archive_behind_records,
        "archive_behind_seconds": tenth.archive_behind_secs,
        "disk_bytes": tenth.disk_bytes,
        "disk_bytes_per_record": tenth.disk_bytes_per_record(),
        "written_bytes_per_record": tenth.written_bytes_per_record,
    })
}

fn tick(tick: &Tick) -> Json {
    json!({
        "at_seconds": tick.at.as_secs_f64(), "length_seconds": tick.length.as_secs_f64(),
        "requests": tick.requests, "records": tick.records, "failed": tick.failed,
        "p50_us": tick.p50_us, "p99_us": tick.p99_us, "max_us": tick.max_us,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::tests::measured;

    #[test]
    fn names_that_scripts_read_are_there() {
        let mut measured = measured();
        measured.unknown.insert("503 overloaded".to_owned(), 2);
        let json = json(&measured, &Machine { cores: 2, ..Machine::default() });
        let first: Vec<&str> = json.as_object().unwrap().keys().take(5).map(String::as_str).collect();
        assert_eq!(first, ["command", "url", "connections", "read_ratio", "seconds"]);
        for (pointer, value) in [
            ("/command", json!("mixed")),
            ("/records", json!(6_000)),
            ("/records_per_sec", json!(3_000.0)),
            ("/requests_per_sec", json!(1_500.0)),
            ("/write_latency_us/requests", json!(1_000)),
            ("/write_latency_us/p99", json!(990)),
            ("/write_latency_us/p99_9", json!(999)),
            ("/read_latency_us/max", json!(measured.reads.as_ref().unwrap().latency_us.max())),
            ("/errors/503 overloaded", json!(5)),
            ("/errors/connection-broken", json!(1)),
            ("/refused/503 overloaded", json!(3)),
            ("/precondition_failed", json!(12)),
            ("/bytes_sent", json!(4 << 20)),
            ("/client_cpu_cores", json!(0.25)),
            ("/server/pid", json!(9)),
            ("/server/cpu_cores", json!(0.5)),
            ("/server/peak_rss_bytes", json!(288 << 20)),
            ("/servers/0/disk_bytes_per_record", json!(200.0)),
            ("/servers/0/stages/0/p50_seconds", json!(0.001)),
            ("/servers/0/stages/0/cumulative/2", json!([null, 10])),
            ("/growth/1/records", json!(2_000_000)),
            ("/growth/1/cpu_us_per_record", json!(1.25)),
            ("/growth/1/cpu_us_per_record_by_thread/seal", json!(1.0)),
            ("/growth/1/archive_behind_seconds", json!(2.0)),
            ("/growth/1/disk_bytes_per_record", json!(300.0)),
            ("/truth/good", json!(true)),
            ("/machine/cores", json!(2)),
            ("/timeline/1/at_seconds", json!(2.0)),
        ] {
            assert_eq!(json.pointer(pointer), Some(&value), "{pointer}");
        }
        assert!(!json.to_string().contains('\n'));
    }

    #[test]
    fn what_is_not_there_is_null() {
        let mut measured = measured();
        (measured.writes, measured.truth, measured.client_cpu_cores) = (None, None, None);
        measured.servers.clear();
        let json = json(&measured, &Machine::default());
        for pointer in ["/write_latency_us", "/truth", "/client_cpu_cores", "/server", "/machine/cpu"] {
            assert_eq!(json.pointer(pointer), Some(&Json::Null), "{pointer}");
        }
    }

    #[test]
    fn a_plan_cannot_stand_in_for_what_was_measured() {
        let mut measured = measured();
        measured.plan.insert("records".to_owned(), json!("many"));
        assert_eq!(json(&measured, &Machine::default())["records"], 6_000);
    }
}
