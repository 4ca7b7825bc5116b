/**
 * The pace of a producer or a consumer that retries for ever: how long it pauses, and when it speaks up.
 *
 * @module
 */

import { ServerError } from './errors.js';
import { PAUSE_MS } from './link.js';

const PAUSE_MS_MAX = 2_000;
const RETRY_AFTER_MS_MAX = 10_000;

/** A change of leader is over sooner, and is not worth a word. */
const REPORT_AFTER_MS = 10_000;
const REPORT_EVERY_MS = 60_000;

/** A run of failed attempts, each at the next server. */
export class Outage {
  #serverCount;
  #failures = 0;
  #startedAt = performance.now();
  #reportedAt = -Infinity;

  /** @param {number} serverCount */
  constructor(serverCount) {
    this.#serverCount = serverCount;
  }

  /** How long it has lasted. */
  get seconds() {
    return Math.round((performance.now() - this.#startedAt) / 1000);
  }

  /** Whether every server has failed. */
  get isTotal() {
    return this.#failures >= this.#serverCount;
  }

  /** Whether each server has failed equally often. */
  get endsRound() {
    return this.#failures % this.#serverCount === 0;
  }

  /**
   * Counts a failure, and returns the pause before the next attempt. Each server is asked before one is asked again.
   *
   * @param {Error} failure
   */
  add(failure) {
    this.#failures += 1;
    if (!this.endsRound) return 0;
    const asked = (failure instanceof ServerError && Number(failure.retryAfterMs)) || 0;
    const pause = Math.min(PAUSE_MS * 2 ** (this.#failures / this.#serverCount), PAUSE_MS_MAX);
    // Partly by chance, so that many clients do not come at once.
    return Math.max(pause * (0.5 + Math.random() / 2), Math.min(asked, RETRY_AFTER_MS_MAX));
  }

  /**
   * Whether the caller is to report the outage now.
   *
   * @param {boolean} [isUrgent] The first report does not wait.
   */
  takeReport(isUrgent = false) {
    const now = performance.now();
    if (now - this.#reportedAt < REPORT_EVERY_MS || (!isUrgent && now - this.#startedAt < REPORT_AFTER_MS)) return false;
    this.#reportedAt = now;
    return true;
  }
}
