/**
 * Reads a stream in batches, each from the cursor of the one before. The server keeps nothing of a consumer.
 *
 * @module
 */

import { kindOf } from './advice.js';
import { advising, GO_ON, NoAnswer, refuse, ScribeError, ServerError } from './errors.js';
import { readWarnings } from './logql.js';
import { Outage } from './outage.js';
import { quote } from './proof/hash.js';
import { isCursor, isUnsigned, readJson, readRecord, withQuery, withSender } from './records.js';
import { checkName, streamOf } from './streams.js';
import { sleep } from './transport.js';

/** @import { Link } from './link.js' */
/** @import { Record } from './records.js' */
/** @import { Answer, Request } from './transport.js' */
/** @import { Verifier } from './verifying.js' */

/**
 * @typedef {object} ConsumerOptions
 * @property {string | null} [cursor] That of the last batch which the application has handled. Without it, the consumer begins at
 *   the oldest kept event.
 * @property {string} [query] Keeps the events that match a LogQL pipeline, such as `| json | action="refund"`.
 * @property {number} [limit] The most events of a batch; 10,000 unless set. A batch also ends at about 8 MiB.
 * @property {AbortSignal} [signal] Ends the consumer.
 *
 * @typedef {object} EventBatch
 * @property {Record[]} events In the order of arrival. While nothing arrives, an empty batch comes every few seconds.
 * @property {string} cursor Save it in one transaction with what the events have caused.
 * @property {number} lag How many positions the ledger has behind this batch, also of other streams.
 */

/** How long a server waits for events before it answers with none. */
const WAIT_MS = 2_000;

/** A hung server is left so long after that wait. Each round in which all servers fail doubles that, up to the maximum or the client's timeout. */
const PATIENCE_MS = 3_000;
const PATIENCE_MS_MAX = 16 * PATIENCE_MS;

/** How long the checks wait for the checkpoint of the server that gave a batch, before they ask others, which may hang. */
const STAY_MS = 1_000;

/** The most that a server allows. A consumer that lags catches up more slowly with smaller batches. */
const LIMIT = 10_000;

/** The batches of a stream, for `for await`. After a `break` or an error, another loop begins with the next batch. */
export class Consumer {
  #link;
  #verifier;
  #onWarning;
  #stream;
  #asked;
  #signal;
  #cursor;
  /** Where the last batch has ended. */
  #position = 0;
  #patienceMs = PATIENCE_MS;
  /** When the last batch came. */
  #answeredAt = 0;
  /** @type {Set<string>} */
  #warned = new Set();
  /** @type {Promise<unknown>} */
  #turn = Promise.resolve();

  /**
   * Applications call `client.consumer`.
   *
   * @param {object} client
   * @param {Link} client.link The consumer's own.
   * @param {(link: Link, call: (request: Request) => Promise<Answer>, pause: (ms: number) => Promise<void>) => Verifier} [client.newVerifier]
   * @param {(warning: string) => void} client.onWarning
   * @param {string} stream
   * @param {ConsumerOptions} options
   */
  constructor({ link, newVerifier, onWarning }, stream, { cursor = null, query, limit = LIMIT, signal, ...unknown }) {
    refuse(unknown);
    if (cursor !== null && !isCursor(cursor)) throw new TypeError(`cursor must be that of a batch, or null to begin at the oldest event, not ${quote(cursor)}`);
    if (typeof (query ?? '') !== 'string') throw new TypeError('the query must be a LogQL pipeline such as | json | user="ann"');
    if (!(isUnsigned(limit) && limit > 0)) throw new TypeError(`limit must be at least 1, not ${limit}`);
    this.#link = link;
    // The client's own verifier would ask the client's server, which may hang.
    this.#verifier = newVerifier?.(link, (request) => link.callWithin(request, this.#patienceMs), (ms) => this.#pause(ms));
    this.#onWarning = onWarning;
    this.#stream = checkName(stream);
    this.#asked = { stream, query: query || undefined, limit, wait_ms: WAIT_MS };
    this.#signal = signal;
    this.#cursor = cursor;
  }

  /** @returns {Consumer} */
  [Symbol.asyncIterator]() {
    return this;
  }

