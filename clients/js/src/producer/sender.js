/**
 * Decides when a producer sends, and lets callers wait for acknowledgements.
 *
 * Between two attempts the sender holds nothing that keeps Node.js alive. That is how it learns that a program has ended.
 *
 * @module
 */

import { ProducerError } from '../errors.js';
import { isTableFull, PAUSE_MS } from '../link.js';
import { Outage } from '../outage.js';
import { Delivery, PATIENCE_MS } from './delivery.js';
import { framed } from './queue.js';

/** @import { Ledger } from './delivery.js' */
/** @import { Reports, Store } from './queue.js' */

/** On a slow link, the patience grows to so many times its length. */
const STRETCH_MAX = 16;

/** `fetch` goes on connecting for 10 s after it is aborted, and keeps the program alive meanwhile. A slot is longer than that. */
const SLOT_MS = 15_000;

/** A timer with a longer delay fires at once. */
const TIMER_MS_MAX = 2 ** 31 - 1;

export class Sender {
  /** @type {Error | undefined} Why the last attempt has failed. */
  failure;
  #link;
  #later;
  #queue;
  #reports;
  #delivery;
  /**
   * `lingering`: the first batch waits for more events. `pausing`: an attempt has failed. `resting`: see {@link restMs}.
   *
   * @type {'idle' | 'lingering' | 'sending' | 'pausing' | 'resting' | 'stopped'}
   */
  #state = 'idle';
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #timer;
  #step = Promise.resolve();
  /** @type {Set<{ mark: number, end: (isDone: boolean) => void }>} */
  #waiters = new Set();
  /** @type {Outage | undefined} */
  #outage;
  /** Attempts in a row that ran out of patience. */
  #timeouts = 0;
  /** Whether the program has sent an event since the last attempt began. */
  #hasNews = false;

  /**
   * @param {Ledger} ledger
   * @param {string} stream
   * @param {Store} store
   * @param {Reports} reports
   */
  constructor(ledger, stream, store, reports) {
    this.#link = ledger.link;
    this.#later = ledger.host.later;
    this.#queue = store.queue;
    this.#reports = reports;
    this.#delivery = new Delivery(ledger, stream, store, reports);
  }

  /** Whether every server has failed, and the last one by hanging. */
  get isResting() {
    return this.#state === 'resting';
  }

  /** Is called after the queue has grown. */
  notify() {
    this.#hasNews = true;
    if (this.#state === 'idle' || this.#state === 'resting') this.#goOn();
  }

  /**
   * Whether all that is queued now has left the queue in time. The wait keeps the program alive.
   *
   * @param {number} timeoutMs
   * @returns {Promise<boolean>}
   */
  drain(timeoutMs) {
    const { mark } = this.#queue;
    if (this.#queue.isDone(mark) || this.#state === 'stopped') return Promise.resolve(this.#queue.isDone(mark));
    return new Promise((resolve) => {
      const end = (/** @type {boolean} */ isDone) => {
        clearTimeout(timer);
        this.#waiters.delete(waiter);
        resolve(isDone);
      };
      const waiter = { mark, end };
      const timer = setTimeout(() => end(this.#queue.isDone(mark)), Math.min(timeoutMs, TIMER_MS_MAX));
      this.#waiters.add(waiter);
      if (this.#state !== 'sending' && this.#state !== 'pausing') this.#goOn();
    });
  }

  /**
   * As {@link Sender.drain}, and then leaves nothing in flight. The sender goes on afterwards if the program does.
   *
   * @param {number} timeoutMs
   */
  async finish(timeoutMs) {
    if (this.#state === 'pausing') this.#goOn();
    const isDone = await this.drain(timeoutMs);
    if (isDone) await this.#delivery.closeWriter();
    else this.#delivery.interrupt();
  }

  /** Ends the sender for good. */
  async stop() {
    this.#state = 'stopped';
    clearTimeout(this.#timer);
    this.#delivery.interrupt();
    await this.#step;
    for (const { mark, end } of this.#waiters) end(this.#queue.isDone(mark));
  }

  #goOn() {
    if (this.#queue.first) this.#sleep('lingering', this.#waiters.size > 0 ? 0 : this.#queue.dueInMs);
    else this.#state = 'idle';
  }

  /**
   * @param {'lingering' | 'pausing' | 'resting'} state
   * @param {number} ms
   */
  #sleep(state, ms) {
    this.#state = state;
    clearTimeout(this.#timer);
    this.#timer = this.#later(() => {
      [this.#state, this.#hasNews] = ['sending', false];
      this.#step = this.#send();
    }, ms);
  }

  async #send() {
    const startedAt = performance.now();
    const failure = await this.#delivery.attempt().then(() => undefined, (/** @type {Error} */ error) => error);
    const tookMs = performance.now() - startedAt;
    if (this.#state === 'stopped') return;
    this.failure = failure;
    for (const { mark, end } of this.#waiters) if (this.#queue.isDone(mark)) end(true);
    if (failure) {
      this.#backOff(failure, tookMs);
      return;
    }
    [this.#outage, this.#timeouts] = [undefined, 0];
    this.#delivery.stretch = Math.min(Math.max((2 * tookMs) / PATIENCE_MS, 1), this.#delivery.stretch);
    this.#goOn();
  }

  /**
   * @param {Error} cause
   * @param {number} tookMs
   */
  #backOff(cause, tookMs) {
    const serverCount = this.#link.servers.length;
    const outage = (this.#outage ??= new Outage(serverCount));
    const pauseMs = outage.add(cause);
    // A timer may fire a little early.
    const hasHung = tookMs > 0.9 * PATIENCE_MS;
    this.#timeouts = tookMs > 0.9 * this.#delivery.patienceMs ? this.#timeouts + 1 : 0;
    if (this.#timeouts === serverCount) [this.#timeouts, this.#delivery.stretch] = [0, Math.min(2 * this.#delivery.stretch, STRETCH_MAX)];
    this.#link.turn();
    const mayHaveEnded = !this.#hasNews && this.#waiters.size === 0;
    if (hasHung && outage.isTotal && mayHaveEnded) this.#sleep('resting', restMs(this.#delivery.patienceMs));
    // Closing an aborted connection takes a moment, in which the program cannot end.
    else this.#sleep('pausing', Math.max(pauseMs, PAUSE_MS));
    if (!outage.takeReport(isTableFull(cause))) return;
    const what = `nothing was stored for ${outage.seconds} s, and ${framed(this.#queue.pending)} wait: ${cause.message}. The producer keeps trying`;
    this.#reports.tell(new ProducerError('stalled', what, { cause }));
  }
}

/**
 * The pause of a program that may have ended while its servers hang. Overlapping attempts would keep it alive for ever, so all
 * its producers begin theirs at the start of a slot, and are all quiet at its end.
 *
 * @param {number} patienceMs
 */
function restMs(patienceMs) {
  const slotMs = SLOT_MS * 2 ** Math.max(Math.ceil(Math.log2((patienceMs + PATIENCE_MS / 2) / SLOT_MS)), 0);
  return slotMs - (performance.now() % slotMs);
}
