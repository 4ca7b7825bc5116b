//! `--dry-run`: shows how the input is read, without a server.

use std::{collections::BTreeMap, io::Write, sync::atomic::AtomicBool};

use proof::terminal;
use serde_json::json;

use super::{
    commands, counted, files,
    ids::Ids,
    known::Known,
    overlap::KnownRuns,
    plan::{Step, plan},
    scan::Scan,
    state::State,
    state_path, waiting, waiting_note,
    warnings::Warnings,
};
use crate::{
    Failure,
    import::ImportArgs,
    print::{Format, Printer, printable},
};

const SHOWN_EVENTS: usize = 5;
const SHOWN_CHARS: usize = 300;
const SHOWN_FORMS: usize = 20;

pub(in crate::import) fn run<W: Write>(args: &ImportArgs, printer: &mut Printer<W>) -> Result<(), Failure> {
    let (mut warnings, known, mut first) = (Warnings::default(), Known::default(), Vec::new());
    let is_events = args.stream.is_some();
    let paths = match is_events {
        true => files::list(args, args.state.as_deref(), &mut warnings)?,
        false => args.file.clone(),
    };
    let (mut ids, mut repeated) = (Ids::new(args)?, 0);
    let preview = &mut |key: &[u8], value: &[u8]| {
        repeated += u64::from(ids.as_mut().is_some_and(|ids| !ids.note(value).0));
        if first.len() < SHOWN_EVENTS {
            first.push(if is_events { shown(value) } else { format!("{} = {}", shown(key), shown(value)) });
        }
    };
    let stop = AtomicBool::new(false);
    let runs = imported_runs(args).unwrap_or_default();
    let mut inputs =
        Scan { args, known: &known, runs, stop: &stop, warnings: &mut warnings, preview }.run(&paths)?;
    let steps = plan(&inputs, &known, args.again || ids.is_some() || !args.is_backfill(), &mut warnings)?;
    if !args.has_pipe() && inputs.iter().any(|input| input.findings.doubt.is_some()) {
        commands::try_advice(args, &mut inputs, |_| true, &stop);
    }
    for input in &inputs {
        input.findings.doubt.iter().for_each(|doubt| warnings.add(&input.name(), &doubt.advice()));
    }
    if let Some(ids) = ids {
        warnings.add(
            &args.name(),
            &format!(
                "a dry run counts all events; a real import skips ids already in the stream, and {} repeated in the input",
                counted(repeated, "event")
            ),
        );
        ids.warn();
    }
    drop(warnings);

    let waiting = waiting(inputs.iter().zip(&steps), &known);
    let mut forms = BTreeMap::new();
    for (input, _) in inputs.iter().zip(steps).filter(|(_, step)| *step != Step::Duplicate) {
        let (files, records, _) = forms.entry(&input.findings.form).or_insert_with(|| (0, 0, input.name()));
        *files += 1;
        *records += input.source.all.events;
    }
    let (files, records) = forms.values().fold((0, 0), |sum, form| (sum.0 + form.0, sum.1 + form.1));
    if printer.format() == Format::Json {
        let forms = forms.iter().map(|(form, (files, records, example))| {
            json!({ "form": form, "files": files, "records": records, "example": example })
        });
        let forms: Vec<_> = forms.collect();
        return Ok(printer.document(&json!({
            "dry_run": true, "records": records, "written_now": 0, "files": files, "forms": forms, "first": first,
            "unfinished_files": waiting,
        }))?);
    }
    let unit = if is_events { "event" } else { "record" };
    let mut text = format!("{} in {}; nothing was written\n", counted(records, unit), counted(files, "file"));
    for (form, (files, records, example)) in forms.iter().take(SHOWN_FORMS) {
        let (form, example) = (shown(form.as_bytes()), shown(example.as_bytes()));
        let others = if *files > 1 { format!(" and {} more", files - 1) } else { String::new() };
        text += &format!("  {form}: {} in {example}{others}\n", counted(*records, unit));
    }
    if forms.len() > SHOWN_FORMS {
        text += &format!("  and {}\n", counted((forms.len() - SHOWN_FORMS) as u64, "other format"));
    }
    text += &waiting_note(&waiting);
    text += &format!("The first {unit}s:\n  {}\n", first.join("\n  "));
    Ok(printer.text(&text)?)
}

/// Of the files that were imported into a stream of this name, at any server.
fn imported_runs(args: &ImportArgs) -> Option<KnownRuns> {
    let path = state_path(args, args.stream.as_ref().filter(|_| args.is_backfill())?).ok()?;
    Some(KnownRuns::of(State::sources(&path).ok()?.iter()))
}

fn shown(bytes: &[u8]) -> String {
    terminal::escape(printable(bytes, SHOWN_CHARS).as_bytes())
}
