/**
 * Finds events by a LogQL query, one page at a time. Each request names the positions that are left, and by time a cursor,
 * so any member can answer the next one.
 *
 * @module
 */

import { findTimedStream, kindOf } from './advice.js';
import { GO_ON, ScribeError } from './errors.js';
import { checkReading, readWarnings } from './logql.js';
import { isUnsigned, readJson, readRecord, withQuery, withSender } from './records.js';
import { formatTime, toMs } from './times.js';

/** @import { By, Reading } from './logql.js' */
/** @import { Record } from './records.js' */
/** @import { Get } from './stream-reads.js' */
/** @import { Time } from './times.js' */
/** @import { Verifier } from './verifying.js' */

/**
 * @typedef {SearchRange & Reading} SearchOptions
 *
 * @typedef {object} SearchRange
 * @property {Time} [since] Inclusive.
 * @property {Time} [until] Exclusive.
 * @property {number} [start] Position, inclusive.
 * @property {number} [end] Position, exclusive.
 * @property {'asc' | 'desc'} [order] Oldest first, unless it is `desc`.
 * @property {number} [limit] At most so many events; all unless it is given.
 * @property {number} [page] How many events are asked for at a time; 1,000 unless set.
 */

/**
 * @typedef {object} Requests
 * @property {(path: string) => Promise<Uint8Array>} get One request.
 * @property {(howToGoOn: string) => Get} pages Begins the requests of one range.
 */

/** Each page can have a warning with another example. */
const WARNINGS_MAX = 10;

/** The events that a search finds, for `for await`. After a `break` or an error, another loop continues where that one ended. */
export class Search {
  /** Matching events that were left out so far because they have no time in `timeField`. */
  withoutTime = 0;
  /** The advice so far, such as a field that the query may have misspelled. `onWarning` gets it, too. @type {string[]} */
  warnings = [];
  #requests;
  /** @type {Get | undefined} Set once the clock is chosen. */
  #get;
  #verifier;
  #query;
  #order;
  #timeField;
  #reading;
  #by;
  #hasPositions;
  /** @type {string[]} */
  #clockWarnings = [];
  #onWarning;
  #page;
  /** Relative times are fixed once, so that all pages have the same range. */
  #times;
  /** @type {[since: number, until: number]} */
  #arrivalMs = [-Infinity, Infinity];
  #start;
  #end;
  /** @type {string | undefined} */
  #cursor;
  #wanted;
  #isFirstPage = true;
  #isDone = false;
  /** @type {Record[]} The next one is the last. */
  #events = [];

  /**
   * @param {Requests} requests
   * @param {Verifier | undefined} verifier
   * @param {string} query
   * @param {SearchOptions} options
   * @param {(warning: string) => void} onWarning
   */
  constructor(requests, verifier, query, { since, until, start, end, order = 'asc', limit = Infinity, page = 1_000, ...reading }, onWarning) {
    if (typeof query !== 'string') throw new TypeError('the query must be LogQL text such as {stream="audit"} |= "ann"');
    if (![start ?? 0, end ?? 0].every(isUnsigned)) throw new TypeError('start and end are positions: for times, use since and until');
    if (order !== 'asc' && order !== 'desc') throw new TypeError(`order must be "asc" or "desc", not ${order}`);
    if (limit !== Infinity && !isUnsigned(limit)) throw new TypeError(`limit must be a number of events, not ${limit}`);
    if (!isUnsigned(page) || page === 0) throw new TypeError(`page must be at least 1, not ${page}`);
    checkReading(reading);
    const { by, view, timeField, timeZone } = reading;
    this.#requests = requests;
    this.#verifier = verifier;
    this.#query = query;
    this.#order = order;
    this.#timeField = timeField || undefined;
    this.#reading = { view: view ?? 'line', time_zone: timeZone || undefined };
    this.#by = by;
    this.#hasPositions = (start ?? end) !== undefined;
    this.#onWarning = onWarning;
    this.#page = page;
    this.#start = start ?? 0;
    this.#end = end ?? Infinity;
    this.#wanted = limit;
    const [from, to] = [since, until].map((time) => (time === undefined ? undefined : formatTime(time)));
    this.#times = { since: from, until: to };
  }

