//! Records as Parquet, one row group at a time. A group is encoded while the next one gathers.

use std::{borrow::Cow, io, mem, sync::Arc};

use base::sender::Sender;
use parquet::{
    basic::{Compression, Encoding, ZstdLevel},
    data_type::{ByteArray, ByteArrayType, DataType, Int64Type},
    errors::{ParquetError, Result},
    file::{
        properties::WriterProperties,
        writer::{SerializedFileWriter, SerializedRowGroupWriter},
    },
    schema::parser::parse_message_type,
};
use proof::evidence::text_fields;
use types::Record;

use super::job::Job;

const COLUMNS: &str = "
    required int64 seq;
    required int64 time (TIMESTAMP(MILLIS, true));
    required binary op (STRING);
    optional binary key (STRING);
    optional binary key_b64 (STRING);
    optional binary value (STRING);
    optional binary value_b64 (STRING);
";
const SENDER_COLUMN: &str = "optional binary sender (STRING);";

/// A row group ends at whichever of these limits it reaches first.
const GROUP_BYTES_MAX: usize = 32 << 20;
const GROUP_ROWS_MAX: usize = 1 << 17;

/// The size of a row before encoding and compression.
pub(super) fn row_bytes(record: &Record) -> usize {
    2 * size_of::<i64>() + record.op.name().len() + record.key.len() + record.value.len()
}

#[derive(Default)]
struct RowGroup {
    seqs: Vec<i64>,
    times: Vec<i64>,
    ops: Vec<ByteArray>,
    /// For each optional column its values, and its definition levels: 0 for null, 1 for a value.
    texts: [(Vec<ByteArray>, Vec<i16>); 4],
    /// Empty if the file has no such column.
    senders: (Vec<ByteArray>, Vec<i16>),
    bytes: usize,
}

type Writer = SerializedFileWriter<Vec<u8>>;

/// Encodes one Parquet file.
pub(super) struct Columns {
    has_senders: bool,
    /// Encodes the group before this one, if there is one.
    encoding: Option<Job<Writer>>,
    group: RowGroup,
}

impl Columns {
    pub(super) fn new(has_senders: bool) -> Self {
        Self { has_senders, encoding: None, group: RowGroup::default() }
    }

    /// The writer, once it has all groups before this one.
    fn take_writer(&mut self) -> Result<Writer> {
        if let Some(encoding) = self.encoding.take() {
            return Ok(encoding.wait()?);
        }
        let properties = WriterProperties::builder()
            .set_compression(Compression::ZSTD(ZstdLevel::default()))
            .set_dictionary_enabled(false)
            .set_encoding(Encoding::PLAIN)
            .build();
        let sender = if self.has_senders { SENDER_COLUMN } else { "" };
        let schema = Arc::new(parse_message_type(&format!("message record {{ {COLUMNS} {sender} }}"))?);
        Writer::new(Vec::new(), schema, Arc::new(properties))
    }

    /// Adds a row. If it completes a row group, the bytes of the group before go to `out`.
    pub(super) fn add(&mut self, record: &Record, sender: Sender<'_>, out: &mut Vec<u8>) -> Result<()> {
        let group = &mut self.group;
        group.seqs.push(record.seq.0.try_into()?);
        group.times.push(record.timestamp_ms.try_into()?);
        group.ops.push(bytes::Bytes::from(record.op.name()).into());
        let fields = [&record.key, &record.key, &record.value, &record.value];
        for (((values, levels), text), field) in group.texts.iter_mut().zip(text_fields(record)).zip(fields) {
            levels.push(text.is_some().into());
            values.extend(text.map(|text| match text {
                Cow::Borrowed(_) => ByteArray::from(field.clone()),
                Cow::Owned(base64) => base64.into_bytes().into(),
            }));
        }
        if self.has_senders {
            let ((values, levels), name) = (&mut group.senders, sender.text());
            levels.push(name.is_some().into());
            values.extend(name.map(|name| match values.last() {
                Some(last) if last.data() == name.as_bytes() => last.clone(),
                _ => ByteArray::from(&*name),
            }));
        }
        group.bytes += row_bytes(record);
        if group.bytes >= GROUP_BYTES_MAX || group.seqs.len() >= GROUP_ROWS_MAX {
            let (mut writer, group) = (self.take_writer()?, mem::take(&mut self.group));
            out.append(writer.inner_mut());
            self.encoding =
                Some(Job::start(move || group.write(&mut writer).map(|()| writer).map_err(io::Error::from))?);
        }
        Ok(())
    }

    /// Returns the rest of the file.
    pub(super) fn finish(mut self) -> Result<Vec<u8>> {
        let mut writer = self.take_writer()?;
        if !self.group.seqs.is_empty() {
            self.group.write(&mut writer)?;
        }
        writer.into_inner()
    }
}

impl RowGroup {
    fn write(self, writer: &mut Writer) -> Result<()> {
        let Self { seqs, times, ops, texts, senders, .. } = self;
        let mut group = writer.next_row_group()?;
        write_column::<Int64Type>(&mut group, &seqs, None)?;
        write_column::<Int64Type>(&mut group, &times, None)?;
        write_column::<ByteArrayType>(&mut group, &ops, None)?;
        for (values, levels) in
            texts.into_iter().chain(Some(senders).filter(|(_, levels)| !levels.is_empty()))
        {
            write_column::<ByteArrayType>(&mut group, &values, Some(&levels))?;
        }
        group.close().map(drop)
    }
}

fn write_column<T: DataType>(
    group: &mut SerializedRowGroupWriter<'_, Vec<u8>>,
    values: &[T::T],
    levels: Option<&[i16]>,
) -> Result<()> {
    let column = group.next_column()?;
    let mut column = column.ok_or_else(|| ParquetError::General("the schema lacks a column".to_owned()))?;
    column.typed::<T>().write_batch(values, levels, None)?;
    column.close()
}