  /**
   * The next batch. Throws `HistoryLost` rather than skip an event.
   *
   * @returns {Promise<IteratorResult<EventBatch, undefined>>}
   */
  next() {
    // Two calls at a time would get the same batch.
    const turn = this.#turn.then(() => this.#next());
    this.#turn = turn.catch(() => undefined);
    return turn;
  }

  /** @returns {Promise<IteratorResult<EventBatch, undefined>>} */
  async #next() {
    let outage;
    let hasTimedOut = false;
    while (!this.#signal?.aborted) {
      const startedAt = performance.now();
      try {
        return { done: false, value: await this.#readBatch().catch(advising(GO_ON.fromCursor, Boolean(this.#verifier))) };
      } catch (error) {
        if (!isPassing(error)) throw error;
        if (this.#signal?.aborted) break;
        outage ??= new Outage(this.#link.servers.length);
        if (error instanceof ServerError && error.status === 404) {
          this.#warnOnce(`a server has no consumers, which need a newer version than 0.1.6: the consumer of stream ${this.#stream} tries the others, and waits for an upgrade`);
        } else if (outage.takeReport()) {
          this.#onWarning(`the consumer of stream ${this.#stream} has failed for ${outage.seconds} s, and keeps trying: ${error.message}`);
        }
        this.#link.turn();
        const pauseMs = outage.add(error);
        hasTimedOut ||= performance.now() - startedAt >= this.#patienceMs;
        if (hasTimedOut && outage.endsRound) {
          hasTimedOut = false;
          this.#setPatience(2 * this.#patienceMs);
        }
        await sleep(pauseMs, this.#signal);
      }
    }
    return { done: true, value: undefined };
  }

  /** @returns {Promise<EventBatch>} */
  async #readBatch() {
    const path = withQuery('/api/v1/consume', { ...this.#asked, cursor: this.#cursor });
    const startedAt = performance.now();
    const { body } = await this.#link.once({ method: 'GET', path }, WAIT_MS + this.#patienceMs, this.#signal);
    this.#answeredAt = performance.now();
    const document = readJson(body);
    const { records, from, next, cursor, lag } = document;
    if (!Array.isArray(records) || ![from, next, lag].every(isUnsigned) || !isCursor(cursor)) throw new ScribeError('the response is not a batch of events');
    const events = records.map((item) => readRecord(item, { valueIsText: true }));
    await this.#verifier?.checkRecords(events, this.#areAskedFor(events, from, next));
    // The caller's function may throw, so the cursor moves only afterwards.
    if (document.stream_exists === false) this.#warnOnce(`stream ${this.#stream} does not exist: the consumer waits for its first event`);
    for (const warning of readWarnings(document)) this.#warnOnce(warning);
    [this.#cursor, this.#position] = [cursor, next];
    // On a slow link, the next batch takes as long.
    this.#setPatience(2 * (this.#answeredAt - startedAt - WAIT_MS));
    return { events: this.#verifier ? events : events.map(withSender), cursor, lag };
  }

  /** @param {number} ms */
  #setPatience(ms) {
    this.#patienceMs = Math.min(Math.max(ms, PATIENCE_MS), Math.max(PATIENCE_MS_MAX, this.#link.timeoutMs));
  }

  /** @param {number} ms */
  #pause(ms) {
    if (performance.now() >= this.#answeredAt + STAY_MS) this.#link.turn();
    return sleep(ms);
  }

  /**
   * Whether these are events of the stream, in order, and behind the last batch. Whether they match the query is not checked.
   *
   * @param {Record[]} events
   * @param {number} from
   * @param {number} next
   */
  #areAskedFor(events, from, next) {
    /** @type {(event: Record, at: number) => boolean} */
    const isInPlace = (event, at) => event.value !== null && streamOf(event) === this.#stream && event.seq > (events[at - 1]?.seq ?? from - 1) && event.seq < next;
    return this.#position <= from && from <= next && events.every(isInPlace);
  }

  /** @param {string} warning */
  #warnOnce(warning) {
    if (this.#warned.has(kindOf(warning))) return;
    this.#warned.add(kindOf(warning));
    this.#onWarning(warning);
  }
}

/**
 * @param {unknown} error
 * @returns {error is NoAnswer | ServerError}
 */
const isPassing = (error) => error instanceof NoAnswer || (error instanceof ServerError && (error.isPassing || error.status === 404 || error.status >= 500));
