//! The parts of a page about one run: figures, tables, plots, servers, plan.
//!
//! Takes what was measured, appends markup. `html` puts the parts into a document.

use std::fmt::Write;

use serde_json::Value as Json;
use types::plural::counted;

use super::{
    SHOWN,
    charts::{Chart, charts},
    escape::escape,
    growth, percentiles, stages, units,
};
use crate::measure::{
    machine::Machine,
    measured::{Measured, Operations, ServerCost, StageTimes},
};

/// One run: its figures, its plots, and what its servers cost.
pub fn run(out: &mut String, measured: &Measured, machine: &Machine) {
    cards(out, measured, machine);
    results(out, measured);
    out.push_str("<section class=\"charts\">\n");
    for chart in growth::charts(&measured.growth).iter().chain(&charts(measured)) {
        figure(out, chart);
    }
    for server in &measured.servers {
        if let Some(mut chart) = stages::chart(&server.stages) {
            if measured.servers.len() > 1 {
                chart.title = format!("{} of {}", chart.title, server.name());
            }
            figure(out, &chart);
        }
    }
    out.push_str("</section>\n");
    for table in growth::tables(&measured.growth) {
        out.push_str("<section>\n");
        table.html(out);
        out.push_str("</section>\n");
    }
    for server in &measured.servers {
        server_section(out, server, machine);
    }
    let members =
        Vec::from_iter(measured.members.iter().map(|of| (format!("member {}", of.node_id), of.text())));
    if !members.is_empty() {
        out.push_str("<section>\n");
        facts(out, "Settings that differ from the defaults", &members);
        out.push_str("</section>\n");
    }
}

/// What was to be done.
pub fn plan(out: &mut String, measured: &Measured) {
    let set = measured.plan.iter().filter(|(_, value)| !value.is_null());
    facts(out, "Plan", &Vec::from_iter(set.map(|(key, value)| in_words(key, value))));
}

/// An entry of a plan, whose key is made for JSON, as a name and a value with its unit.
fn in_words(key: &str, value: &Json) -> (String, String) {
    let name = match key {
        "url" => return ("servers".to_owned(), shown(value).replace(',', ", ")),
        "spawn" => "members",
        "rtt_us" => "round trip between members",
        "http" => "HTTP version",
        "rate" => "requests/s",
        "query_rate" => "searches/s",
        "batch" => "records a request",
        "count" => "records",
        "warmup_secs" => "warm-up",
        "sent_late_us" => "generator's own delay",
        "events_per_sec" => "events/s",
        "page_latency_us" => "a page",
        _ => key.trim_end_matches("_secs"),
    };
    (name.replace('_', " "), with_unit(key, value))
}

fn with_unit(key: &str, value: &Json) -> String {
    match (value, value.as_f64()) {
        (Json::Object(parts), _) => {
            let part = |(name, value): (&String, &Json)| match in_words(name, value) {
                (name, _) if key.ends_with("_us") => format!("{name} {}", with_unit(key, value)),
                (name, text) => format!("{name} {text}"),
            };
            Vec::from_iter(parts.iter().map(part)).join(", ")
        }
        (Json::Bool(is), _) => if *is { "yes" } else { "no" }.to_owned(),
        (_, Some(us)) if key.ends_with("_us") => units::seconds(us / 1e6),
        (_, Some(secs)) if key.ends_with("_secs") => units::seconds(secs),
        _ => shown(value),
    }
}

/// A word of a plan.
pub fn shown(value: &Json) -> String {
    match value {
        Json::String(text) => text.clone(),
        Json::Array(parts) => parts.iter().map(shown).collect::<Vec<_>>().join(", "),
        Json::Object(parts) => parts
            .iter()
            .map(|(name, value)| format!("{name} {}", shown(value)))
            .collect::<Vec<_>>()
            .join(", "),
        // A rate of 2000 that came as a fraction is shown as it was asked for.
        Json::Number(number) if number.is_f64() => number.as_f64().unwrap_or_default().to_string(),
        other => other.to_string(),
    }
}

