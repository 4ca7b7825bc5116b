//! The files of `--report` and `--csv`.

use std::{
    fs::File,
    io::{self, BufWriter, Write},
    path::Path,
};

use proof::{
    evidence::{RECORDS_FILE, Rejection},
    terminal::printable,
};

use crate::{Answer, Report, Request, events, guard, page, replace, sheet};

/// Refuses files that would change the evidence, or replace keys, a kept checkpoint or each other.
pub fn check_paths(Request { path: bundle, expected, .. }: &Request<'_>) -> Result<(), Rejection> {
    for path in expected.report.iter().chain(&expected.csv) {
        let real = path.canonicalize().or_else(|_| std::path::absolute(path)).unwrap_or_default();
        let why = match real.parent().and_then(|folder| folder.canonicalize().ok()) {
            _ if !bundle.is_dir() => "--report and --csv require an evidence directory, not a receipt",
            _ if expected.report == expected.csv => "--report and --csv must be different files",
            None => "its directory does not exist",
            folder if folder == bundle.canonicalize().ok() && real.exists() => {
                "it would replace a file of the evidence"
            }
            _ if let Some(why) = guard::of_output(path) => why,
            _ if has_content(path) && !path.extension().is_some_and(|end| end == "html" || end == "csv") => {
                "the file exists, and only .html and .csv files are overwritten"
            }
            _ => continue,
        };
        return Err(Rejection::Usage(format!("cannot write {}: {why}", path.display())));
    }
    Ok(())
}

fn has_content(path: &Path) -> bool {
    path.metadata().is_ok_and(|file| file.is_file() && file.len() > 0)
}

pub fn write(
    request: &Request<'_>,
    outcome: &Result<Report, Rejection>,
    answer: Option<&dyn Answer>,
) -> Result<(), Rejection> {
    if matches!(outcome, Err(Rejection::Usage(_))) {
        return Ok(());
    }
    match (&request.expected.csv, outcome) {
        (Some(path), Ok(_)) => create(path, |out| {
            out.write_all(sheet::BYTE_ORDER_MARK.as_bytes())?;
            match answer {
                Some(answer) => answer.write_csv(out),
                None => events::write_csv(&File::open(request.path.join(RECORDS_FILE))?, out),
            }
        })?,
        // The events of an earlier run may be the last true copy, but must not pass for these.
        (Some(path), Err(_)) if has_content(path) => {
            let name = printable(path.as_os_str().as_encoded_bytes(), usize::MAX);
            let _ = writeln!(
                io::stderr(),
                "warning: {name} was not written, and is still that of an earlier run"
            );
        }
        _ => {}
    }
    // A rejection is a verdict, too, and takes the place of an earlier one.
    request.expected.report.iter().try_for_each(|path| {
        create(path, |out| out.write_all(page::render(request, outcome, answer).as_bytes()))
    })
}

/// A new file is private to its owner, as an export is.
fn create(path: &Path, write: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> Result<(), Rejection> {
    replace::write(path, replace::PRIVATE, |file| {
        let mut out = BufWriter::new(file);
        write(&mut out).and_then(|()| out.flush())
    })
    .map_err(|error| Rejection::Undecided(format!("writing {} failed: {error}", path.display())))
}
