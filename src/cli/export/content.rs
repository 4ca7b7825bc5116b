//! Chooses what makes the rows of an export: lines or columns, of whole records or of `--columns`.

use client::Client;

use super::{
    ExportArgs,
    format::{FileFormat, Layout},
    lines::Lines,
    own_time::OwnTimes,
    rows::RowLines,
    tabulate::{RecordColumns, TypedColumns},
};
use crate::{Failure, bar};

/// What makes the rows of a file.
pub(super) enum Content {
    Lines(Box<Lines>),
    RowLines(Box<RowLines>),
    Records(Box<RecordColumns>),
    Typed(Box<TypedColumns>),
}

impl Content {
    /// Asks for the streams' time fields, if the format needs them.
    pub(super) async fn of(args: &ExportArgs, format: FileFormat, client: &Client) -> Result<Self, Failure> {
        let is_parquet = format.layout == Layout::Parquet;
        let times = match is_parquet || format.has_own_times {
            true => OwnTimes::ask(args, client).await?,
            false => OwnTimes::default(),
        };
        Ok(match (args.table()?, is_parquet) {
            (None, false) => Self::Lines(Lines::new(format, times).into()),
            (Some(table), false) => Self::RowLines(RowLines::new(format, table).into()),
            (None, true) => Self::Records(RecordColumns::new(format.has_senders, times).into()),
            (Some(table), true) => {
                let settings = times.shared_settings(args, client).await?;
                Self::Typed(TypedColumns::new(table, &args.types, settings.as_ref())?.into())
            }
        })
    }

    pub(super) fn header(&mut self) -> Vec<u8> {
        match self {
            Self::Lines(lines) => lines.header(),
            Self::RowLines(lines) => lines.header(),
            Self::Records(_) | Self::Typed(_) => Vec::new(),
        }
    }

    pub(super) fn warn(&self) {
        let warnings = match self {
            Self::Lines(lines) => Vec::from_iter(lines.warning()),
            Self::RowLines(lines) => lines.doubts.warnings(),
            Self::Records(_) => Vec::new(),
            Self::Typed(columns) => columns.warnings(),
        };
        warnings.iter().for_each(|warning| bar::say(warning));
    }
}