  get #isByTime() {
    return this.#by === 'time';
  }

  /** Whether times apply to a time within the events. */
  get #hasOwnTimes() {
    return this.#isByTime || Boolean(this.#timeField);
  }

  /** @returns {AsyncGenerator<Record, void, undefined>} */
  async *[Symbol.asyncIterator]() {
    for (;;) {
      const event = this.#events.pop();
      if (event) yield event;
      else if (this.#isDone || this.#wanted === 0) return;
      else await this.#readPage();
    }
  }

  /**
   * Streams without a time field give the same answer by arrival, whose pages cost less.
   *
   * @returns {Promise<By>}
   */
  async #chooseClock() {
    const keepsArrival = this.#verifier || this.#hasPositions;
    if (this.#timeField || (keepsArrival && (this.#times.since ?? this.#times.until) === undefined)) return 'arrival';
    const stream = await findTimedStream(this.#requests.get, this.#query);
    if (stream === undefined) return 'arrival';
    if (this.#verifier) {
      throw new TypeError(`stream ${stream} has a time field, but verify proves only a range of arrivals: `
        + "pass by: 'time' to apply since and until to that field, or by: 'arrival' for a proven range");
    }
    if (!keepsArrival) return 'time';
    this.#clockWarnings = [`this call goes by arrival because it has start or end, but scribe search uses the time field of stream ${stream}. `
      + "Pass by: 'time' to match the search, or by: 'arrival' to silence this warning"];
    return 'arrival';
  }

  /** Settles the clock and the range, and returns what reads the pages. */
  async #begin() {
    this.#by ??= await this.#chooseClock();
    if (!this.#hasOwnTimes) {
      // Arrivals are whole milliseconds.
      const [since, until] = [this.#times.since, this.#times.until].map((time) => time && formatTime(new Date(toMs(time))));
      this.#times = { since, until };
      this.#arrivalMs = [since ? toMs(since) : -Infinity, until ? toMs(until) : Infinity];
    }
    return this.#requests.pages(this.#order === 'desc' || this.#isByTime ? GO_ON.anew : GO_ON.fromPosition);
  }

  async #readPage() {
    this.#get ??= await this.#begin();
    const limit = Math.min(this.#page, this.#wanted);
    const document = readJson((await this.#get(this.#path(limit))).body);
    const { records, next, end: last } = document;
    const withoutTime = this.#timeField && !this.#isByTime ? document.without_time : 0;
    const cursor = this.#isByTime ? document.cursor : undefined;
    if (!Array.isArray(records) || records.length > limit || ![next, last, withoutTime].every(isUnsigned)) {
      throw new ScribeError(`the response is not a page of at most ${limit} events`);
    }
    const warnings = readWarnings(document);
    const events = records.map((item) => readRecord(item, { valueIsText: true }));
    const [start, end] = this.#order === 'asc' ? [next, last] : [last, next];
    if (start !== end && !this.#hasAdvancedTo(start, end, cursor)) {
      throw new ScribeError(`a search of positions ${this.#start} to ${this.#end} cannot resume at ${start} to ${end}`);
    }
    await this.#verifier?.checkRecords(events, this.#areAskedFor(events, next));
    if (this.#isFirstPage) warnings.unshift(...this.#clockWarnings);
    this.#events = (this.#verifier ? events : events.map(withSender)).reverse();
    this.withoutTime += withoutTime;
    const kinds = this.warnings.map(kindOf);
    this.warnings = [...new Set([...this.warnings, ...warnings])].slice(0, WARNINGS_MAX);
    this.#wanted -= events.length;
    [this.#start, this.#end, this.#cursor, this.#isFirstPage, this.#isDone] = [start, end, cursor, false, start === end];
    // The caller's function may throw, so the page is complete by now.
    for (const warning of this.warnings) if (!kinds.includes(kindOf(warning))) this.#onWarning(warning);
  }

  /** @param {number} limit */
  #path(limit) {
    // The first page turns arrival times into positions. Without the archive, it may leave `since` open for the later ones.
    const later = this.#order === 'desc' ? { since: this.#times.since } : {};
    const times = this.#hasOwnTimes || this.#isFirstPage ? this.#times : later;
    const to = Number.isFinite(this.#end) ? this.#end : undefined;
    // The server takes a request with both `from` and `to` for a later page, which gets no advice.
    const from = this.#isFirstPage && this.#start === 0 && to !== undefined ? undefined : this.#start;
    const range = { from, to, cursor: this.#cursor, ...times, time_field: this.#timeField, by: this.#isByTime ? 'time' : undefined };
    return withQuery('/api/v1/records', { query: this.#query, ...range, ...this.#reading, order: this.#order, limit, consistency: 'linearizable' });
  }

  /**
   * @param {number} start
   * @param {number} end
   * @param {unknown} cursor
   */
  #hasAdvancedTo(start, end, cursor) {
    const isWithin = this.#start <= start && start < end && end <= this.#end;
    if (this.#isByTime) return isWithin && typeof cursor === 'string' && cursor !== this.#cursor;
    return isWithin && (this.#isFirstPage || end - start < this.#end - this.#start);
  }

  /**
   * Whether these are events of this page's range, in order. Whether they match the query is not checked.
   *
   * @param {Record[]} events
   * @param {number} next
   */
  #areAskedFor(events, next) {
    const isAscending = this.#order === 'asc';
    const searched = isAscending ? [this.#start, Math.min(next, this.#end)] : [Math.max(next, this.#start), this.#end];
    const [start, end] = this.#isByTime ? [this.#start, this.#end] : searched;
    const arrived = isAscending ? events : events.toReversed();
    const [since, until] = this.#arrivalMs;
    // The order of own times is the server's word, but no event may come twice in a page.
    return (this.#isByTime ? events.toSorted((one, other) => one.seq - other.seq) : arrived).every(({ seq, keyText, value, timestampMs }, at, sorted) => {
      const isEvent = value !== null && keyText.endsWith(`/${seq.toString(16).padStart(16, '0')}`);
      return isEvent && seq > (sorted[at - 1]?.seq ?? start - 1) && seq < end && timestampMs >= since && timestampMs < until;
    });
  }
}
