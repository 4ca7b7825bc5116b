/**
 * Reads a search's events page by page, and joins what a live tail finds to what it has.
 *
 * @module
 */

import { ScribeError } from '../src/errors.js';
import { readJson, readRecord, withQuery } from '../src/records.js';
import { selectorOf, textFieldsOf } from './query.js';

/** @import { View } from '../src/logql.js' */

/** The most events that the page shows. */
export const ROWS_MAX = 100;
/** Of a longer event, only the beginning is kept. */
const KEPT_BYTES_MAX = 1 << 20;
const BYTES_MAX = 16 << 20;

/**
 * @typedef {object} Preview An event, or its beginning.
 * @property {number} seq
 * @property {string} stream
 * @property {number} timestampMs The arrival.
 * @property {number} timeMs The time that the search went by.
 * @property {string | null} sender The node's word.
 * @property {Uint8Array} head
 * @property {number} valueBytes
 * @property {{ [name: string]: string }} [fields] What the server has extracted, if the query has a parser of text.
 *
 * @typedef {object} Tail Every matching event at the positions `[start, end)`; by time, one page of them.
 * @property {Preview[]} events Newest first.
 * @property {number} start
 * @property {number} end
 * @property {string} [cursor] By time: where the next page begins, if there is one.
 *
 * @typedef {object} Progress
 * @property {number} left Positions of the range that are not searched yet.
 * @property {number} nowMs Ledger time.
 * @property {string[]} warnings The server's, from the first page that has any.
 *
 * @typedef {{ query: string, view: View, by: 'arrival' | 'time' }} Question What the list, the histogram and the tail have in common.
 * @typedef {Question & { order: 'asc' | 'desc', since?: string, until?: string, from?: number, to?: number, cursor?: string, time_field?: string, time_zone?: string }} Range
 * @typedef {(path: string) => Promise<{ headers: Headers, body: Uint8Array }>} Get
 */

/**
 * Searches from one end of a range until it has `limit` events or 16 MiB, or the range ends.
 *
 * @param {Get} get
 * @param {Range} range
 * @param {number} limit
 * @param {(found: Tail & Progress) => void} [onPage] Is told all that has been found so far.
 * @returns {Promise<Tail & Progress>}
 */
export async function findEvents(get, range, limit, onPage = () => {}) {
  /** @type {Preview[]} */
  const events = [];
  /** @type {Tail & Progress} */
  let found = { events, start: 0, end: 0, left: 0, nowMs: 0, warnings: [] };
  for await (const page of readPages(get, range, () => limit - events.length, KEPT_BYTES_MAX)) {
    events.push(...page.events);
    found = { ...page, events: range.order === 'asc' ? events.toReversed() : [...events] };
    onPage(found);
    if (events.length >= limit || events.reduce((sum, event) => sum + event.valueBytes, 0) > BYTES_MAX) break;
  }
  return found;
}

/**
 * Each page has only its own events, in the range's order, and the positions that have been searched so far.
 *
 * @param {Get} get
 * @param {Range} range
 * @param {() => number} limit The most events of the next page.
 * @param {number} keptBytesMax
 * @returns {AsyncGenerator<Tail & Progress>}
 */
export async function* readPages(get, range, limit, keptBytesMax) {
  const isAscending = range.order === 'asc';
  /** @type {number | undefined} */
  let origin;
  /** @type {string[]} */
  let warnings = [];
  const fields = textFieldsOf(range.query).hasAny ? 'true' : undefined;
  for (let rest = range; ; ) {
    const { headers, body } = await get(withQuery('/api/v1/records', { ...rest, fields, limit: limit(), consistency: 'stale' }));
    const page = readJson(body);
    const { records, end } = page;
    // Each page of a search by time covers all positions.
    const [next, cursor] = range.by === 'time' ? [end, page.cursor ?? undefined] : [page.next];
    if (warnings.length === 0) warnings = page.warnings ?? [];
    origin ??= Number(headers.get(isAscending ? 'scribe-start' : 'scribe-end') ?? Number.NaN);
    if (!Array.isArray(records) || ![origin, next, end].every(Number.isSafeInteger)) throw new ScribeError('the response is not a page of events');
    const searched = isAscending ? { start: origin, end: next } : { start: next, end: origin };
    const events = records.map((record) => preview(record, keptBytesMax));
    yield { ...searched, events, cursor, warnings, left: Math.abs(end - next), nowMs: Number(headers.get('scribe-time-ms') ?? Date.now()) };
    if (next === end && !cursor) return;
    // The positions stand for a range of arrivals, but not for one of a field's times.
    const times = range.time_field ? {} : { since: undefined, until: undefined };
    rest = cursor ? { ...range, cursor } : { ...range, ...times, from: Math.min(next, end), to: Math.max(next, end) };
  }
}

/**
 * The time of the first or the last event of a query's selector, if it has any.
 *
 * @param {Get} get
 * @param {Question} question
 * @param {'asc' | 'desc'} order
 * @param {string} [until] Later events do not count.
 */
export async function findEdgeMs(get, question, order, until) {
  return (await findEvents(get, { ...question, query: selectorOf(question.query), order, until }, 1)).events.at(0)?.timeMs;
}

/**
 * Puts newer events on top. The older ones stay only if no position lies between, so that the rows never hide a gap.
 *
 * @param {Tail} newer
 * @param {Tail} older
 * @returns {Tail}
 */
export function joined(newer, older) {
  if (older.end !== newer.start) return newer;
  const events = [...newer.events, ...older.events];
  return { events: events.slice(0, ROWS_MAX), start: events.length > ROWS_MAX ? events[ROWS_MAX].seq + 1 : older.start, end: newer.end };
}

/**
 * @param {{ time?: string, fields?: Preview['fields'] }} item
 * @param {number} keptBytesMax
 * @returns {Preview}
 */
function preview(item, keptBytesMax) {
  const { seq, keyText, timestampMs, value, claimedSender: sender } = readRecord(item, { valueIsText: true });
  const timeMs = item.time === undefined ? timestampMs : Date.parse(item.time);
  return { seq, stream: keyText.split('/')[0], timestampMs, timeMs, sender, head: value?.slice(0, keptBytesMax) ?? new Uint8Array(), valueBytes: value?.length ?? 0, fields: item.fields };
}
