//! What the arguments of `events` mean.

use std::sync::{Arc, Once};

use super::{BULK_BYTES_MAX, Parts, Task, add_footprint, batch_task, describe_input};
use crate::{
    args::{EventsArgs, Truthful, Values},
    engine::{
        corpus::{Corpus, Input},
        fleet,
        run::{Limit, Protocol, Workload},
        shipper::Shipper,
        workload::{events::Shape, forms::Form, requests::Format, values},
    },
    note,
};

/// Repeats of a smaller file lie within a compressor's reach.
const SMALL_FILE_BYTES: usize = 4 << 20;
pub const SMALL_FILE_WARNING: &str = "the file has less than 4 MiB and is sent repeatedly. Repeats compress far better than real \
     events, so bytes, CPU time and rates are too good: use a larger sample";

/// Prepares the events, which takes a moment.
pub fn events(args: &EventsArgs) -> Result<Task, String> {
    let common = &args.common;
    if common.protocol == Protocol::Grpc {
        return Err("events are sent over HTTP: leave out --protocol grpc".to_owned());
    }
    if common.choice.keys.is_some() || common.choice.key_space.is_some() {
        return Err("the ledger assigns the keys of events: leave out --keys and --key-space".to_owned());
    }
    if common.choice.names_a_prefix() && !args.input.keyed {
        return Err("--prefix is for generated keys: events go to their --stream".to_owned());
    }
    let parts = Parts {
        name: "events",
        workload: Workload::Bulk { records: args.batch.into(), format: Format::Ndjson },
        values: &Values { value_bytes: values::Sizes { min: 0, max: 0 } },
        reads: None,
        truthful: Some(&Truthful { journal: None, verify: args.verify }),
        fill: false,
    };
    let shape = args.input.shape.or((args.fleet && args.input.file.is_none()).then_some(Shape::Audit));
    let (input, length) = (&Input { shape, ..args.input.clone() }, &common.length);
    let corpus = Corpus::prepare(input, common.choice.seed, length.count.unwrap_or(u64::MAX))?;
    let corpus = corpus.map(|corpus| corpus.with_key_prefix(common.choice.prefix()));
    let mut task = batch_task(common, parts, input.file.as_deref().filter(|_| corpus.is_none()))?;
    if let Some(corpus) = corpus {
        let bytes = corpus.body_bytes(0, length.count.unwrap_or(u64::MAX).min(args.batch.into()));
        if bytes > BULK_BYTES_MAX {
            return Err(format!(
                "--batch: one request would have {bytes} bytes, the limit is {BULK_BYTES_MAX}"
            ));
        }
        if input.file.is_some() && length.count.is_none() && length.duration.is_none() && task.sweep.is_none()
        {
            task.plan.limit = Limit::Count(corpus.lines());
        }
        let is_repeated = !matches!(task.plan.limit, Limit::Count(count) if count <= corpus.lines());
        if input.file.is_some()
            && is_repeated
            && !args.print
            && corpus.body_bytes(0, corpus.lines()) < SMALL_FILE_BYTES
        {
            static WARNED: Once = Once::new();
            WARNED.call_once(|| note(&format!("warning: {SMALL_FILE_WARNING}")));
            task.about.insert("small_file_repeated".to_owned(), true.into());
        }
        task.plan.corpus = Some(Arc::new(corpus));
    }
    if args.form != Form::Ndjson {
        let corpus =
            task.plan.corpus.clone().ok_or("--form holds at most 1 GiB in memory; use a part of the file")?;
        let batch = length.count.unwrap_or(u64::MAX).min(args.batch.into());
        task.plan.shipper = Some(Arc::new(Shipper::prepare(args.form, &args.stream, corpus, batch)?));
        let name = clap::ValueEnum::to_possible_value(&args.form);
        task.about.extend(name.map(|name| ("form".to_owned(), name.get_name().into())));
    }
    match &input.file {
        Some(file) => describe_input(&mut task, "file", file.display().to_string()),
        None => describe_input(
            &mut task,
            "shape",
            format!("{:?}", input.shape.unwrap_or_default()).to_lowercase(),
        ),
    }
    if input.keyed {
        task.about.insert("keyed".to_owned(), true.into());
    } else {
        task.plan.stream = Some(args.stream.clone());
        task.about.shift_remove("prefix");
        task.about.insert("stream".to_owned(), args.stream.to_string().into());
    }
    add_footprint(&mut task, &args.footprint)?;
    if args.fleet {
        task.plan.connections = common.connections.map_or(fleet::BUSY_SENDERS, usize::from);
        task.about.insert("connections".to_owned(), task.plan.connections.into());
        task.about.insert("fleet".to_owned(), true.into());
        task.quiet_senders = Some(Box::new(fleet::quiet_senders(&task)?));
    }
    if let Some(query) = args.searches.query() {
        if task.sweep.is_some() {
            return Err(
                "--query cannot be used with --sweep: check --url finds the highest rate beside a query"
                    .to_owned(),
            );
        }
        task.about.extend([
            ("query".to_owned(), query.text.as_str().into()),
            ("query_rate".to_owned(), query.rate.into()),
        ]);
        task.query = Some(query);
    }
    Ok(task)
}
