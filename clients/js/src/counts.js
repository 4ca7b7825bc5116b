/**
 * Counts events by a LogQL metric query, through Loki's `query` and `query_range`. Counts are never verified.
 *
 * These routes have other defaults than a search, so `view` and `by` are always sent.
 *
 * @module
 */

import { ScribeError } from './errors.js';
import { checkView } from './logql.js';
import { readJson, withQuery } from './records.js';
import { durationMs, formatTime, toMs } from './times.js';

/** @import { View } from './logql.js' */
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
 * @param {Get} get
 * @param {string} query
 * @param {{ time?: Time, view: View, by?: 'arrival' | 'time' }} options
 * @returns {Promise<Count[]>}
 */
export async function readCounts(get, query, { time, view, by = 'arrival' }) {
  const result = await readResult(get, 'query', query, { time: time === undefined ? undefined : formatTime(time), view, by });
  return result.map(({ metric, value }) => ({ labels: metric, value: readSample(value)[1] }));
}

/**
 * @param {Get} get
 * @param {string} query
 * @param {{ since: Time, until?: Time, step?: string, view: View }} range
 * @returns {Promise<Series[]>}
 */
export async function readSeries(get, query, { since, until, step, view }) {
  if (step !== undefined && !durationMs(step)) throw new TypeError(`step must be a duration like 30s or 1h, not ${step}`);
  const [start, length] = [formatTime(since), durationMs(step ?? '')];
  let end = until === undefined ? undefined : formatTime(until);
  if (length) {
    // The last step may end later, or its events would be in no sample.
    const [first, last] = [toMs(start), toMs(end ?? 'now')];
    if (first < last) end = formatTime(new Date(first + Math.ceil((last - first) / length) * length));
  }
  const result = await readResult(get, 'query_range', query, { start, end, step, view, by: 'arrival' });
  return result.map(({ metric, values }) => {
    if (!Array.isArray(values)) throw new ScribeError('the response has a series without values');
    return { labels: metric, samples: values.map(readSample) };
  });
}

/**
 * @param {Get} get
 * @param {string} route
 * @param {string} query
 * @param {{ [name: string]: string | undefined }} parameters
 * @returns {Promise<any[]>}
 */
async function readResult(get, route, query, parameters) {
  if (typeof query !== 'string') throw new TypeError('the query must be LogQL text such as count_over_time({stream="audit"} [1h])');
  checkView(parameters.view);
  const { resultType, result } = Object(readJson((await get(withQuery(`/api/loki/api/v1/${route}`, { query, ...parameters }))).body).data);
  if (resultType === 'streams') throw new TypeError('this query selects events: pass it to search(), or count with count_over_time(QUERY [1h])');
  if (!Array.isArray(result) || !result.every((item) => item?.metric instanceof Object)) throw new ScribeError('the response has no valid result');
  return result;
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
