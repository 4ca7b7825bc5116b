//! The commands `load` and `verify`: their plans from the arguments, and their output.

use std::{path::Path, process::ExitCode};

use serde_json::{Value as Json, json};
use types::plural::counted;

use crate::{
    Failure, URL_DEFAULT,
    args::{Consistency, LoadArgs, VerifyArgs},
    block_on,
    commands::{
        load::{self, LoadPlan},
        verify::{self, VerifyPlan},
    },
    engine::{
        http::{Patience, Target},
        journal,
        phases::read_back,
        truth,
    },
    note, print,
};

/// `SCRIBE_SERVER` may list all members of a cluster.
fn first_url(urls: &str) -> &str {
    urls.split_once(',').map_or(urls, |(first, _)| first)
}

pub fn load(args: LoadArgs) -> Result<ExitCode, Failure> {
    if args.in_order && args.connections > 1 {
        return Err(Failure::Usage("--in-order needs --connections 1".to_owned()));
    }
    let plan = LoadPlan {
        target: Target::resolve(first_url(&args.url)).map_err(Failure::Usage)?,
        file: args.file.clone(),
        stream: args.stream,
        chunk_records: args.chunk_records,
        connections: usize::from(args.connections),
        from_line: args.from_line,
        key_prefix: args.key_prefix,
        give_up: args.give_up,
        timeout: args.timeout,
    };
    let loaded = block_on(async { load::load(plan).await.map_err(Failure::Failed) })?;
    let seconds = loaded.seconds.max(1e-9);
    let (records_per_sec, mb_per_sec) =
        (loaded.records as f64 / seconds, loaded.bytes as f64 / 1e6 / seconds);
    if args.json {
        let document = json!({
            "command": "load", "file": args.file.display().to_string(), "connections": args.connections,
            "batch": args.chunk_records, "records": loaded.records, "chunks": loaded.chunks, "bytes": loaded.bytes,
            "seconds": loaded.seconds, "records_per_sec": records_per_sec, "mb_per_sec": mb_per_sec,
            "retries": loaded.retries, "replays": loaded.replays,
            "first_seq": loaded.seqs.map(|seqs| seqs.0), "last_seq": loaded.seqs.map(|seqs| seqs.1),
            "in_file_order": loaded.in_file_order, "latency_us": loaded.latencies.json(),
        });
        print(&document.to_string())?;
        return Ok(ExitCode::SUCCESS);
    }
    let seqs = loaded.seqs.map_or_else(|| "none".to_owned(), |(first, last)| format!("{first}..{last}"));
    let [p50, p99, max] = loaded.latencies.percentiles().map(|us| us as f64 / 1e3);
    let order = if loaded.in_file_order { ", in the file's order without gaps" } else { "" };
    print(&format!(
        "records         {} in {seconds:.2} s\nrecords/s       {records_per_sec:.0}\nMB/s            {mb_per_sec:.1}\n\
         latency, ms     p50 {p50:.1}, p99 {p99:.1}, max {max:.1}\n\
         retries         {}\nreplays         {} of {}\nseqs            {seqs}{order}",
        loaded.records,
        loaded.retries,
        loaded.replays,
        counted(loaded.chunks, "chunk")
    ))?;
    Ok(ExitCode::SUCCESS)
}

pub fn verify(args: VerifyArgs) -> Result<ExitCode, Failure> {
    let url = first_url(args.url.as_deref().unwrap_or(URL_DEFAULT)).to_owned();
    let plan = VerifyPlan {
        target: Target::resolve(&url).map_err(Failure::Usage)?,
        url,
        file: args.file.unwrap_or_default(),
        connections: usize::from(args.connections),
        patience: args.patience.into(),
        first_seq: args.first_seq,
        in_order: args.in_order,
        read_query: Consistency::query(args.reads.consistency).to_owned(),
    };
    let verdict = block_on(async { verify::verify(plan).await.map_err(Failure::Failed) })?;
    if args.json {
        let document: Json = json!({
            "command": "verify", "good": verdict.is_good(), "records": verdict.records,
            "missing": verdict.missing, "wrong": verdict.wrong, "bad_seqs": verdict.bad_seqs,
            "shifted_to": verdict.shifted_to,
            "unexpected_total_records": verdict.total_records, "differences": verdict.shown,
        });
        print(&document.to_string())?;
    } else {
        print(&verdict.text())?;
    }
    Ok(if verdict.is_good() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

pub fn verify_journal(path: &Path, args: VerifyArgs) -> Result<ExitCode, Failure> {
    let journal = journal::reader::open(path).map_err(Failure::Failed)?;
    if let Some(warning) = journal.warning() {
        note(&format!("{}: {warning}", path.display()));
    }
    let url = args.url.unwrap_or_else(|| journal.spec.url.clone());
    let targets = url.split(',').map(Target::resolve).collect::<Result<_, _>>().map_err(Failure::Usage)?;
    let patience = Patience::from(args.patience);
    let (spec, entries) = (journal.spec, journal.entries);
    let question = truth::Question { spec, entries, writes_end: 0, targets, patience };
    let truth = block_on(read_back(question, truth::check))?;
    if args.json {
        let mut document = truth::json(&truth);
        document["command"] = "verify".into();
        document["torn_bytes"] = journal.torn_bytes.into();
        document["closed"] = journal.closed.into();
        print(&document.to_string())?;
    } else {
        print(&truth::text(&truth))?;
    }
    Ok(if truth.is_good() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
