//! The arguments of `scribe import`, and the file formats and journal path that follow from them.

use std::path::{Path, PathBuf};

use base::{
    config::value::parse_size,
    wire::text::{Encoding, parse_encoding},
};
use clap::Args;
use input::{events::split::Options, files::Pattern};
use proof::stream_name::StreamName;
use regex::bytes::Regex;

use super::{
    columns::{Columns, Mapping},
    csv::Dialect,
    decoder::{Form, Rules},
    header_row::FirstRow,
};
use crate::{Failure, home};

#[derive(Clone, Debug, Args)]
pub(crate) struct ImportArgs {
    /// Files to import (plain, gzip or zstd); `-` reads standard input. With --stream: event files, folders or tar archives.
    /// Otherwise: CSV, or one {"key":…,"value":…} per line.
    #[arg(required = true)]
    pub(super) file: Vec<PathBuf>,
    /// Append to this stream: each JSON object, array element, CSV row or line of text is one event.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["key_column", "value_column", "whole_row"])]
    pub(super) stream: Option<StreamName>,
    /// The input is CSV or TSV with a header row; implied by the extensions .csv and .tsv.
    #[arg(long)]
    csv: bool,
    /// The encoding of files without a byte-order mark, such as windows-1252 for Excel's CSV.
    #[arg(long, value_name = "NAME", value_parser = parse_encoding)]
    pub(super) encoding: Option<&'static Encoding>,
    /// The CSV column or JSON field that holds the key, if not "key".
    #[arg(long, value_name = "NAME", help_heading = "Key-value records")]
    key_column: Option<String>,
    /// The CSV column or JSON field that holds the value. Defaults to "value", or to the whole object for JSON with
    /// --key-column.
    #[arg(long, value_name = "NAME", help_heading = "Key-value records")]
    value_column: Option<String>,
    /// Store the whole row as the value: a JSON object of all columns.
    #[arg(long, conflicts_with = "value_column", help_heading = "Key-value records")]
    whole_row: bool,
    /// Import each element of the array in this JSON field as an event. For {"items":[…]}, use --envelope items.
    #[arg(long, value_name = "FIELD", requires = "stream", conflicts_with_all = ["csv", "multiline"])]
    #[arg(help_heading = "Events (with --stream)")]
    envelope: Option<String>,
    /// Import each XML element of this name as an event. Separate several names with commas.
    #[arg(long, value_name = "NAME", requires = "stream", conflicts_with_all = ["csv", "multiline", "envelope", "header", "no_header"])]
    #[arg(help_heading = "Events (with --stream)")]
    xml_element: Option<String>,
    /// Store an object or a line as one event, even if it looks like a batch of events, an OTLP request, CSV, or a part
    /// of a longer event.
    #[arg(long, requires = "stream", conflicts_with_all = ["envelope", "xml_element"], help_heading = "Events (with --stream)")]
    keep_whole: bool,
    /// Join lines into multi-line events: each line that matches REGEX starts a new event. In a pipe, the last event waits
    /// for the next such line or the end of the input, also with --spool.
    #[arg(long, value_name = "REGEX", requires = "stream", conflicts_with = "csv", value_parser = Regex::new)]
    #[arg(help_heading = "Events (with --stream)")]
    multiline: Option<Regex>,
    /// Treat the first CSV row as an event, not as column names. Implies --csv if no input is a folder or named .csv.
    #[arg(long, requires = "stream", help_heading = "Events (with --stream)")]
    no_header: bool,
    /// Treat the first CSV row as column names, even if it looks like an event.
    #[arg(long, requires = "stream", conflicts_with = "no_header", help_heading = "Events (with --stream)")]
    header: bool,
    /// The separator of CSV fields: a character, tab or space. Defaults to the one that the header has.
    #[arg(long, value_name = "CHAR", requires = "stream", value_parser = Dialect::parse_separator)]
    #[arg(help_heading = "Events (with --stream)")]
    separator: Option<u8>,
    /// Treat quotes in CSV or TSV as text: each line is a row, and each separator ends a field.
    #[arg(long, requires = "stream", help_heading = "Events (with --stream)")]
    no_quotes: bool,
    /// Show the detected format, the event count and the first events. Needs no server and writes nothing.
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Import all events, including those that were imported before.
    #[arg(long, requires = "stream", help_heading = "Events (with --stream)")]
    pub(super) again: bool,
    /// Deduplicate by this JSON field: skip events whose id is already in the stream. Separate the fields of a composite id
    /// with commas. Reads the whole stream.
    #[arg(long, value_name = "PATHS", value_delimiter = ',', requires = "stream", conflicts_with = "again")]
    #[arg(help_heading = "Events (with --stream)")]
    pub(super) id_field: Vec<String>,
    /// Skip files and folders whose name matches this glob, such as 'wtmp*' or '*.log.[0-9]'; repeatable.
    #[arg(long, value_name = "PATTERN", requires = "stream", value_parser = Pattern::parse)]
    #[arg(help_heading = "Events (with --stream)")]
    pub(super) exclude: Vec<Pattern>,
    /// Keep the events of standard input in this directory until they are stored, so that the pipe never waits for the
    /// ledger. Also sends what earlier runs have left there.
    #[arg(long, value_name = "DIR", requires = "stream", help_heading = "Events (with --stream)")]
    #[arg(conflicts_with_all = ["state", "again", "id_field", "exclude", "dry_run", "key_column", "value_column", "whole_row"])]
    pub(super) spool: Option<PathBuf>,
    /// Stop reading while the spool holds this much that is not stored.
    #[arg(long, value_name = "SIZE", requires = "spool", default_value = "1GiB", value_parser = size)]
    #[arg(help_heading = "Events (with --stream)")]
    pub(super) spool_limit: u64,
    /// State file that tracks what has been imported; defaults to a file in ~/.config/scribe/imports.
    #[arg(long, value_name = "FILE")]
    pub(super) state: Option<PathBuf>,
    /// The rules of the release that began this import.
    #[arg(skip)]
    pub(super) rules: Rules,
}

