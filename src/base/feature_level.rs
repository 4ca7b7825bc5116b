//! The number by which members of different versions agree on what may be written.

/// The newest set of entry kinds and file formats that this build understands.
///
/// | level | since then |
/// |--:|---|
/// | 1 | |
/// | 2 | `KIND_SEALED`, `KIND_SIGNER` and `KIND_ARCHIVED`, and in segments' boundaries how far they are attested and archived and who signs |
/// | 3 | `KIND_FORWARDED`, and in segments' boundaries what became of those lately |
/// | 4 | members talk by TLS only |
/// | 5 | transactions in batches, notes and leases in segments |
/// | 6 | events in batches, whose keys apply completes: `LEVEL_EVENTS`; owners of leases and idempotency keys; rechecked compares |
/// | 7 | segments of version 2: `LEVEL_STREAMS` |
/// | 8 | settings of streams; the grant `evidence` |
/// | 9 | records of retention, and segments of version 3 |
/// | 10 | packed entries in the log; a follower says where its log ends |
/// | 11 | stubs of version 3, and editions without idempotency outcomes: `LEVEL_DROPPED_IDEMPOTENCY`; search filters of version 4 in the archive; the time field `__line__` |
/// | 12 | search filters of version 5 in the archive; date orders and inferred years |
/// | 13 | tables in members' segment files |
/// | 14 | tables of the wide form; the time field `FIELD.__line__` |
/// | 15 | apply moves a plain put off the position that its key names: `LEVEL_SPACERS`; numbered writes: `LEVEL_WRITERS`; tables that cut OpenTelemetry records: `LEVEL_RECORD_TABLES` |
pub const FEATURE_LEVEL: u32 = 15;

/// The level of [`FLOOR_RELEASE`], the oldest release that may be a member beside this one.
///
/// The handshake refuses a peer below it, and a leader raises an older ledger to it without waiting for absent members. So no code
/// asks whether a member understands a format up to this level. Segments of every level are still written, because a replay, a
/// repair and a restore have to give the bytes that the old release gave.
pub const FEATURE_LEVEL_FLOOR: u32 = 14;

/// The release from which a rolling upgrade works.
pub const FLOOR_RELEASE: &str = "0.1.6";

/// The floor of a member that understands levels up to `mine`. Only a test that makes old data has a member below the real floor.
#[must_use]
pub fn floor_of(mine: u32) -> u32 {
    mine.min(FEATURE_LEVEL_FLOOR)
}
