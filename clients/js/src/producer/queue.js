/**
 * The batches that the ledger has not acknowledged: their order and their sizes. A store has their events. No I/O.
 *
 * @module
 */

import { SpoolFull } from '../errors.js';
import { VALUE_BYTES_MAX } from '../records.js';

/** @import { BatchRefused, ProducerError } from '../errors.js' */
/** @import { Bytes } from '../records.js' */

/**
 * @typedef {object} Ticket The name under which a batch is sent.
 * @property {string} writer
 * @property {number} number
 * @property {number} sentMs When the batch got it.
 * @property {number} knownMs When the ledger had last shown that it keeps the writer, or 0 if it never had.
 *
 * @typedef {object} Batch
 * @property {number} bytes Of its events, and {@link EVENT_HEAD_BYTES} for each.
 * @property {number} [count] Its events; unknown if it is adopted.
 * @property {Ticket} [ticket]
 *
 * @typedef {{ body: Uint8Array, count: number }} Content A batch as the body of a request.
 *
 * @typedef {object} Reports
 * @property {(error: ProducerError) => void} tell Tells the application.
 * @property {(error: ProducerError | BatchRefused) => void} fail Also fails the next `flush` or `close`: events are not stored, and will not be.
 * @property {() => void} onAdoption The queue has more batches.
 */

/**
 * Where events wait: a spool, or memory.
 *
 * @template {Batch} [B=any]
 * @typedef {object} Store
 * @property {Queue<B>} queue
 * @property {(event: Bytes) => void} append Takes the event, or throws.
 * @property {(batch: B) => Promise<Content | undefined>} read Ends the batch. Returns nothing if it has no events, and is now removed.
 * @property {(batch: B, ticket: Ticket) => Promise<void>} number Makes the batch durable under this name.
 * @property {(batch: B) => void} remove
 * @property {(batch: B, body: Uint8Array) => Promise<string | undefined>} keepRefused Returns the file that has the body now.
 * @property {() => Promise<void>} settle Makes all removals durable.
 * @property {(isLast?: boolean) => Promise<void>} adopt Queues what dead producers have left.
 * @property {Promise<void>} opened The first adoption.
 * @property {() => void} syncNow
 * @property {() => void} exit Does at once what can be done for a program that ends.
 * @property {() => Promise<void>} close
 */

/** What a spool has before each event. Memory counts the same, so that empty events have a limit too. */
export const EVENT_HEAD_BYTES = 12;

/**
 * Names bytes as a queue counts them.
 *
 * @param {number} bytes
 */
export const framed = (bytes) => `${bytes} bytes (with ${EVENT_HEAD_BYTES} of framing for each event)`;

/** A batch stays below this size, unless one event is larger. */
const BATCH_BYTES = 1 << 20;

/** The ledger adds a key to each event, and a node with a low limit on requests must still take the batch. */
const BATCH_EVENTS_MAX = 32 << 10;

/** How long a batch waits for more events. */
const LINGER_MS = 50;

/** @template {Batch} B */
export class Queue {
  /** The bytes of all batches. */
  pending = 0;
  /** @type {B | undefined} The last batch, while it takes events. */
  filling;
  #fillingSince = 0;
  /** @type {{ batch: B, serial: number, rank: string }[]} Adopted batches go first, in the order of their rank. */
  #adopted = [];
  /** @type {{ batch: B, serial: number }[]} */
  #own = [];
  #serial = 0;
  #maxBytes;

  /** @param {number} maxBytes */
  constructor(maxBytes) {
    this.#maxBytes = maxBytes;
  }

  /** @returns {B | undefined} */
  get first() {
    return (this.#adopted[0] ?? this.#own[0])?.batch;
  }

  get batches() {
    return [...this.#adopted, ...this.#own].map(({ batch }) => batch);
  }

  /** How long the first batch may still wait for events. */
  get dueInMs() {
    return this.first === this.filling ? Math.max(this.#fillingSince + LINGER_MS - performance.now(), 0) : 0;
  }

  /** Stands for all batches so far. */
  get mark() {
    return this.#serial;
  }

  /**
   * Whether all batches up to a mark have left.
   *
   * @param {number} mark
   */
  isDone(mark) {
    return (this.#own[0]?.serial ?? Infinity) > mark && this.#adopted.every(({ serial }) => serial > mark);
  }

  /**
   * The batch that has room for an event, if one is being filled. Throws if the queue has none.
   *
   * @param {number} bytes As in {@link Batch}.
   */
  roomFor(bytes) {
    if (bytes - EVENT_HEAD_BYTES > VALUE_BYTES_MAX) throw new TypeError(`an event must be 64 MiB at most, not ${bytes - EVENT_HEAD_BYTES} bytes`);
    if (this.pending + bytes > this.#maxBytes) {
      const why = `${framed(this.pending)} wait for the ledger, and ${bytes} more would exceed maxBytes (${this.#maxBytes})`;
      throw new SpoolFull(`the producer is full: ${why}. Wait for flush(), or raise maxBytes`);
    }
    const { filling } = this;
    return filling && filling.bytes + bytes < BATCH_BYTES && (filling.count ?? 0) < BATCH_EVENTS_MAX ? filling : undefined;
  }

  /** @param {B} batch An empty one, which is filled from now on. */
  begin(batch) {
    this.#serial += 1;
    this.#own.push({ batch, serial: this.#serial });
    [this.filling, this.#fillingSince] = [batch, performance.now()];
    return batch;
  }

  /**
   * Counts an event that the store has taken.
   *
   * @param {B} batch
   * @param {number} bytes
   */
  grow(batch, bytes) {
    batch.bytes += bytes;
    batch.count = (batch.count ?? 0) + 1;
    this.pending += bytes;
  }

  /** @param {[rank: string, batch: B][]} batches */
  adopt(batches) {
    this.#serial += 1;
    for (const [rank, batch] of batches) {
      this.#adopted.push({ batch, serial: this.#serial, rank });
      this.pending += batch.bytes;
    }
    this.#adopted.sort((one, other) => Number(one.rank > other.rank) - Number(one.rank < other.rank));
  }

  /** @param {B} batch */
  remove(batch) {
    for (const list of [this.#adopted, this.#own]) {
      const at = list.findIndex((entry) => entry.batch === batch);
      if (at >= 0) this.pending -= list.splice(at, 1)[0].batch.bytes;
    }
  }
}
