/**
 * What is wrong, and what to do about it: a plain function of what the node says.
 *
 * @module
 */

import { CONTACT_RECENT_MS, faultTolerance } from './quorum.js';
import { bytes, count, counted, duration } from './units.js';

/** @import { Member, Status } from './status.js' */

/**
 * @typedef {object} Warning
 * @property {boolean} isGrave Clients are refused, or the ledger is in danger; else it works, with less to spare than it should
 *   have.
 * @property {string} what
 * @property {string} [why] In the node's own words.
 * @property {string} [todo] Nothing where the node's own words say it.
 */

/** Writes stop at 512 MiB, unless it is set otherwise. */
const DISK_FREE_LOW = 2 * 2 ** 30;
const LAG_HIGH = 10_000;
const LAG_LONG_MS = 5_000;
/** Requests wait for a write's way to the disks of a quorum. */
const WAIT_LONG_MS = 5_000;
/** Where it is not set otherwise, a segment is archived within an hour. */
const ARCHIVE_LAG_LONG_MS = 2 * 3_600_000;
/** One piece of work with the archive, such as an upload. */
const ARCHIVE_BUSY_LONG_MS = 600_000;

/** What to do where no writes are taken, by the reason. @type {{ [reason: string]: string }} */
const NO_WRITES = {
  starting: 'Wait for startup to finish. If it is slow, the reason appears above.',
  stopping: 'Wait until it has stopped, or ask another node.',
  'no-quorum': 'Start the members that do not answer, or check that the others reach their Raft ports. Stale reads still work.',
  'disk-full': 'Free disk space on the leader. Reads continue, and writes resume automatically.',
  'log-failed': 'Replace the disk. The node exits by itself; its log says which file has failed.',
  stalled: 'Check the disk of the stalled node (dmesg, iostat). A stalled leader transfers leadership to a healthy member. The node recovers when its disk responds.',
  'other-ledger': 'Restore the archive with scribe restore, add this node to its cluster, or configure another archive.',
  removed: 'This node was removed from the cluster. Stop it, and do not reuse its ID.',
  leader: 'Open the leader’s dashboard to see the reason.',
};

/** What to do where nothing can be archived, by the state. @type {{ [state: string]: string }} */
const NO_ARCHIVE = {
  away: 'Check that the store is running and reachable. Nothing is lost: segments wait on the nodes’ disks.',
  refused: 'Check the store’s endpoint, credentials and permissions (storage.s3). Segments wait on the nodes’ disks.',
  full: 'Free space in the store, or on this node’s disk.',
  broken: 'Run “scribe verify” on the archive, and remove nothing from it.',
};

/** What to do about a witness that does not cosign, by its state. @type {{ [state: string]: string }} */
const NO_COSIGNATURE = {
  away: 'Check that the witness is running and reachable. Writes continue, but verifiers that require this witness must wait.',
  refused: 'Ask the witness’s operator to add this ledger with --log.',
  wrong: 'Compare its key and its URL with those in ledger.witnesses.',
  ahead: 'If this persists, the ledger has lost records: run “scribe verify”.',
  disputed: 'The witness has seen a conflicting history of this ledger. Keep the witness’s directory as evidence, and find out who has the ledger’s signing keys.',
};

/**
 * The gravest first.
 *
 * @param {Status} status
 * @returns {Warning[]}
 */
