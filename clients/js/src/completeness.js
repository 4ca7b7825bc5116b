/**
 * Proves that a read of a stream omits no event, and a watch of all keys no record.
 *
 * Leaf `n` is an event of a stream exactly if it is a put of the key `{stream}/{n}`, so the leaves of a range tell which events
 * the range has. Time never decreases along positions, so one leaf on each side bounds a time range.
 *
 * @module
 */

import { Expired } from './errors.js';
import { isSame, sha256 } from './proof/hash.js';
import { isLeafOf } from './records.js';
import { eventKey } from './streams.js';

/** @import { Leaf } from './proof/leaf.js' */
/** @import { Record } from './records.js' */
/** @import { Selection } from './streams.js' */
/** @import { Verifier } from './verifying.js' */

/** Records of API keys and audit events, which watches skip. No client can write such a key. */
const HIDDEN_PREFIXES = ['\0scribe\0access/', '\0scribe\0audit/'];

/**
 * Checks that only the ledger's own hidden records lie between these ascending positions.
 *
 * @param {Verifier} verifier
 * @param {number[]} positions
 */
export async function checkGaps(verifier, positions) {
  for (let at = 1; at < positions.length; at += 1) {
    for (let seq = positions[at - 1] + 1; seq < positions[at]; seq += 1) {
      const record = await verifier.fetchRecord(seq);
      const isHidden = record.seq === seq && HIDDEN_PREFIXES.some((prefix) => record.keyText.startsWith(prefix));
      if (!isHidden) await verifier.reject(`the watched records do not match the ledger: record ${seq} is omitted`, { positions });
      await verifier.checkRecords([record], true);
    }
  }
}

/**
 * Checks that none of the first `size` records is wanted and outside the positions `[start, end)`.
 *
 * @param {Verifier} verifier
 * @param {Selection} wanted
 * @param {number} start
 * @param {number} end
 * @param {number} size
 */
export async function checkBounds(verifier, wanted, start, end, size) {
  if (start > wanted.start) {
    await verifier.checkRange(start - 1, start, async ({ seq, timestampMs }) =>
      timestampMs < wanted.sinceMs ? undefined : `the range starts too late: record ${seq} is omitted`);
  }
  if (end < Math.min(size, wanted.end)) {
    await verifier.checkRange(end, end + 1, async ({ seq, timestampMs }) =>
      timestampMs >= wanted.untilMs ? undefined : `the range ends too early: record ${seq} is omitted`);
  }
}

/**
 * Checks that these are all of the stream's events at positions `[start, end)`, unchanged and in order.
 *
 * @param {Verifier} verifier
 * @param {Selection} wanted
 * @param {number} start
 * @param {number} end
 * @param {Record[]} events
 * @param {number} [expiredBefore] The server has said that it leaves out events before this position.
 */
export async function checkEvents(verifier, wanted, start, end, events, expiredBefore = 0) {
  const positions = [start - 1, ...events.map(({ seq }) => seq), end];
  const isOrdered = positions.every((seq, at) => Number.isSafeInteger(seq) && (at === 0 || positions[at - 1] < seq));
  if (!isOrdered || !events.every((event) => wanted.includes(event))) {
    await verifier.reject('the events are out of order, or outside the requested range', { positions });
  }
  const given = new Map(events.map((event) => [event.seq, event]));
  const fault = async (/** @type {Leaf} */ leaf) => {
    const event = given.get(leaf.seq);
    if (event) {
      const isUnchanged = await isLeafOf(leaf, event);
      return isUnchanged ? undefined : `event ${leaf.seq} differs from the ledger's record`;
    }
    const isEvent = leaf.valueCommit && isSame(leaf.keyCommit, sha256(eventKey(wanted.stream, leaf.seq)));
    // This client may still have the tile of an event that has expired since.
    if (isEvent && leaf.seq < expiredBefore) throw wanted.expired(expiredBefore);
    return isEvent ? `event ${leaf.seq} of stream ${wanted.stream} is omitted` : undefined;
  };
  await verifier.checkRange(start, end, fault, events).catch((error) => {
    if (!(error instanceof Expired)) throw error;
    throw new Expired(error.status, error.type, `${error.detail}: start after the expired events, or read a kept stream with digests: true`);
  });
  await verifier.checkErasures(events);
}