fn cards(out: &mut String, measured: &Measured, machine: &Machine) {
    out.push_str("<section class=\"cards\">");
    let mut card = |class: &str, value: &str, name: &str| {
        let (value, name) = (escape(value), escape(name));
        let _ = write!(out, "<div class=\"card {class}\"><b>{value}</b><span>{name}</span></div>");
    };
    card("", &units::short(measured.per_sec(measured.records())), "records/s");
    if let Some(rate) = measured.lasting_per_sec {
        card("", &units::short(rate), "lasting records/s");
    }
    for (class, value, name) in measured.drill.iter().flat_map(super::drill::cards) {
        card(class, &value, &name);
    }
    for (name, operations) in measured.kinds() {
        if let Some([p50, _, p99, ..]) = percentiles(&operations.latency_us) {
            let at_least = if operations.failed > 0 { ", at least" } else { "" };
            card("", &units::micros(p50), &format!("{name} p50{at_least}"));
            card("", &units::micros(p99), &format!("{name} p99{at_least}"));
        }
    }
    let failed = measured.failed_requests();
    card(if failed > 0 { "bad" } else { "" }, &units::count(failed), "failed requests");
    if measured.not_connected() > 0 {
        card("", &units::count(measured.not_connected()), "failed connects");
    }
    let cores: Option<f64> = measured.servers.iter().map(|server| server.cpu_cores).sum();
    if let Some(cores) = cores.filter(|_| !measured.servers.is_empty()) {
        let name = if measured.servers.len() > 1 { "servers'" } else { "server's" };
        card("", &format!("{cores:.2}"), &format!("{name} cores of {}", machine.cores));
    }
    if measured.nothing_written() {
        card("bad", "0", "writes acknowledged");
    }
    match &measured.truth {
        Some(Ok(truth)) => {
            let (class, text) = match (truth.holds(), truth.is_good()) {
                (true, true) => ("good", "all there"),
                (true, false) => ("bad", "nothing was acknowledged"),
                (false, _) => ("bad", "LOST OR WRONG"),
            };
            let how = if truth.counted { "counted" } else { "read back" };
            card(class, &units::short(truth.acknowledged as f64), &format!("{how}: {text}"));
        }
        Some(Err(_)) => card("bad", "?", "read back: not checked"),
        None => {}
    }
    out.push_str("</section>\n");
}

