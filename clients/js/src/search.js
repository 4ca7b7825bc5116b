/**
 * Finds events by a LogQL query, one page at a time. Each request names the positions that are left, so any member can answer
 * the next one.
 *
 * @module
 */

import { ScribeError } from './errors.js';
import { checkView } from './logql.js';
import { isUnsigned, readJson, readRecord, withQuery, withSender } from './records.js';
import { formatTime, toMs } from './times.js';

/** @import { View } from './logql.js' */
/** @import { Record } from './records.js' */
/** @import { Get } from './stream-reads.js' */
/** @import { Time } from './times.js' */
/** @import { Verifier } from './verifying.js' */

/**
 * @typedef {object} SearchOptions
 * @property {Time} [since] Arrival time, inclusive.
 * @property {Time} [until] Arrival time, exclusive.
 * @property {number} [start] Position, inclusive.
 * @property {number} [end] Position, exclusive.
 * @property {'asc' | 'desc'} [order] Oldest first, unless it is `desc`.
 * @property {number} [limit] At most so many events; all unless it is given.
 * @property {string} [timeField] The path of a JSON field that `since` and `until` apply to instead.
 * @property {string} [timeZone] The zone of that field's times that name none, such as `Europe/Berlin`.
 * @property {View} [view] `stored` unless set. Values are always the stored bytes.
 * @property {number} [page] How many events are asked for at a time; 1,000 unless set.
 */

/** Each page can have a warning with another example. */
const WARNINGS_MAX = 10;

/** The events that a search finds, for `for await`. After a `break` or an error, another loop continues where that one ended. */
export class Search {
  /** Matching events that were left out so far because they have no time in `timeField`. */
  withoutTime = 0;
  /** The server's advice so far, such as a field that the query may have misspelled. @type {string[]} */
  warnings = [];
  #get;
  #verifier;
  #query;
  #order;
  #timeField;
  #reading;
  #page;
  /** Relative times are fixed once, so that all pages have the same range. */
  #times;
  /** @type {[since: number, until: number]} */
  #arrivalMs = [-Infinity, Infinity];
  #start;
  #end;
  #wanted;
  #isFirstPage = true;
  #isDone = false;
  /** @type {Record[]} The next one is the last. */
  #events = [];

  /**
   * @param {Get} get
   * @param {Verifier | undefined} verifier
   * @param {string} query
   * @param {SearchOptions} options
   */
  constructor(get, verifier, query, { since, until, start = 0, end, order = 'asc', limit = Infinity, timeField, timeZone, view = 'stored', page = 1_000 }) {
    if (typeof query !== 'string') throw new TypeError('the query must be LogQL text such as {stream="audit"} |= "ann"');
    if (![start, end ?? 0].every(isUnsigned)) throw new TypeError('start and end are positions: for times, use since and until');
    if (order !== 'asc' && order !== 'desc') throw new TypeError(`order must be "asc" or "desc", not ${order}`);
    if (limit !== Infinity && !isUnsigned(limit)) throw new TypeError(`limit must be a number of events, not ${limit}`);
    if (!isUnsigned(page) || page === 0) throw new TypeError(`page must be at least 1, not ${page}`);
    if (timeZone && !timeField) throw new TypeError('timeZone needs timeField');
    checkView(view);
    this.#get = get;
    this.#verifier = verifier;
    this.#query = query;
    this.#order = order;
    this.#timeField = timeField || undefined;
    // A server of version 0.1.1 refuses these parameters, so their defaults are not sent.
    this.#reading = { view: view === 'stored' ? undefined : view, time_zone: timeZone || undefined };
    this.#page = page;
    this.#start = start;
    this.#end = end ?? Infinity;
    this.#wanted = limit;
    const [from, to] = [since, until].map((time) => (time === undefined ? undefined : formatTime(timeField ? time : new Date(toMs(time)))));
    this.#times = { since: from, until: to };
    if (!timeField) this.#arrivalMs = [from ? toMs(from) : -Infinity, to ? toMs(to) : Infinity];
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

  async #readPage() {
    const limit = Math.min(this.#page, this.#wanted);
    const { records, next, end: last, without_time: withoutTime, warnings = [] } = readJson((await this.#get(this.#path(limit))).body);
    if (!Array.isArray(records) || records.length > limit || ![next, last, this.#timeField ? withoutTime : 0].every(isUnsigned)) {
      throw new ScribeError(`the response is not a page of at most ${limit} events`);
    }
    if (!Array.isArray(warnings) || warnings.some((warning) => typeof warning !== 'string')) throw new ScribeError('the response has invalid warnings');
    const events = records.map((item) => readRecord(item, { valueIsText: true }));
    const [start, end] = this.#order === 'asc' ? [next, last] : [last, next];
    if (start !== end && !this.#hasShrunkTo(start, end)) {
      throw new ScribeError(`a search of positions ${this.#start} to ${this.#end} cannot resume at ${start} to ${end}`);
    }
    await this.#verifier?.checkRecords(events, this.#areAskedFor(events, next));
    this.#events = (this.#verifier ? events : events.map(withSender)).reverse();
    if (this.#timeField) this.withoutTime += withoutTime;
    this.warnings = [...new Set([...this.warnings, ...warnings])].slice(0, WARNINGS_MAX);
    this.#wanted -= events.length;
    [this.#start, this.#end, this.#isFirstPage, this.#isDone] = [start, end, false, start === end];
  }

  /** @param {number} limit */
  #path(limit) {
    // The first page turns arrival times into positions. Without the archive, it may leave `since` open for the later ones.
    const later = this.#order === 'desc' ? { since: this.#times.since } : {};
    const times = this.#timeField || this.#isFirstPage ? this.#times : later;
    const range = { from: this.#start, to: Number.isFinite(this.#end) ? this.#end : undefined, ...times, time_field: this.#timeField };
    return withQuery('/api/v1/records', { query: this.#query, ...range, ...this.#reading, order: this.#order, limit, consistency: 'linearizable' });
  }

  /**
   * @param {number} start
   * @param {number} end
   */
  #hasShrunkTo(start, end) {
    return this.#start <= start && start < end && end <= this.#end && (this.#isFirstPage || end - start < this.#end - this.#start);
  }

  /**
   * Whether these are events of this page's range, in order. Whether they match the query is not checked.
   *
   * @param {Record[]} events
   * @param {number} next
   */
  #areAskedFor(events, next) {
    const isAscending = this.#order === 'asc';
    const [start, end] = isAscending ? [this.#start, Math.min(next, this.#end)] : [Math.max(next, this.#start), this.#end];
    const [since, until] = this.#arrivalMs;
    return (isAscending ? events : events.toReversed()).every(({ seq, keyText, value, timestampMs }, at, sorted) => {
      const isEvent = value !== null && keyText.endsWith(`/${seq.toString(16).padStart(16, '0')}`);
      return isEvent && seq > (sorted[at - 1]?.seq ?? start - 1) && seq < end && timestampMs >= since && timestampMs < until;
    });
  }
}
