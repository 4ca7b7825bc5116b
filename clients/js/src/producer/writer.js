/**
 * A producer's writer, and what the header `Scribe-Writer` of an answer says about its batches. No I/O.
 *
 * @module
 */

import { drawWriter } from '../writes.js';

/** @import { Ticket } from './queue.js' */

/** How long the ledger remembers an ordinary idempotency key by default, and a producer's writer. */
const WINDOW_MS = 5 * 60_000;
const KEPT_MS = 7 * 24 * 3_600_000;

export class Writer {
  /** @type {boolean | undefined} Whether the last answer came from a ledger that keeps writers; undefined before the first. */
  hasRow;
  #answeredMs = 0;

  /** @param {Ticket} [found] Of a batch that another producer has left. Without it, the writer is new. */
  constructor(found) {
    this.id = found?.writer ?? drawWriter();
    /** The last number that it has given out. */
    this.number = found?.number ?? 0;
    if (found && found.number > 1) [this.hasRow, this.#answeredMs] = [true, found.sentMs];
  }

  /**
   * @param {number} nowMs
   * @returns {Ticket}
   */
  nextTicket(nowMs) {
    this.number += 1;
    return { writer: this.id, number: this.number, sentMs: nowMs };
  }

  /**
   * Takes note of the answer to its newest request.
   *
   * @param {string | null} status The header.
   * @param {{ ticket: Ticket, mayBeStored: boolean }} request `mayBeStored`: an earlier attempt may have arrived.
   * @param {number} nowMs
   * @returns {{ lost: number | 'some', mayBeDoubled: boolean }} `lost` counts acknowledged batches that the ledger lacks.
   */
  judge(status, { ticket, mayBeStored }, nowMs) {
    const isForgotten = status === 'unknown' && this.hasRow === true && nowMs - this.#answeredMs < KEPT_MS;
    const rememberedMs = status === null || this.hasRow === false ? WINDOW_MS : KEPT_MS;
    const isTooOld = (status === null || status === 'unknown') && nowMs - ticket.sentMs > rememberedMs;
    // A replayed answer does not prolong the row, so the first attempt counts.
    [this.hasRow, this.#answeredMs] = [status !== null, mayBeStored ? ticket.sentMs : nowMs];
    const unseen = Number(/^unseen=(\d+)$/.exec(status ?? '')?.[1] ?? 0);
    return { lost: isForgotten ? 'some' : unseen, mayBeDoubled: mayBeStored && (isForgotten || isTooOld) };
  }
}
