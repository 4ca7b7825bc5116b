//! The names of everything in a data directory. `docs/internals/data-directory.md` says what a crash may leave of each.

/// Locked while a process uses the directory.
pub const LOCK_FILE: &str = "LOCK";
/// Node id, cluster id and incarnation.
pub const IDENTITY_FILE: &str = "identity.json";
/// The incarnation of a directory that has no identity yet.
pub const INCARNATION_FILE: &str = "incarnation";
/// Where members reached the node when it last ran.
pub const LAST_ADDRESS_FILE: &str = "raft-address";
/// The length of the lease that this member grants a leader, which the next start waits out.
pub const LEASE_FILE: &str = "leader-lease";
/// Exists while this member is a read replica, so that `--rejoin` keeps that role.
pub const READ_REPLICA_FILE: &str = "read-replica";
/// When a backup was last taken from the node.
pub const LAST_BACKUP_FILE: &str = "last-backup";
/// The key that signs this member's checkpoints.
pub const SIGNING_KEY_FILE: &str = "signing.key";
/// How far the tree had come, so that a start notices missing files.
pub const HIGH_WATER_FILE: &str = "proven";
/// A checkpoint of all sealed records, for verifiers; also in a backup of the directory.
pub const REMOVALS_CHECKPOINT_FILE: &str = "removals.checkpoint";
/// The write-ahead log.
pub const WAL_DIR: &str = "wal";
/// Sealed segments and their stubs.
pub const SEGMENTS_DIR: &str = "segments";
/// Among the segments: a row for each, so that a start need not open them.
pub const CATALOG_FILE: &str = "catalog";
/// The index of sealed keys.
pub const INDEX_DIR: &str = "index";
/// The filters that searches skip by.
pub const SEARCH_DIR: &str = "search";
/// The key map, where `ledger.key_proofs` is or was on.
pub const KEY_MAP_DIR: &str = "keymap";
/// The archive, unless the configuration names another place.
pub const ARCHIVE_DIR: &str = "archive";
/// Which store the node last archived into.
pub const LAST_STORE_FILE: &str = "archive.known";
/// How far that store was last seen to hold the ledger.
pub const EXTENT_FILE: &str = "archive.extent";
/// Every place to which the node has archived.
pub const PLACES_FILE: &str = "archive.places";
/// The segments whose objects in the archive are damaged.
pub const DAMAGED_OBJECTS_FILE: &str = "archive.damaged";
/// The segment at which an unfinished audit of the archive goes on.
pub const AUDIT_PLACE_FILE: &str = "archive.audit";
/// How far the scrub of the segments has come, and what it has found.
pub const SCRUB_LOCAL_FILE: &str = "scrub.local";
/// The same for the archive.
pub const SCRUB_ARCHIVE_FILE: &str = "scrub.archive";
/// With tiered storage: holds back the room for one stub.
pub const TIERING_RESERVE_FILE: &str = "tiering.reserve";
/// Copies of blocks that are only in the archive.
pub const COLD_CACHE_FILE: &str = "cold.cache";
/// Copies of the API keys' records that are only in the archive.
pub const COLD_ACCESS_FILE: &str = "cold.access";
/// A packed segment on its way to the archive.
pub const STAGING_FILE: &str = "archiving.pack";
/// Exists while fetched segments replace the log.
pub const CATCHING_UP_FILE: &str = "catching-up";
/// Exists while an archive or a backup is restored into the directory.
pub const RESTORING_FILE: &str = "restoring";
/// Exists while one member's data becomes a cluster of its own.
pub const RECOVERING_FILE: &str = "recovering";
/// Exists while a node empties its directory to join a cluster.
pub const ABANDONING_FILE: &str = "abandoning";

/// The API key of the first admin, on the leader that made it. The node never reads it.
pub const ADMIN_KEY_FILE: &str = "admin.key";
