//! The messages of `opentelemetry/proto/logs/v1/logs.proto`: field numbers, JSON names and types.

/// A field's number, JSON name and type.
pub(super) type Field = (u32, &'static str, Type);

/// The most fields that a message has.
pub(super) const FIELDS_MAX: usize = 11;

/// The messages around a log record, outermost first, each with the number and name of its list of the next.
pub(super) const ENVELOPES: [(Message, u32, &str); 3] = [
    (Message::Request, 1, "resourceLogs"),
    (Message::ResourceLogs, 2, "scopeLogs"),
    (Message::ScopeLogs, 2, "logRecords"),
];

#[derive(Clone, Copy)]
pub(super) enum Type {
    Bool,
    Int32,
    Uint32,
    Int64,
    Fixed32,
    Fixed64,
    Double,
    Text,
    Bytes,
    /// A trace or span id: hex in OTLP JSON, where other bytes are base64.
    Id,
    Nested(Message),
    Repeated(&'static Type),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Message {
    Request,
    ResourceLogs,
    ScopeLogs,
    LogRecord,
    Resource,
    EntityRef,
    Scope,
    KeyValue,
    /// All its fields are one `oneof`.
    AnyValue,
    ArrayValue,
    KeyValueList,
}

impl Message {
    /// The fields, except for the lists in [`ENVELOPES`].
    pub(super) fn fields(self) -> &'static [Field] {
        use Type::{Bool, Bytes, Double, Fixed32, Fixed64, Id, Int32, Int64, Nested, Repeated, Text, Uint32};
        const PAIRS: Type = Repeated(&Nested(Message::KeyValue));
        const VALUES: Type = Repeated(&Nested(Message::AnyValue));
        const ENTITIES: Type = Repeated(&Nested(Message::EntityRef));
        const TEXTS: Type = Repeated(&Text);
        match self {
            Self::Request => &[],
            Self::ResourceLogs => &[(1, "resource", Nested(Self::Resource)), (3, "schemaUrl", Text)],
            Self::ScopeLogs => &[(1, "scope", Nested(Self::Scope)), (3, "schemaUrl", Text)],
            Self::LogRecord => &[
                (1, "timeUnixNano", Fixed64),
                (11, "observedTimeUnixNano", Fixed64),
                (2, "severityNumber", Int32),
                (3, "severityText", Text),
                (5, "body", Nested(Self::AnyValue)),
                (6, "attributes", PAIRS),
                (7, "droppedAttributesCount", Uint32),
                (8, "flags", Fixed32),
                (9, "traceId", Id),
                (10, "spanId", Id),
                (12, "eventName", Text),
            ],
            Self::Resource => &[
                (1, "attributes", PAIRS),
                (2, "droppedAttributesCount", Uint32),
                (3, "entityRefs", ENTITIES),
            ],
            Self::EntityRef => &[
                (1, "schemaUrl", Text),
                (2, "type", Text),
                (3, "idKeys", TEXTS),
                (4, "descriptionKeys", TEXTS),
            ],
            Self::Scope => &[
                (1, "name", Text),
                (2, "version", Text),
                (3, "attributes", PAIRS),
                (4, "droppedAttributesCount", Uint32),
            ],
            Self::KeyValue => &[(1, "key", Text), (2, "value", Nested(Self::AnyValue))],
            Self::AnyValue => &[
                (1, "stringValue", Text),
                (2, "boolValue", Bool),
                (3, "intValue", Int64),
                (4, "doubleValue", Double),
                (5, "arrayValue", Nested(Self::ArrayValue)),
                (6, "kvlistValue", Nested(Self::KeyValueList)),
                (7, "bytesValue", Bytes),
            ],
            Self::ArrayValue => &[(1, "values", VALUES)],
            Self::KeyValueList => &[(1, "values", PAIRS)],
        }
    }
}