export function warnings({ writes, archive, integrity, clock, index, security, stages, members, witnesses = [], node_id: me }) {
  /** @type {Warning[]} */
  const found = [];
  const slight = (/** @type {string} */ what, /** @type {string} */ todo = '', /** @type {string | null} */ why = '') =>
    found.push({ isGrave: false, what, why: why || undefined, todo: todo || undefined });

  if (!writes.accepted) {
    const { [writes.reason ?? '']: todo = 'Look at the node’s log.' } = NO_WRITES;
    found.push({ isGrave: true, what: 'This node is rejecting writes', why: writes.detail ?? undefined, todo });
  }
  const tolerance = faultTolerance(members);
  for (const member of members) {
    if (member.node_id !== me && member.healthy === false && !member.catching_up) {
      const answers = (member.last_contact_ms ?? Infinity) < CONTACT_RECENT_MS;
      const todo = answers
        ? 'The node runs, but cannot serve: it may lack a quorum, or its disk may be stalled. See its dashboard or /readyz for the reason.'
        : 'Start the node, or check that its Raft port is reachable; the last line of its log says why it exited. If its data is lost, start it with --rejoin and a new id.';
      found.push({ isGrave: tolerance.state === 'bad', what: `Node ${member.node_id} is down or unhealthy`, why: tolerance.text, todo });
    }
    if (member.node_id !== me) ofMember(member, slight);
    const free = member.disk_free_bytes ?? Infinity;
    if (free < DISK_FREE_LOW && writes.reason !== 'disk-full') {
      const todo = 'Free space, or move sealed segments to the archive (storage.tiering). Writes stop at wal.disk_free_bytes_min, 512 MiB by default.';
      slight(`The disk of node ${member.node_id} has ${bytes(free)} left`, todo);
    }
  }
  if (writes.accepted && (stages.ingest?.oldest_ms ?? 0) > WAIT_LONG_MS) {
    const todo = 'The pipeline stage with the oldest item is the bottleneck. If that is the replicate stage, check the disks and the network between members.';
    slight(`A request has waited for ${duration(stages.ingest.oldest_ms)}`, todo);
  }
  if (integrity?.state === 'damaged' && archive.damaged_segments.length === 0) {
    const todo = 'Start the other members or make the archive reachable, or copy the file from a backup.';
    found.push({ isGrave: true, what: 'A segment on this member is damaged', why: 'no good copy was found so far', todo });
  }
  if (archive.damaged_segments.length > 0) {
    const what = `The archive has ${counted(archive.damaged_segments.length, 'damaged or missing object')}`;
    const todo = 'A member that has the segment’s file uploads it again. If no member has it, restore the object from a copy of the archive or a backup. Never delete the object.';
    found.push({ isGrave: true, what, why: archive.error ?? `segment ${archive.damaged_segments.slice(0, 10).join(', ')}`, todo });
  }
  ofArchive(archive, slight);
  if (archive.differing_members?.length) slight('The members do not share one archive', '', archive.warning);
  for (const { name, state, error } of witnesses) {
    const { [state]: todo } = NO_COSIGNATURE;
    if (todo) found.push({ isGrave: state === 'disputed', what: `Witness ${name} is not cosigning`, why: error ?? undefined, todo });
  }
  if (clock.warning) slight('Clock skew', '', clock.warning);
  if (index.error) slight('Keys are looked up without the index, which is slow', 'Free space on the disk and restart the node: it rebuilds the index.', index.error);
  if (security.warning) slight('Authentication is disabled', '', security.warning);
  return found.sort((one, other) => Number(other.isGrave) - Number(one.isGrave));
}

/**
 * @param {Status['archive']} archive
 * @param {(what: string, todo: string, why?: string | null) => void} slight
 */
function ofArchive({ state, error, damaged_segments: damaged, busy_ms: busy, unarchived_ms: oldest, eviction_error: evictionError }, slight) {
  const { [state]: repair } = NO_ARCHIVE;
  if (repair) {
    // Damaged objects have a warning of their own.
    if (state !== 'broken' || damaged.length === 0) slight('Archiving is failing', repair, error);
  } else if (busy > ARCHIVE_BUSY_LONG_MS) {
    slight(`The archive has not answered for ${duration(busy)}`, 'Check the mount of its directory, or the store and the network to it.');
  } else if (oldest !== null && oldest > ARCHIVE_LAG_LONG_MS) {
    slight(`The archive is ${duration(oldest)} behind`, 'Check whether the store is slow, and see the leader’s dashboard for details.');
  }
  if (evictionError) slight('Cannot evict local files to the archive', 'Disk usage will grow until this is fixed. All members need tiering and the same, reachable archive.', evictionError);
}

/**
 * @param {Member} member
 * @param {(what: string, todo: string) => void} slight
 */
function ofMember({ node_id: id, healthy, lag, lag_ms: lagMs, catching_up: catchingUp, last_contact_ms: contactMs }, slight) {
  if (catchingUp) {
    slight(`Node ${id} is catching up`, 'Keep the other members running. Until this one has caught up, the cluster tolerates one failure fewer.');
  } else if ((lagMs ?? 0) > LAG_LONG_MS && (contactMs ?? Infinity) < CONTACT_RECENT_MS) {
    slight(`Node ${id} is ${duration(lagMs ?? 0)} behind`, 'Check the node for a slow disk or network. Keep the other members running.');
  } else if (healthy !== false && (lag ?? 0) > LAG_HIGH) {
    slight(`Node ${id} is ${count(lag ?? 0)} log entries behind`, 'Check the node for a slow disk or network. Keep the other members running.');
  }
}