fn results(out: &mut String, measured: &Measured) {
    out.push_str("<section><h2>Results</h2><div class=\"wide\"><table class=\"results\"><thead><tr><th><th class=\"n\">requests<th class=\"n\">records");
    for (.., name) in SHOWN {
        let _ = write!(out, "<th class=\"n\">{name}");
    }
    out.push_str("<th class=\"n\">max</tr></thead><tbody>\n");
    let searches =
        measured.searches.iter().filter_map(|searches| Some(("searches", searches.answered.as_ref()?)));
    for (name, operations) in measured.kinds().chain(searches) {
        result(out, name, operations);
    }
    out.push_str("</tbody></table></div>\n");
    let per_sec = |count| units::rate(measured.per_sec(count));
    let mib = |bytes| units::rate(measured.per_sec(bytes) / f64::from(1 << 20));
    let mut rows = vec![
        (
            "throughput".to_owned(),
            format!("{} records/s, {} requests/s", per_sec(measured.records()), per_sec(measured.requests())),
        ),
        (
            "traffic".to_owned(),
            format!(
                "{} MiB/s sent, {} MiB/s received",
                mib(measured.bytes_sent),
                mib(measured.bytes_received)
            ),
        ),
        ("measured for".to_owned(), units::seconds(measured.elapsed.as_secs_f64())),
    ];
    let drill = measured.drill.iter().flat_map(super::drill::lines);
    rows.extend(["fault", "recovery"].map(str::to_owned).into_iter().zip(drill));
    rows.extend(super::caveat(measured).map(|caveat| ("latency".to_owned(), caveat)));
    rows.extend(
        measured.searches.as_ref().map(|searches| ("searches".to_owned(), super::searches(searches))),
    );
    for (name, kinds) in [("refused", &measured.refused), ("outcome unknown", &measured.unknown)] {
        for (kind, count) in kinds {
            let detail = measured.details.get(kind);
            let detail = detail.map_or_else(String::new, |detail| format!(" (the first: {detail})"));
            rows.push((name.to_owned(), format!("{} × {kind}{detail}", units::count(*count))));
        }
    }
    if measured.not_sent > 0 {
        rows.push((
            "not sent".to_owned(),
            format!("{}: {}", units::count(measured.not_sent), super::why_not_sent(measured)),
        ));
    }
    if measured.precondition_failed > 0 {
        rows.push(("conditions not met".to_owned(), units::count(measured.precondition_failed)));
    }
    if measured.absent > 0 {
        rows.push(("reads that found no value".to_owned(), units::count(measured.absent)));
    }
    if let Some(cores) = measured.client_cpu_cores {
        rows.push(("load generator CPU".to_owned(), format!("{cores:.2} cores")));
    }
    if let Some(Err(why)) = &measured.truth {
        rows.push(("read back".to_owned(), format!("not checked: {why}")));
    }
    if let Some(Ok(truth)) = &measured.truth {
        let of = counted(units::count(truth.acknowledged), "acknowledged record");
        rows.push(("read back".to_owned(), format!("{of}: {} lost, {} wrong", truth.lost, truth.wrong)));
        rows.extend(truth.shown.iter().map(|line| ("difference".to_owned(), line.clone())));
    }
    facts(out, "", &rows);
    out.push_str("</section>\n");
}

fn result(out: &mut String, name: &str, operations: &Operations) {
    let mut row = |cells: Vec<String>| {
        let _ = write!(out, "<tr><td><b>{}</b>", escape(name));
        for cell in cells {
            let _ = write!(out, "<td class=\"n\">{}", escape(&cell));
        }
        out.push_str("</tr>\n");
    };
    let mut cells = vec![units::count(operations.requests), units::count(operations.records)];
    match percentiles(&operations.latency_us) {
        Some(values) if operations.failed > 0 => {
            cells.extend(values.map(|us| format!("≥ {}", units::micros(us))))
        }
        Some(values) => cells.extend(values.map(units::micros)),
        None => cells.extend(std::iter::repeat_n("–".to_owned(), SHOWN.len() + 1)),
    }
    row(cells);
}

/// A plot with its title and legend.
pub fn figure(out: &mut String, chart: &Chart) {
    let _ = write!(out, "<figure><figcaption><b>{}</b>", escape(&chart.title));
    for (class, name) in &chart.legend {
        let _ = write!(out, "<span class=\"key {class}\">{}</span>", escape(name));
    }
    let _ = write!(out, "</figcaption><div class=\"wide\">{}</div>", chart.svg);
    if !chart.note.is_empty() {
        let _ = write!(out, "<p>{}</p>", escape(&chart.note));
    }
    out.push_str("</figure>\n");
}

fn server_section(out: &mut String, server: &ServerCost, machine: &Machine) {
    let mut rows = Vec::new();
    let mut known =
        |name: &str, value: Option<String>| rows.extend(value.map(|value| (name.to_owned(), value)));
    known("version", server.version.clone());
    known("profile", server.profile.clone());
    known("process", server.pid.map(|pid| pid.to_string()));
    known("state", server.ended.then(|| super::ENDED.to_owned()));
    known("CPU", server.cpu_cores.map(|cores| format!("{cores:.2} of {}", counted(machine.cores, "core"))));
    known("memory at the end", server.rss_bytes.map(units::bytes));
    known("peak memory during the run", server.run_peak_rss_bytes.map(units::bytes));
    known("peak memory since startup", server.peak_rss_bytes.map(units::bytes));
    known("written to its log", server.log_bytes.map(units::bytes));
    known("log bytes a record", server.log_bytes_per_record().map(units::rate));
    known("written to disk, including WAL preallocation", server.disk_bytes.map(units::bytes));
    known("kept", server.storage.map(super::kept));
    known(
        "bytes written per record, including archiving",
        server.storage.map(|storage| units::rate(storage.written)),
    );
    known(
        "CPU per record, including archiving",
        server.storage.map(|storage| format!("{:.2} µs", storage.cpu_us)),
    );
    known("conversion to tables", server.storage.and_then(|storage| storage.conversion()));
    known("fsyncs", server.syncs.map(units::count));
    known("records per fsync", server.records_per_sync().map(units::rate));
    known("data on", server.file_system.clone());
    out.push_str("<section class=\"pair\">\n");
    facts(out, &format!("Server: {}", server.name()), &rows);
    stage_table(out, &server.stages);
    out.push_str("</section>\n");
}

