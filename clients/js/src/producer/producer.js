/**
 * What an application sees of a producer, and what happens when its program ends.
 *
 * ```text
 * send ─► store: a spool, or memory ─► sender: when ─► delivery: one attempt ─► ledger
 *         (at most maxBytes, in batches below 1 MiB)    (one batch in flight)
 * ```
 *
 * @module
 */

import { counted, printable } from '../advice.js';
import { NoAnswer, ProducerError, refuse, ScribeError } from '../errors.js';
import { appendPath } from '../streams.js';
import { Destination } from './destination.js';
import { inMemory } from './in-memory.js';
import { framed } from './queue.js';
import { Sender } from './sender.js';

/** @import { BatchRefused } from '../errors.js' */
/** @import { Bytes } from '../records.js' */
/** @import { Ledger } from './delivery.js' */
/** @import { Reports, Store } from './queue.js' */

/**
 * @typedef {object} ProducerOptions
 * @property {string | null} spool The directory in which events wait for the ledger, on a local disk. Processes may share it, and
 *   adopt what dead ones have left. It needs Node.js 20.15. With null, events wait in memory, and are lost with the program.
 * @property {number} [maxBytes] How much may wait, with 12 bytes for each event: 1 GiB with a spool, and 64 MiB without.
 * @property {(error: ProducerError | BatchRefused) => void} [onError] Is told of a failure that lasts, and of events that are refused, lost or
 *   perhaps doubled. By default, each report is a line on standard error.
 */

const [SPOOL_BYTES_MAX, MEMORY_BYTES_MAX] = [1 << 30, 64 << 20];

/** How long a program that ends without `close` tries to empty its spool. */
const FAREWELL_MS = 2_000;

/** A listener of `beforeExit` that logs would revive the program for ever. So a program gets another farewell only if it has gone on. */
const GONE_ON_MS = 1_000;

/** Stores each event whose `send` has returned exactly once, in order. It is also a destination for pino. */
export class Producer {
  /** By this, pino tells a destination from its options. */
  writable = true;
  #stream;
  #hasSpool;
  #timeoutMs;
  #print;
  #onError;
  /** @type {Store} */
  #store;
  #sender;
  #destination;
  #unwatch;
  /** @type {string | undefined} Why it takes no more events. */
  #ended;
  /** @type {Promise<void> | undefined} */
  #closing;
  /** When the last farewell ended, and which batches it was for. */
  #farewell = { endedAt: -Infinity, mark: 0 };
  #reportDropped = () => {};
  /** @type {{ count: number, thrown: number, last?: ScribeError }} Losses and refusals, and how many of them a `flush` has thrown. */
  #failures = { count: 0, thrown: 0 };