impl ImportArgs {
    /// Whether files are remembered by their content.
    pub(super) fn is_backfill(&self) -> bool {
        self.stream.is_some() && !self.has_pipe()
    }

    /// The form of a file, or of a member if the file is a tar archive.
    pub(super) fn form(&self, path: &Path, member: Option<&str>, rules: Rules) -> Form {
        let rules = if self.keep_whole && rules != Rules::Of0_1_4 { Rules::KeepWhole } else { rules };
        let name = member.map_or(path, Path::new);
        let extension = &*input::files::extension(name, self.stream.is_some());
        let columns = Columns {
            key: self.key_column.clone().unwrap_or_else(|| "key".to_owned()),
            value: self.value_column.clone(),
            whole_row: self.whole_row,
        };
        if self.csv
            || matches!(extension, "csv" | "tsv")
            || member.is_none() && self.has_header_flag_for(path)
        {
            let mapping = if self.stream.is_some() { Mapping::Events } else { Mapping::Records(columns) };
            let first_row = match (self.header, self.no_header) {
                (true, _) => FirstRow::Header,
                (_, true) => FirstRow::Event,
                _ => FirstRow::PresumedHeader,
            };
            let dialect = Dialect {
                is_tsv: extension == "tsv",
                separator: self.separator,
                ignores_quotes: self.no_quotes,
            };
            Form::Csv { mapping, dialect, first_row, rules }
        } else if let Some(name) = &self.xml_element {
            Form::Xml(name.clone())
        } else if self.stream.is_some() {
            let mut options = Options::default();
            options.layout = input::files::layout(name);
            (options.envelope, options.multiline) = (self.envelope.clone(), self.multiline.clone());
            Form::Events(options, rules)
        } else if self.key_column.is_some() || self.value_column.is_some() || self.whole_row {
            Form::ObjectsOrCsv(columns)
        } else {
            Form::Ndjson
        }
    }

    /// Whether a flag about CSV can only mean this file: it was named, and no named input is CSV by its name.
    fn has_header_flag_for(&self, path: &Path) -> bool {
        let may_be_csv =
            |path: &PathBuf| path.is_dir() || matches!(&*input::files::extension(path, true), "csv" | "tsv");
        (self.header || self.no_header || self.separator.is_some() || self.no_quotes)
            && self.envelope.is_none()
            && self.multiline.is_none()
            && self.file.iter().any(|named| named == path)
            && !self.file.iter().any(may_be_csv)
    }

    pub(super) fn has_pipe(&self) -> bool {
        self.file.iter().any(|path| is_pipe(path))
    }

    /// The journal of this import, which is named by its paths.
    pub(super) fn journal(&self) -> Result<Option<PathBuf>, Failure> {
        if self.state.is_some() || self.has_pipe() {
            self.state.as_deref().map_or(Ok(()), crate::guard::check_state)?;
            return Ok(self.state.clone());
        }
        let paths: Result<Vec<_>, _> = self.file.iter().map(|path| path.canonicalize()).collect();
        let paths = paths.map_err(|error| self.unreadable(&error))?;
        let mut parts: Vec<_> = paths.iter().map(|path| path.as_os_str().as_encoded_bytes()).collect();
        parts.extend(self.stream.as_ref().map(StreamName::prefix));
        let hash = blake3::hash(&parts.join(&0)).to_hex();
        let name = paths[0].file_name().unwrap_or_default().to_string_lossy();
        Ok(Some(home::directory("imports")?.join(format!("{}-{name}", &hash[..16]))))
    }

    /// The input, for messages.
    pub(super) fn name(&self) -> String {
        match &self.file[..] {
            [path] => path.display().to_string(),
            paths => format!("the input ({} files)", paths.len()),
        }
    }

    pub(super) fn unreadable(&self, error: &dyn std::fmt::Display) -> Failure {
        Failure::Usage(format!("{}: {error}", self.name()))
    }
}

fn size(text: &str) -> Result<u64, String> {
    parse_size(text)
        .filter(|&bytes| bytes > 0)
        .ok_or_else(|| "expected a size above 0, such as 500MiB".to_owned())
}

/// Whether the input can be read only once.
pub(super) fn is_pipe(path: &Path) -> bool {
    path == Path::new("-") || path.metadata().is_ok_and(|file| !file.is_file() && !file.is_dir())
}

/// A file or a member of a tar archive, for messages.
pub(super) fn member_name(path: &Path, member: Option<&str>) -> String {
    member.map_or_else(|| path.display().to_string(), |member| format!("{}: {member}", path.display()))
}
