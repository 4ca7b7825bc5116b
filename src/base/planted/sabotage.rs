//! Bugs that simulations plant, to see whether they find them.

use super::Planted;

/// Bugs of a member among others; empty in a release. The log has its own
/// (`store::wal::Sabotage`).
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sabotage {
    /// A leader answers read barriers without asking the others whether it still leads.
    pub skip_read_round: Planted,
    /// A reader who comes while a round is on its way takes that round's answer.
    pub join_running_round: Planted,
    /// A leader answers reads under a lease without looking at the lease.
    pub skip_lease: Planted,
    /// A leader assumes that all members keep its own lease, as 0.1.5 did.
    pub assume_own_lease: Planted,
    /// A member that restarts with a shorter election timeout does not wait out its earlier lease.
    pub forget_granted_lease: Planted,
    /// A promotion sends the voters that the asked member knows as the whole set, as 0.1.5 did.
    pub promote_by_list: Planted,
    /// A replacement does not inherit the role of a read replica, and `--learner` does not set it, as in 0.1.5.
    pub ignore_replica_role: Planted,
    /// A follower answers reads without asking the leader.
    pub read_anywhere: Planted,
    /// Reads do not wait until the entry that they need is applied.
    pub skip_apply_wait: Planted,
    /// A vote counts before it is on disk, and is lost with the power.
    pub skip_vote_sync: Planted,
    /// Nobody finishes a change of the voters whose leader was lost half-way.
    pub leave_joint: Planted,
    /// An append times out six seconds after it was queued, however many are ahead of it.
    pub fixed_append_timeout: Planted,
    /// Writes wait in the queue however long it is.
    pub queue_for_ever: Planted,
    /// The first bytes of a body count against the pipeline's budget, but against no share of it, as in 0.1.6.
    pub first_bytes_without_share: Planted,
    /// A queue's own refusals keep it shedding, as in 0.1.6.
    pub shed_while_refusing: Planted,
    /// What is in flight has to pass in the same time whatever a sync takes, as in 0.1.6.
    pub window_ignores_sync: Planted,
    /// Uploads do not overlap on a full disk, as in 0.1.6.
    pub upload_singly_when_full: Planted,
    /// Segments leave a full disk one at a time, as in 0.1.6.
    pub evict_singly_when_full: Planted,
    /// A member is ready however far it is behind.
    pub ready_while_behind: Planted,
    /// A leader whose disk does not keep up leads on.
    pub lead_while_slow: Planted,
    /// A member that got leadership from a slow leader hands it on as soon as it is slow itself.
    pub pass_lead_on_at_once: Planted,
    /// Entries of a leader count before they are on disk.
    pub skip_append_sync: Planted,
    /// A start applies the last entry that it replays twice.
    pub replay_twice: Planted,
    /// The second of two segments that are sealed at once has its name before the first.
    pub name_out_of_order: Planted,
    /// Nobody remembers which entries members have forwarded.
    pub forget_forwarded: Planted,
    /// Entries that come from other members get a time of an hour later.
    pub stamp_wrong_time: Planted,
    /// A member goes by its own clock, whatever the others say.
    pub trust_own_clock: Planted,
    /// A start remembers no answers by idempotency key.
    pub forget_answers: Planted,
    /// A start takes idempotency outcomes that were dropped for none.
    pub ignore_dropped_answers: Planted,
    /// A start remembers writers only for the idempotency window.
    pub start_forgets_carried_writers: Planted,
    /// A closing request deletes its writer's row.
    pub closing_deletes_the_writer: Planted,
    /// A leader reads the whole manifest before it archives anything.
    pub read_whole_manifest: Planted,
    /// A new ledger takes an archive that fails for an empty one, as 0.1.6 did.
    pub found_without_answer: Planted,
    /// A member reports the log's archived position beside its own archive, as 0.1.6 did.
    pub claim_leaders_archive: Planted,
    /// A joiner whose segments end before its epoch's link takes the membership of the cluster before.
    pub inherit_membership: Planted,
    /// A new leader raises the feature level before it has applied its log.
    pub raise_before_barrier: Planted,
    /// Writes enter a ledger that is below the floor of feature levels.
    pub write_below_floor: Planted,
    /// Fetched segments are put in place as they came.
    pub skip_verification: Planted,
    /// Retention is refused on a full disk as clients are.
    pub no_reserve_for_retention: Planted,
    /// Events expire one segment too far.
    pub expire_too_far: Planted,
    /// A restored ledger removes what is due at once.
    pub remove_after_restore: Planted,
    /// A removal is recorded as done while old objects are in the archive.
    pub done_before_deletion: Planted,
    /// The archive keeps the search filter of a segment as it was sealed, with its dictionaries.
    pub keep_first_filter: Planted,
    /// A step of retention that has failed is not tried again.
    pub never_retry: Planted,
    /// A search warns of unreadable times in segments only if its answer needs those segments.
    pub forget_sealed_unreadable: Planted,
    /// A search by time skips a segment by its own times, although some of its events go by their arrival.
    pub skip_by_own_times_alone: Planted,
    /// A count takes a zone's times for those of all its events, although the query's range has cut them.
    pub trust_cut_zones: Planted,
    /// A lane of a search that ends early is taken to have read its whole piece.
    pub skip_rest_of_lane: Planted,
    /// A count from a table leaves the events' own times out of its slim events.
    pub slim_without_times: Planted,
    /// A conversion installs what it has read before it had the file's lock.
    pub convert_stale_file: Planted,
    /// No bug: segments are converted also where that is not worth it, so that a small ledger has tables.
    pub eager_tables: Planted,
    /// No bug: every search uses lanes at once, with small pieces, so that a small ledger tries them.
    pub tiny_lanes: Planted,
}
