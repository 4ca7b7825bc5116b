//! The number by which members of different versions agree on what may be written.

/// The newest set of entry kinds and file formats that this build understands.
///
/// | level | since then |
/// |--:|---|
/// | 1 | |
/// | 2 | `KIND_SEALED`, `KIND_SIGNER` and `KIND_ARCHIVED`, and in segments' boundaries how far they are attested and archived and who signs |
/// | 3 | `KIND_FORWARDED`, and in segments' boundaries what became of those lately |
/// | 4 | members talk by TLS only: `LEVEL_MEMBER_TLS` |
/// | 5 | transactions in batches, notes and leases in segments: `LEVEL_TXN` |
/// | 6 | events in batches, whose keys apply completes: `LEVEL_EVENTS`; `LEVEL_SHARES`; `LEVEL_CONTENTION` |
/// | 7 | segments of version 2: `LEVEL_STREAMS` |
/// | 8 | settings of streams: `LEVEL_STREAM_SETTINGS`; `LEVEL_EVIDENCE_GRANT` |
/// | 9 | records of retention, and segments of version 3: `LEVEL_RETENTION` |
/// | 10 | packed entries in the log: `LEVEL_PACKED`; a follower says where its log ends: `HINT_LEVEL` |
/// | 11 | stubs of version 3, and editions without idempotency outcomes: `LEVEL_DROPPED_IDEMPOTENCY`; search filters of version 4 in the archive; `LEVEL_TIME_IN_LINE` |
/// | 12 | search filters of version 5 in the archive; `LEVEL_DATES` |
/// | 13 | tables in members' segment files: `LEVEL_TABLES` |
/// | 14 | tables of the wide form: `LEVEL_WIDE_TABLES`; `LEVEL_TIME_IN_FIELD_TEXT` |
/// | 15 | apply moves a plain put off the position that its key names: `LEVEL_SPACERS` |
pub const FEATURE_LEVEL: u32 = 15;
