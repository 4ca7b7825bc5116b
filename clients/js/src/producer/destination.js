/**
 * A producer as a destination of pino, which writes one line in each call. It imports nothing of pino.
 *
 * @module
 */

import { ProducerError } from '../errors.js';

/** @import { Host } from './host.js' */

/**
 * @typedef {object} Sink What a destination needs of its producer.
 * @property {(event: string) => void} send
 * @property {() => Promise<void>} flush
 * @property {() => Promise<void>} close
 * @property {() => void} sync
 * @property {(error: ProducerError) => void} report
 * @property {Host['later']} later
 * @property {(run: () => void) => void} atEnd Has a function called when the producer or the program ends.
 */

/** Also bounds the circle of an `onError` that logs to the same destination. */
const REPORT_EVERY_MS = 10_000;

/** Each line becomes one event, without its newline. No call throws into the application. */
export class Destination {
  /** How many lines the producer did not take, as when it was full. `onError` is told, too. */
  dropped = 0;
  /** By this, pino tells a destination from its options. */
  writable = true;
  #sink;
  #reported = 0;
  /** @type {unknown} Why the last line was dropped. */
  #cause;
  #isQuiet = false;

  /**
   * Applications call `producer.destination`.
   *
   * @param {Sink} sink
   */
  constructor(sink) {
    this.#sink = sink;
    sink.atEnd(() => this.#report());
  }

  /** @param {string} line */
  write(line) {
    try {
      const { length } = line;
      const event = line[length - 1] === '\n' ? line.slice(0, line[length - 2] === '\r' ? -2 : -1) : line;
      // The test is several times faster than a replacement that finds nothing.
      this.#sink.send(event.isWellFormed() ? event : event.replace(/\p{Surrogate}/gu, escapeInJson));
    } catch (error) {
      this.dropped += 1;
      this.#cause = error;
      if (!this.#isQuiet) this.#reportAndWait();
    }
    return true;
  }

  /**
   * For `logger.flush`: calls back once the ledger has acknowledged all lines so far, or with the error of the producer's `flush`.
   *
   * @param {(error?: Error) => void} [done]
   */
  flush(done = () => {}) {
    this.#sink.flush().then(() => done(), done);
  }

  /** For `logger.fatal`: syncs the spool, so that its lines survive a power cut. It does not wait for the ledger. */
  flushSync() {
    this.#sink.sync();
  }

  /** For the `end` of `pino.multistream`: closes the producer. */
  end() {
    // The producer has reported whatever makes its close fail.
    this.#sink.close().catch(() => undefined);
  }

  #reportAndWait() {
    this.#isQuiet = this.dropped > this.#reported;
    if (!this.#isQuiet) return;
    this.#sink.later(() => this.#reportAndWait(), REPORT_EVERY_MS);
    this.#report();
  }

  #report() {
    const count = this.dropped - this.#reported;
    if (count === 0) return;
    this.#reported = this.dropped;
    const what = `log lines were dropped (${count} now, ${this.dropped} in all): ${Object(this.#cause).message}`;
    this.#sink.report(new ProducerError('events-lost', what, { cause: this.#cause }));
  }
}

/**
 * UTF-8 has no lone surrogate, but JSON has an escape for it.
 *
 * @param {string} surrogate
 */
const escapeInJson = (surrogate) => JSON.stringify(surrogate).slice(1, -1);
