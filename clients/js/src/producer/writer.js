/**
 * A producer's writer, and what the header `Scribe-Writer` of an answer says about its batches. No I/O.
 *
 * @module
 */

import { drawWriter } from '../writes.js';

/** @import { Ticket } from './queue.js' */

/** How long the ledger remembers an ordinary idempotency key by default, and a producer's writer, less an hour for clocks that differ. */
const WINDOW_MS = 5 * 60_000;
const KEPT_MS = (7 * 24 - 1) * 3_600_000;

export class Writer {
  /** As in {@link Ticket}. */
  #knownMs;

  /** @param {Ticket} [found] Of a batch that another producer has left. Without it, the writer is new. */
  constructor(found) {
    this.id = found?.writer ?? drawWriter();
    /** The last number that it has given out. */
    this.number = found?.number ?? 0;
    this.#knownMs = found?.knownMs ?? 0;
  }

  /**
   * @param {number} nowMs
   * @returns {Ticket}
   */
  nextTicket(nowMs) {
    this.number += 1;
    return { writer: this.id, number: this.number, sentMs: nowMs, knownMs: this.#knownMs };
  }

  /**
   * Takes note of the answer to its newest request.
   *
   * @param {string | null} status The header.
   * @param {{ ticket: Ticket, mayBeStored: boolean, followsRefusal?: boolean }} request `mayBeStored`: an earlier attempt may have arrived.
   *   `followsRefusal`: the ledger has refused the number before this one, so that gap is no loss.
   * @param {number} nowMs
   * @returns {{ lost: number, mayBeDoubled: boolean }} The ledger lacks up to `lost` acknowledged batches.
   */
  judge(status, { ticket, mayBeStored, followsRefusal = false }, nowMs) {
    const isForgotten = status === 'unknown' && ticket.knownMs > 0 && nowMs - ticket.knownMs < KEPT_MS;
    // An earlier attempt may have come before the ledger began to number writes.
    const rememberedMs = status === null || (ticket.knownMs === 0 && ticket.number > 1) ? WINDOW_MS : KEPT_MS;
    const isTooOld = (status === null || status === 'unknown') && nowMs - ticket.sentMs > rememberedMs;
    // A replayed answer does not prolong the row, so the first attempt counts.
    if (status !== null) this.#knownMs = mayBeStored ? ticket.sentMs : nowMs;
    const unseen = Number(/^unseen=(\d+)$/.exec(status ?? '')?.[1] ?? 0);
    return { lost: Math.max((isForgotten ? ticket.number - 1 : unseen) - Number(followsRefusal), 0), mayBeDoubled: mayBeStored && (isForgotten || isTooOld) };
  }
}
