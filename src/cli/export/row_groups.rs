//! Encodes Parquet, one row group at a time. A group is encoded while the next one gathers.

use std::{io, mem, sync::Arc};

use bytes::Bytes;
use parquet::{
    basic::{Compression, LogicalType, Repetition, TimeUnit, Type as Physical, ZstdLevel},
    data_type::{BoolType, ByteArray, ByteArrayType, DoubleType, Int64Type},
    errors::{ParquetError, Result},
    file::{properties::WriterProperties, writer::SerializedFileWriter},
    schema::types::Type,
};

use super::job::Job;

/// A row group ends at whichever of these limits it reaches first.
pub(super) const GROUP_BYTES_MAX: usize = 32 << 20;
pub(super) const GROUP_ROWS_MAX: usize = 1 << 17;

/// The most memory that a cell takes beside its text.
const CELL_BYTES: usize = size_of::<ByteArray>() + size_of::<i16>();

/// What a column holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Integer,
    Float,
    Boolean,
    Text,
    /// Times in UTC, as integers since 1970. Spark reads no nanoseconds.
    Millis,
    Micros,
}

#[derive(Clone, Debug)]
pub(super) struct Field {
    pub name: String,
    pub kind: Kind,
    pub has_nulls: bool,
}

/// The columns of a file.
#[derive(Clone, Debug)]
pub(super) struct Schema {
    pub fields: Arc<[Field]>,
    /// Whether texts are likely to repeat.
    pub has_dictionaries: bool,
}

/// One cell. A time is an integer.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Value {
    Null,
    Integer(i64),
    Float(f64),
    Boolean(bool),
    Text(Bytes),
}

/// The values of a column are in the list of its kind.
#[derive(Default)]
struct Column {
    integers: Vec<i64>,
    floats: Vec<f64>,
    booleans: Vec<bool>,
    texts: Vec<ByteArray>,
    /// The definition levels: 0 for null, 1 for a value.
    levels: Vec<i16>,
}

/// Rows that are not encoded yet.
#[derive(Default)]
pub(super) struct RowGroup {
    columns: Vec<Column>,
    rows: usize,
    bytes: usize,
}

impl RowGroup {
    /// Adds the cell of a column, which has the column's kind. A row has one for each, in their order.
    #[inline]
    pub(super) fn push(&mut self, column: usize, value: Value) {
        if column >= self.columns.len() {
            self.columns.resize_with(column + 1, Column::default);
        }
        let column = &mut self.columns[column];
        column.levels.push((!matches!(value, Value::Null)).into());
        match value {
            Value::Null => {}
            Value::Integer(number) => column.integers.push(number),
            Value::Float(number) => column.floats.push(number),
            Value::Boolean(boolean) => column.booleans.push(boolean),
            Value::Text(text) => column.texts.push(text.into()),
        }
    }

    /// Ends a row whose texts keep so many bytes in memory.
    #[inline]
    pub(super) const fn end_row(&mut self, bytes: usize) {
        self.rows += 1;
        self.bytes += bytes + CELL_BYTES * self.columns.len();
    }

    /// About how much memory it takes.
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// A whole file with only this group.
    pub(super) fn into_file(self, schema: &Schema) -> io::Result<Vec<u8>> {
        let mut writer = schema.writer()?;
        self.write(schema, &mut writer)?;
        Ok(writer.into_inner()?)
    }

    fn write(self, schema: &Schema, writer: &mut Writer) -> Result<()> {
        let mut group = writer.next_row_group()?;
        for (column, field) in self.columns.into_iter().zip(&*schema.fields) {
            let lacking = || ParquetError::General("the schema lacks a column".to_owned());
            let (mut out, levels) = (group.next_column()?.ok_or_else(lacking)?, &column.levels[..]);
            let levels = field.has_nulls.then_some(levels);
            match field.kind {
                Kind::Integer | Kind::Millis | Kind::Micros => {
                    out.typed::<Int64Type>().write_batch(&column.integers, levels, None)
                }
                Kind::Float => out.typed::<DoubleType>().write_batch(&column.floats, levels, None),
                Kind::Boolean => out.typed::<BoolType>().write_batch(&column.booleans, levels, None),
                Kind::Text => out.typed::<ByteArrayType>().write_batch(&column.texts, levels, None),
            }?;
            out.close()?;
        }
        group.close().map(drop)
    }
}

type Writer = SerializedFileWriter<Vec<u8>>;

impl Schema {
    fn writer(&self) -> Result<Writer> {
        let mut properties = WriterProperties::builder()
            .set_compression(Compression::ZSTD(ZstdLevel::default()))
            .set_dictionary_enabled(false);
        let mut fields = Vec::new();
        for Field { name, kind, has_nulls } in &*self.fields {
            let (physical, logical) = match kind {
                Kind::Integer => (Physical::INT64, None),
                Kind::Float => (Physical::DOUBLE, None),
                Kind::Boolean => (Physical::BOOLEAN, None),
                Kind::Text => (Physical::BYTE_ARRAY, Some(LogicalType::String)),
                Kind::Millis => (Physical::INT64, Some(LogicalType::timestamp(true, TimeUnit::MILLIS))),
                Kind::Micros => (Physical::INT64, Some(LogicalType::timestamp(true, TimeUnit::MICROS))),
            };
            let repetition = if *has_nulls { Repetition::OPTIONAL } else { Repetition::REQUIRED };
            let field = Type::primitive_type_builder(name, physical).with_logical_type(logical);
            fields.push(Arc::new(field.with_repetition(repetition).build()?));
            if self.has_dictionaries && *kind == Kind::Text {
                properties = properties.set_column_dictionary_enabled(name.as_str().into(), true);
            }
        }
        let schema = Type::group_type_builder("record").with_fields(fields).build()?;
        Writer::new(Vec::new(), Arc::new(schema), Arc::new(properties.build()))
    }
}

/// Encodes one file after another.
pub(super) struct Encoder {
    schema: Schema,
    /// Encodes the group before this one, if there is one.
    encoding: Option<Job<Writer>>,
    pub group: RowGroup,
}

impl Encoder {
    pub(super) fn new(schema: Schema) -> Self {
        Self { schema, encoding: None, group: RowGroup::default() }
    }

    /// The writer, once it has all groups before this one.
    fn take_writer(&mut self) -> io::Result<Writer> {
        match self.encoding.take() {
            Some(encoding) => encoding.wait(),
            None => Ok(self.schema.writer()?),
        }
    }

    /// Begins to encode the group if it is complete. The bytes of the group before then go to `out`.
    #[inline]
    pub(super) fn write_if_full(&mut self, out: &mut Vec<u8>) -> io::Result<()> {
        if self.group.bytes >= GROUP_BYTES_MAX || self.group.rows >= GROUP_ROWS_MAX {
            let (mut writer, group, schema) =
                (self.take_writer()?, mem::take(&mut self.group), self.schema.clone());
            out.append(writer.inner_mut());
            let encode = move || group.write(&schema, &mut writer).map(|()| writer).map_err(io::Error::from);
            self.encoding = Some(Job::start(encode)?);
        }
        Ok(())
    }

    /// Returns the rest of the file. The next row begins another one.
    pub(super) fn finish(&mut self) -> io::Result<Vec<u8>> {
        let (mut writer, group) = (self.take_writer()?, mem::take(&mut self.group));
        if group.rows > 0 {
            group.write(&self.schema, &mut writer)?;
        }
        Ok(writer.into_inner()?)
    }
}
