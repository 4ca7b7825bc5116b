//! The files of `--report` and `--csv`.

use std::{
    fs::File,
    io::{self, BufWriter, Write},
    path::Path,
};

use scribe_ledger_proof::evidence::{RECORDS_FILE, Rejection};

use crate::{Report, Request, events, page};

/// Refuses files that would change the evidence, or replace each other.
pub fn check_paths(Request { path: bundle, expected, .. }: &Request<'_>) -> Result<(), Rejection> {
    for path in expected.report.iter().chain(&expected.csv) {
        let real = path.canonicalize().or_else(|_| std::path::absolute(path)).unwrap_or_default();
        let why = match real.parent().and_then(|folder| folder.canonicalize().ok()) {
            _ if !bundle.is_dir() => "--report and --csv need the directory of evidence, not a receipt",
            _ if expected.report == expected.csv => "--report and --csv need a file each",
            None => "its folder does not exist",
            folder if folder == bundle.canonicalize().ok() && real.exists() => {
                "it would replace a file of the evidence"
            }
            _ => continue,
        };
        return Err(Rejection::Usage(format!("cannot write {}: {why}", path.display())));
    }
    Ok(())
}

pub fn write(request: &Request<'_>, outcome: &Result<Report, Rejection>) -> Result<(), Rejection> {
    if let Some(path) = &request.expected.report {
        create(path, |out| out.write_all(page::render(request, outcome).as_bytes()))?;
    }
    match (&request.expected.csv, outcome) {
        (Some(path), Ok(_)) => create(path, |out| events::write_csv(&request.path.join(RECORDS_FILE), out)),
        _ => Ok(()),
    }
}

/// A new file is private to its owner, as an export is.
fn create(path: &Path, write: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> Result<(), Rejection> {
    let mut options = File::options();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let file = options.write(true).create(true).truncate(true).open(path).map(BufWriter::new);
    file.and_then(|mut out| write(&mut out).and_then(|()| out.flush()))
        .map_err(|error| Rejection::Undecided(format!("writing {} failed: {error}", path.display())))
}
