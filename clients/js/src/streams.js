/**
 * Event streams: their names and keys, the events of an append, and what a read selects. No I/O.
 *
 * @module
 */

import { Expired } from './errors.js';
import { isSame, quote, toUtf8 } from './proof/hash.js';
import { eventBytes, withQuery } from './records.js';
import { toMs } from './times.js';

/** @import { Bytes, Record } from './records.js' */
/** @import { Time } from './times.js' */

/**
 * @typedef {object} Bounds
 * @property {Time} [since] Arrival time, inclusive.
 * @property {Time} [until] Arrival time, exclusive.
 * @property {number} [start] Position, inclusive.
 * @property {number} [end] Position, exclusive.
 */

/** The events of a stream within bounds of position and time. */
export class Selection {
  /**
   * @param {string} stream
   * @param {Bounds} bounds
   */
  constructor(stream, { since, until, start = 0, end }) {
    if (![start, end ?? 0].every((position) => Number.isSafeInteger(position) && position >= 0)) {
      throw new TypeError('start and end are positions: for times, use since and until');
    }
    this.stream = checkName(stream);
    this.start = start;
    this.end = end ?? Infinity;
    this.sinceMs = since === undefined ? -Infinity : toMs(since);
    this.untilMs = until === undefined ? Infinity : toMs(until);
  }

  /** Whether `until` or `end` is given. */
  get hasEnd() {
    return Number.isFinite(this.untilMs) || Number.isFinite(this.end);
  }

  /** The bounds as parameters of a request. */
  get query() {
    const [since, until] = [this.sinceMs, this.untilMs].map((ms) => (Number.isFinite(ms) ? new Date(ms).toISOString() : undefined));
    return { from: this.start || undefined, to: Number.isFinite(this.end) ? this.end : undefined, since, until };
  }

  /**
   * The request for the first page.
   *
   * @param {{ [name: string]: string | number | undefined }} query
   */
  path(query) {
    return withQuery('/api/v1/records', { stream: this.stream, ...this.query, ...query });
  }

  /** @param {Record} event */
  includes({ seq, timestampMs }) {
    return seq >= this.start && seq < this.end && timestampMs >= this.sinceMs && timestampMs < this.untilMs;
  }

  /**
   * Drops ordinary writes under the stream's prefix: an event is a put whose key names its own position.
   *
   * @param {Record[]} records
   */
  eventsAmong(records) {
    return records.filter(({ seq, key, value, erased }) => (value || erased) && isSame(key, eventKey(this.stream, seq)));
  }

  /**
   * The error of a verified read whose events the server has left out as expired.
   *
   * @param {number} before
   */
  expired(before) {
    return new Expired(410, 'expired', `the server says that events of stream ${this.stream} before position ${before} have expired`);
  }
}

/**
 * The stream of an event; nothing for any other record.
 *
 * @param {{ seq: number, keyText: string }} record
 */
export function streamOf({ seq, keyText }) {
  const [, stream, position] = /^([\w.-]{1,128})\/([0-9a-f]{16})$/.exec(keyText) ?? [];
  return Number.parseInt(position, 16) === seq ? stream : undefined;
}

/** @param {string} stream */
export function checkName(stream) {
  if (typeof stream === 'string' && /^[\w.-]{1,128}$/.test(stream)) return stream;
  throw new TypeError(`a stream name must be 1 to 128 letters, digits, ".", "_" or "-", not ${quote(stream)}`);
}

/**
 * Where events are appended.
 *
 * @param {string} stream
 */
export const appendPath = (stream) => `/api/v1/events/${inPath(stream)}`;

/**
 * Where a stream's digests are made and shown.
 *
 * @param {string} stream
 */
export const digestsPath = (stream) => `/api/v1/proofs/streams/${inPath(stream)}`;

/** @param {string} stream */
function inPath(stream) {
  // `fetch` resolves these as directories.
  if (stream === '.' || stream === '..') throw new TypeError(`a URL cannot contain the stream name "${stream}"`);
  return checkName(stream);
}

/**
 * The key that the ledger gives to an event at this position.
 *
 * @param {string} stream
 * @param {number} seq
 */
export const eventKey = (stream, seq) => toUtf8(`${stream}/${seq.toString(16).padStart(16, '0')}`);

/**
 * The records that these events become from position `first` on.
 *
 * @param {string} stream
 * @param {number} first
 * @param {Uint8Array[]} values
 * @returns {[Uint8Array, Uint8Array][]}
 */
export const eventsAt = (stream, first, values) => values.map((value, at) => [eventKey(stream, first + at), value]);

/**
 * The bytes of each event to append.
 *
 * @param {Iterable<Bytes>} events
 */
export function eventValues(events) {
  // Iterating over a string would append each of its characters.
  const values = typeof events === 'string' || events instanceof Uint8Array ? [] : Array.from(events, eventBytes);
  if (values.length === 0) throw new TypeError('an append needs a list of at least one event: [text or bytes, …]');
  return values;
}

/**
 * A filter for events whose value has these bytes. Knuth-Morris-Pratt, because byte arrays have no built-in search.
 * It keeps erased events, which may have matched.
 *
 * @param {Uint8Array} wanted
 * @returns {(event: Record) => boolean}
 */
export function containing(wanted) {
  const fallback = new Uint32Array(wanted.length);
  const advance = (/** @type {number} */ matched, /** @type {number} */ byte) => {
    while (matched > 0 && wanted[matched] !== byte) matched = fallback[matched - 1];
    return wanted[matched] === byte ? matched + 1 : 0;
  };
  for (let at = 1; at < wanted.length; at += 1) fallback[at] = advance(fallback[at - 1], wanted[at]);
  return ({ value, erased }) => {
    let matched = 0;
    for (let at = 0; value && at < value.length && matched < wanted.length; at += 1) matched = advance(matched, value[at]);
    return matched === wanted.length || Boolean(erased);
  };
}