fn stage_table(out: &mut String, stages: &[StageTimes]) {
    if stages.iter().all(|stage| stage.count == 0) {
        return;
    }
    out.push_str(
        "<div><h2>Stages</h2><div class=\"wide\"><table><thead><tr><th>stage<th class=\"n\">items<th class=\"n\">mean\
         <th class=\"n\">p50<th class=\"n\">p90<th class=\"n\">p99</tr></thead><tbody>\n",
    );
    for stage in stages {
        let at = |quantile| stage.quantile_bucket(quantile).map(units::bounded);
        let times = [stage.mean_seconds().map(units::seconds), at(0.5), at(0.9), at(0.99)];
        let _ = write!(
            out,
            "<tr><td><b>{}</b><td class=\"n\">{}",
            escape(&stage.name),
            units::count(stage.count)
        );
        for time in times {
            let _ = write!(out, "<td class=\"n\">{}", time.unwrap_or_else(|| "–".to_owned()));
        }
        out.push_str("</tr>\n");
    }
    out.push_str("</tbody></table></div></div>\n");
}

/// Names and values, two columns.
pub fn facts(out: &mut String, title: &str, rows: &[(String, String)]) {
    out.push_str("<div>");
    if !title.is_empty() {
        let _ = write!(out, "<h2>{}</h2>", escape(title));
    }
    out.push_str("<dl>");
    for (name, value) in rows {
        let _ = write!(out, "<dt>{}<dd>{}", escape(name), escape(value));
    }
    out.push_str("</dl></div>\n");
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{measure::measured::NOT_CONNECTED, report::tests::measured};

    #[test]
    fn a_plan_is_shown_in_words_with_units() {
        let said = |key, value| <[String; 2]>::from(in_words(key, &value)).join(": ");
        assert_eq!(said("rtt_us", 5_000.into()), "round trip between members: 5.00 ms");
        assert_eq!(said("duration_secs", 10.into()), "duration: 10.0 s");
        let speed = serde_json::json!({"events_per_sec": 7, "page_latency_us": {"p50": 167_295}});
        assert_eq!(said("read_back", speed), "read back: events/s 7, a page p50 167 ms");
    }

    #[test]
    fn a_killed_server_is_named_as_the_drill_names_it() {
        let (url, mut page) = ("http://db2".to_owned(), String::new());
        let server = ServerCost { url, node_id: Some(2), ended: true, ..ServerCost::default() };
        server_section(&mut page, &server, &Machine::default());
        assert!(page.contains("member 2 (http://db2)") && page.contains("exited during the run"), "{page}");
    }

    /// A flawless rolling restart once showed "458 failed requests" in red.
    #[test]
    fn failed_connects_are_no_failed_requests() {
        let refused = [(format!("{NOT_CONNECTED}connection refused"), 458)].into();
        let mut page = String::new();
        cards(&mut page, &Measured { refused, unknown: [].into(), ..measured() }, &Machine::default());
        assert!(
            page.contains("<b>0</b><span>failed requests")
                && page.contains("<b>458</b><span>failed connects")
        );
        assert!(!page.contains("card bad"), "{page}");
    }
}