  /**
   * Applications call `client.producer`.
   *
   * @param {Ledger} ledger
   * @param {string} stream
   * @param {ProducerOptions} options
   */
  constructor(ledger, stream, options) {
    const { host } = ledger;
    const { spool, maxBytes = spool ? SPOOL_BYTES_MAX : MEMORY_BYTES_MAX, onError, ...unknown } = options ?? {};
    refuse(unknown);
    appendPath(stream);
    if (spool !== null && !(typeof spool === 'string' && spool)) {
      throw new TypeError('spool must be the path of a directory, or null for events that wait in memory and are lost in a crash');
    }
    if (!(typeof maxBytes === 'number' && maxBytes > 0)) throw new TypeError(`maxBytes must be a number above 0, not ${maxBytes}`);
    if (onError !== undefined && typeof onError !== 'function') throw new TypeError('onError must be a function');
    this.#stream = stream;
    this.#hasSpool = spool !== null;
    this.#timeoutMs = ledger.link.timeoutMs;
    this.#print = (/** @type {string} */ text) => host.print(`scribe-ledger: producer of stream ${stream}: ${printable(text)}`);
    this.#onError = onError;
    /** @type {Reports} */
    const reports = {
      tell: (error) => this.#report(error),
      fail: (error) => {
        Object.assign(this.#failures, { count: this.#failures.count + 1, last: error });
        this.#report(error);
      },
      onAdoption: () => this.#sender.notify(),
    };
    this.#store = spool === null ? inMemory(maxBytes) : host.openSpool(spool, stream, maxBytes, reports);
    this.#sender = new Sender(ledger, stream, this.#store, reports);
    this.#destination = new Destination({
      send: (event) => this.send(event),
      flush: () => this.#flush(),
      close: () => this.close(),
      sync: () => this.#store.syncNow(),
      report: reports.tell,
      later: host.later,
      atEnd: (run) => {
        this.#reportDropped = run;
      },
    });
    this.#unwatch = host.watchEnd({ onIdle: () => this.#sayFarewell(), onExit: () => this.#exit() });
  }

  /** The bytes that the ledger has not acknowledged, as `maxBytes` counts them. */
  get pending() {
    return this.#store.queue.pending;
  }

  /**
   * Takes an event, and returns without waiting for the ledger or for a sync. If it throws, the event is not taken: `SpoolFull`
   * means that `maxBytes` is reached or the disk is full.
   *
   * @param {Bytes} event
   * @returns {void}
   */
  send(event) {
    if (this.#ended) throw new ScribeError(`the producer of stream ${this.#stream} takes no more events: ${this.#ended}`);
    this.#store.append(event);
    this.#sender.notify();
  }

  /**
   * Waits until the ledger has acknowledged all events so far, adopted ones included. After `timeoutMs`, by default the
   * client's, it throws `NoAnswer`, and the producer keeps trying. If events were refused or lost since the last flush, it throws
   * what `onError` got.
   *
   * @overload
   * @param {{ timeoutMs?: number }} [options]
   * @returns {Promise<void>}
   */
  /**
   * As {@link Destination.flush}.
   *
   * @overload
   * @param {(error?: Error) => void} done
   * @returns {void}
   */
  /** @param {{ timeoutMs?: number } | ((error?: Error) => void)} [how] */
  flush(how) {
    return typeof how === 'function' ? this.#destination.flush(how) : this.#flush(how);
  }

  /**
   * Takes no more events, and flushes for up to the client's timeout. What is left stays in the spool; without a spool it is
   * lost, and this throws.
   *
   * @returns {Promise<void>}
   */
  close() {
    this.#ended = 'it is closed';
    this.#closing ??= this.#close();
    return this.#closing;
  }

  /** For `pino(producer.destination())`. */
  destination() {
    return this.#destination;
  }

  /**
   * As {@link Destination.write}. Without these three methods, `pino(producer)` would log to standard output in silence.
   *
   * @param {string} line
   */
  write(line) {
    return this.#destination.write(line);
  }

  /** As {@link Destination.flushSync}. */
  flushSync() {
    this.#destination.flushSync();
  }

  /** As {@link Destination.end}. */
  end() {
    this.#destination.end();
  }

  /** @param {{ timeoutMs?: number }} [options] */
  async #flush(options = {}) {
    if (typeof options !== 'object') throw new TypeError('flush takes its timeout as { timeoutMs }');
    const { timeoutMs = this.#timeoutMs, ...unknown } = options;
    refuse(unknown);
    if (!(timeoutMs >= 0)) throw new TypeError(`timeoutMs must be 0 or more, not ${timeoutMs}`);
    const { thrown } = this.#failures;
    await this.#store.adopt();
    if (!(await this.#sender.drain(timeoutMs))) {
      const fate = this.#closing ? 'the producer is closed' : 'the producer keeps trying, so do not send them again';
      throw new NoAnswer(`${framed(this.pending)} are not acknowledged after ${timeoutMs} ms${this.#why}: ${fate}`, { cause: this.#sender.failure });
    }
    this.#throwFailure(thrown);
  }

  async #close() {
    const { thrown } = this.#failures;
    await this.#store.adopt(true);
    await this.#sender.finish(this.#timeoutMs);
    const why = this.#why;
    await this.#sender.stop();
    await this.#store.close();
    this.#unwatch();
    const left = this.#reportEnd(why);
    if (left && !this.#hasSpool) throw left;
    this.#throwFailure(thrown);
  }

  /** The last failure, as part of a sentence. */
  get #why() {
    return this.#sender.failure ? ` (${this.#sender.failure.message})` : '';
  }

  /** @param {number} thrown How many had been thrown when the call began. Each call that waits for a failed batch throws. */
  #throwFailure(thrown) {
    if (this.#failures.count === thrown) return;
    this.#failures.thrown = this.#failures.count;
    throw this.#failures.last;
  }

  /** The program has ended without `close`, unless one of its own listeners revives it. So the producer stays open. */
  async #sayFarewell() {
    const { queue } = this.#store;
    const hasGoneOn = performance.now() - this.#farewell.endedAt > GONE_ON_MS && queue.isDone(this.#farewell.mark);
    // Another attempt at servers that hang would only delay the end.
    if (!hasGoneOn || (this.#hasSpool && this.#sender.isResting)) return;
    await this.#store.adopt(true);
    await this.#sender.finish(this.#hasSpool ? FAREWELL_MS : this.#timeoutMs);
    this.#farewell = { endedAt: performance.now(), mark: queue.mark };
  }

  #exit() {
    // Later listeners may still log, which only a spool can keep.
    if (!this.#hasSpool) this.#ended ??= 'the program is exiting';
    this.#reportEnd(this.#why);
    this.#store.exit();
  }

  /** @param {string} why */
  #reportEnd(why) {
    this.#reportDropped();
    if (this.pending === 0) return undefined;
    const count = this.#store.queue.batches.reduce((sum, batch) => sum + (batch.count ?? 0), 0);
    const left = this.#hasSpool
      ? new ProducerError('spool-left', `${framed(this.pending)} are not acknowledged${why}, and stay in the spool: the next producer of this stream sends them`)
      : new ProducerError('events-lost', `${counted(count, 'event is', 'events are')} not acknowledged${why}, and may be lost: a producer with a spool would keep them`);
    this.#report(left);
    return left;
  }

  /** @param {ProducerError | BatchRefused} error */
  async #report(error) {
    try {
      if (this.#onError) await this.#onError(error);
      else this.#print(error.message);
    } catch (failure) {
      this.#print(`${error.message} (and onError has thrown: ${Object(failure).message})`);
    }
  }
}
