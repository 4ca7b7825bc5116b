/**
 * Counts events by a LogQL metric query, through Loki's `query` and `query_range`. Counts are never verified.
 *
 * @module
 */

import { ScribeError } from './errors.js';
import { checkReading, readWarnings } from './logql.js';
import { readJson, withQuery } from './records.js';
import { durationMs, formatJustBefore, formatTime, toMs } from './times.js';

/** @import { Reading } from './logql.js' */
/** @import { Time } from './times.js' */

/**
 * @typedef {(path: string) => Promise<{ body: Uint8Array }>} Get
 *
 * @typedef {object} Count The value of one group at one time.
 * @property {{ [name: string]: string }} labels
 * @property {number} value
 *
 * @typedef {object} Series The values of one group over time.
 * @property {{ [name: string]: string }} labels
 * @property {[time: Date, value: number][]} samples Oldest first. A window without events has no sample.
 */

/**
 * The groups of a metric query, and advice, such as on values that a sum has left out.
 *
 * @template T
 * @typedef {T[] & { warnings: string[] }} Results
 */

/**
 * Own times are often whole seconds, and an event at midnight belongs to the day that begins then. So their window excludes its
 * end, as in `scribe search`. With `by: 'arrival'` it includes it, as in Loki.
 *
 * @param {Time | undefined} time
 * @param {Reading} reading
 */
export const windowEnd = (time, reading) => (time === undefined ? undefined : (reading.by === 'arrival' ? formatTime : formatJustBefore)(time));

/**
 * @param {Get} get
 * @param {string} query
 * @param {{ time?: Time } & Reading} options The window includes `time`.
 * @returns {Promise<Results<Count>>}
 */
export async function readCounts(get, query, { time, ...reading }) {
  const { result, warnings } = await readResult(get, 'query', query, reading, { time: time === undefined ? undefined : formatTime(time) });
  return withWarnings(result.map(({ metric, value }) => ({ labels: metric, value: readSample(value)[1] })), warnings);
}

/**
 * @param {Get} get
 * @param {string} query
 * @param {{ since: Time, until?: Time, step?: string } & Reading} range
 * @returns {Promise<Results<Series>>}
 */
export async function readSeries(get, query, { since, until, step, ...reading }) {
  if (step !== undefined && !durationMs(step)) throw new TypeError(`step must be a duration like 30s or 1h, not ${step}`);
  const [start, length] = [formatTime(since), durationMs(step ?? '')];
  let end = until === undefined ? undefined : formatTime(until);
  if (length) {
    // The last step may end later, or its events would be in no sample.
    const [first, last] = [toMs(start), toMs(end ?? 'now')];
    if (first < last) end = formatTime(new Date(first + Math.ceil((last - first) / length) * length));
  }
  const times = { start: windowEnd(start, reading), end: windowEnd(end, reading), step };
  const { result, warnings } = await readResult(get, 'query_range', query, reading, times);
  const series = result.map(({ metric, values }) => {
    if (!Array.isArray(values)) throw new ScribeError('the response has a series without values');
    return { labels: metric, samples: values.map(readSample) };
  });
  return withWarnings(series, warnings);
}

/**
 * The property is not enumerable, so the groups still equal a plain array of them.
 *
 * @template T
 * @param {T[]} groups
 * @param {string[]} warnings
 */
const withWarnings = (groups, warnings) => /** @type {Results<T>} */ (Object.defineProperty(groups, 'warnings', { value: warnings }));

/**
 * @param {Get} get
 * @param {string} route
 * @param {string} query
 * @param {Reading} reading
 * @param {{ [name: string]: string | undefined }} times
 * @returns {Promise<{ result: any[], warnings: string[] }>}
 */
async function readResult(get, route, query, reading, times) {
  if (typeof query !== 'string') throw new TypeError('the query must be LogQL text such as count_over_time({stream="audit"} [1h])');
  checkReading(reading);
  const field = { time_field: reading.timeField || undefined, time_zone: reading.timeZone || undefined };
  const parameters = { query, ...times, view: reading.view ?? 'line', by: reading.by ?? 'time', ...field };
  const document = readJson((await get(withQuery(`/api/loki/api/v1/${route}`, parameters))).body);
  const { resultType, result } = Object(document.data);
  if (resultType === 'streams') throw new TypeError('this query selects events: pass it to search(), or count with count_over_time(QUERY [1h])');
  if (!Array.isArray(result) || !result.every((item) => item?.metric instanceof Object)) throw new ScribeError('the response has no valid result');
  return { result, warnings: readWarnings(document) };
}

/**
 * @param {unknown} sample
 * @returns {[time: Date, value: number]}
 */
function readSample(sample) {
  const [seconds, text] = Array.isArray(sample) ? sample : [];
  const value = Number(String(text).replace('Inf', 'Infinity'));
  if (typeof seconds !== 'number' || (Number.isNaN(value) && text !== 'NaN')) throw new ScribeError('the response has an invalid sample');
  return [new Date(Math.round(seconds * 1_000)), value];
}
