//! The format of an export, chosen by the file name and the options.

use std::io::{self, Write};

use flate2::write::GzEncoder;

use super::ExportArgs;
use crate::Failure;

/// Endings of formats that are not written. A file with such a name must not get NDJSON.
const UNSUPPORTED: [&str; 12] =
    ["xlsx", "xls", "ods", "avro", "orc", "arrow", "zip", "bz2", "xz", "lz4", "tar", "tgz"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    Ndjson,
    /// Bare values, one on each line.
    Values,
    /// CSV with this delimiter.
    Delimited(u8),
    Parquet,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Compression {
    None,
    Gzip,
    Zstd,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct FileFormat {
    pub(super) layout: Layout,
    pub(super) compression: Compression,
    /// Whether rows have position, time and operation, besides key and value.
    pub(super) is_records: bool,
    pub(super) is_spreadsheet: bool,
    /// Whether rows have the column `sender`.
    pub(super) has_senders: bool,
    /// Whether rows end with the column `own_time`.
    pub(super) has_own_times: bool,
}

impl FileFormat {
    pub(super) fn of(args: &ExportArgs) -> Result<Self, Failure> {
        let refuse = |why: &str| Err(Failure::Usage(format!("cannot write {}: {why}", args.file.display())));
        let name = args.file.to_string_lossy().to_lowercase();
        let (name, compression) = match name.rsplit_once('.') {
            Some((name, "gz")) => (name, Compression::Gzip),
            Some((name, "zst" | "zstd")) => (name, Compression::Zstd),
            _ => (&*name, Compression::None),
        };
        let layout = match name.rsplit_once('.').map_or("", |(_, ending)| ending) {
            ending if UNSUPPORTED.contains(&ending) => {
                return refuse(
                    "the formats are .ndjson, .csv and .tsv, each also with .gz or .zst, and .parquet; for Excel, \
                     write .csv with --spreadsheet",
                );
            }
            "parquet" if compression != Compression::None => {
                return refuse("Parquet is compressed already; end the name in .parquet");
            }
            "parquet" if args.csv => return refuse("--csv contradicts the file extension"),
            "parquet" => Layout::Parquet,
            "tsv" => Layout::Delimited(b'\t'),
            ending if ending == "csv" || args.csv => Layout::Delimited(b','),
            _ if args.values => Layout::Values,
            _ => Layout::Ndjson,
        };
        if args.values && layout != Layout::Values {
            return refuse("--values writes one value on each line, not CSV, TSV or Parquet");
        }
        if !args.types.is_empty() && layout != Layout::Parquet {
            return refuse("--types needs a .parquet file, or --partition");
        }
        if args.spreadsheet && !matches!(layout, Layout::Delimited(_)) {
            return refuse("--spreadsheet needs a .csv or .tsv file, or --csv");
        }
        Ok(Self {
            layout,
            compression,
            is_records: args.is_records(),
            is_spreadsheet: args.spreadsheet,
            has_senders: args.senders && layout != Layout::Ndjson,
            has_own_times: args.columns.is_empty()
                && (layout == Layout::Parquet || args.is_by_time() && layout != Layout::Values),
        })
    }
}

impl Compression {
    /// Makes one complete gzip member or zstd frame, so that an export can resume after any of them.
    pub(super) fn compress(self, bytes: Vec<u8>) -> io::Result<Vec<u8>> {
        Ok(match self {
            Self::None => bytes,
            Self::Gzip => {
                // Level 1 of zlib-rs builds no Huffman tables.
                let mut encoder =
                    GzEncoder::new(Vec::with_capacity(bytes.len() / 4), flate2::Compression::new(2));
                encoder.write_all(&bytes)?;
                encoder.finish()?
            }
            Self::Zstd => {
                let mut encoder = zstd::bulk::Compressor::new(1)?;
                encoder.set_parameter(zstd::zstd_safe::CParameter::ChecksumFlag(true))?;
                encoder.compress(&bytes)?
            }
        })
    }
}
