//! A plan in words, as reports show it.

use serde_json::{Map, Value as Json};

use crate::{
    args::Common,
    engine::{
        run::{Http, Plan, Protocol, Workload, pacing::Arrivals},
        workload::requests::Format,
    },
};

pub(super) fn about(name: &str, common: &Common, plan: &Plan) -> Map<String, Json> {
    let mut about = Map::new();
    let mut say = |key: &str, value: Json| _ = about.insert(key.to_owned(), value);
    say("command", name.into());
    say("url", common.urls().join(",").into());
    let spawn = &common.spawn;
    let of_spawn = [
        ("spawn", spawn.members.map(Json::from)),
        ("profile", spawn.profile.clone().map(Json::from)),
        ("rtt_us", spawn.rtt.map(|rtt| Json::from(rtt.as_micros() as u64))),
        ("fault", spawn.fault.map(|fault| Json::from(fault.to_string()))),
    ];
    for (key, value) in of_spawn.into_iter().filter_map(|(key, value)| Some((key, value?))) {
        say(key, value);
    }
    if plan.leader_aware {
        say("leader_aware", true.into());
    }
    say("connections", plan.connections.into());
    say("threads", plan.threads.into());
    if plan.protocol == Protocol::Grpc {
        say("protocol", "grpc".into());
    }
    match plan.http {
        Http::One { depth: 1 } => say("http", "1.1".into()),
        Http::One { depth } => {
            say("http", "1.1".into());
            say("pipeline", depth.into());
        }
        Http::Two { streams } => {
            say("http", "2".into());
            say("streams", streams.into());
        }
    }
    match plan.pace {
        None => say("loop", "closed".into()),
        Some(pace) => {
            say("loop", "open".into());
            say("rate", pace.rate.into());
            let arrivals = if pace.arrivals == Arrivals::Poisson { "poisson" } else { "constant" };
            say("arrivals", arrivals.into());
        }
    }
    if !plan.warmup.is_zero() {
        say("warmup_secs", plan.warmup.as_secs_f64().into());
    }
    say("keys", plan.records.keys.order().to_string().into());
    say("key_space", plan.records.keys.space().into());
    if !plan.records.keys.prefix().is_empty() {
        say("prefix", plan.records.keys.prefix().into());
    }
    say("key_bytes", common.choice.key_bytes.into());
    let sizes = plan.records.values.sizes;
    say("value_bytes", if sizes.min == sizes.max { sizes.min.into() } else { sizes.to_string().into() });
    match plan.workload {
        Workload::Bulk { records, format } => {
            say("batch", records.into());
            say("format", if format == Format::Ndjson { "ndjson" } else { "binary" }.into());
        }
        Workload::File { records, .. } => say("batch", records.into()),
        Workload::Mixed { read_ratio } => say("read_ratio", read_ratio.into()),
        Workload::Cas { create_only } => say("create_only", create_only.into()),
        Workload::Put | Workload::Get => {}
    }
    if !plan.read_query.is_empty() {
        say("consistency", plan.read_query.trim_start_matches("?consistency=").into());
    }
    say("seed", plan.seed.into());
    if let Some(journal) = &plan.journal {
        say("journal", journal.display().to_string().into());
    }
    about
}
