/**
 * Counts a search's matches in the buckets of a histogram. The buckets add up to exactly the events of the range.
 *
 * @module
 */

import { readJson, withQuery } from '../src/records.js';
import { followedBy } from './query.js';
import { findEdgeMs } from './tail.js';

/** @import { Get, Question } from './tail.js' */

/** @typedef {{ startMs: number, endMs: number, count: number }} Bucket The events of `[startMs, endMs)`. */

const [SECOND, MINUTE, HOUR, DAY] = [1_000, 60_000, 3_600_000, 86_400_000];
const STEPS_MS = [
  ...[10, 20, 50, 100, 200, 500],
  ...[SECOND, MINUTE].flatMap((unit) => [1, 2, 5, 10, 15, 30].map((number) => number * unit)),
  ...[1, 2, 3, 6, 12].map((number) => number * HOUR),
  ...[1, 2, 7, 14, 30].map((number) => number * DAY),
];

/** So far ahead, a time comes from a clock that is a little fast. */
const SKEW_MS = MINUTE;

/**
 * The times of a search's events, `[startMs, endMs)`, and where its bars end. Unless the user has chosen the end, events that
 * are dated in the future get no bars: one of 2099 would squeeze all others into the first.
 *
 * @param {Get} get
 * @param {Question} question Of a log query.
 * @param {{ sinceMs?: number, untilMs?: number }} times
 * @param {number} nowMs
 */
export async function findSpan(get, question, { sinceMs, untilMs }, nowMs) {
  const firstMs = sinceMs ?? (await findEdgeMs(get, question, 'asc'));
  // Own times can end years ago, or in the future.
  const findEndMs = async (/** @type {string | undefined} */ until) => {
    const lastMs = (question.by === 'time' ? await findEdgeMs(get, question, 'desc', until) : undefined) ?? nowMs;
    return (sinceMs === undefined ? lastMs : Math.max(lastMs, nowMs)) + 1;
  };
  const endMs = untilMs ?? (await findEndMs(undefined));
  const [startMs, futureMs] = [firstMs ?? endMs, nowMs + SKEW_MS];
  const hasOutliers = untilMs === undefined && startMs < nowMs && endMs > futureMs;
  return { startMs, endMs, barsEndMs: hasOutliers ? await findEndMs(new Date(futureMs).toISOString()) : endMs };
}

/** The shortest round step of at least this length. @param {number} leastMs */
export const roundStepMs = (leastMs) => STEPS_MS.find((step) => step >= leastMs) ?? Math.ceil(leastMs / DAY) * DAY;

/**
 * Cuts a range at round local times. The first and the last bucket may be shorter than `stepMs`.
 *
 * @param {number} startMs
 * @param {number} endMs
 * @param {number} bucketsMax
 * @param {number} [stepMsMin]
 * @returns {{ buckets: Bucket[], stepMs: number }}
 */
export function cut(startMs, endMs, bucketsMax, stepMsMin = 0) {
  const stepMs = roundStepMs(Math.max((endMs - startMs) / bucketsMax, stepMsMin));
  const offset = new Date(startMs).getTimezoneOffset() * MINUTE;
  const buckets = [];
  for (let at = startMs; at < endMs; at = buckets[buckets.length - 1].endMs) {
    buckets.push({ startMs: at, endMs: Math.min((Math.floor((at - offset) / stepMs) + 1) * stepMs + offset, endMs), count: 0 });
  }
  return { buckets, stepMs };
}

/**
 * The round times at which an axis gets a label: the starts of buckets, at least `bucketsMin` buckets apart.
 *
 * @param {Bucket[]} buckets
 * @param {number} stepMs
 * @param {number} bucketsMin
 * @returns {{ at: number, ms: number, isDay: boolean }[]} `at` is the bucket's index.
 */
export function ticksOf(buckets, stepMs, bucketsMin) {
  const tickMs = STEPS_MS.find((step) => step >= bucketsMin * stepMs && step % stepMs === 0) ?? Math.ceil((bucketsMin * stepMs) / Math.max(stepMs, DAY)) * Math.max(stepMs, DAY);
  const offset = new Date(buckets[0].startMs).getTimezoneOffset() * MINUTE;
  return buckets.flatMap(({ startMs: ms }, at) => ((ms - offset) % tickMs === 0 ? [{ at, ms, isDay: (ms - offset) % DAY === 0 }] : []));
}

/**
 * Fills in the counts, with one request for each run of equally long buckets: three for the bars.
 *
 * @param {Get} get
 * @param {Question} question Of a log query.
 * @param {Bucket[]} buckets
 */
export const countInto = (get, question, buckets) => countSeries(get, question, buckets, [], (at, events) => {
  buckets[at].count += events;
});

/**
 * Calls `add` with the events of each bucket and group.
 *
 * @param {Get} get
 * @param {Question} question Of a log query.
 * @param {Bucket[]} buckets
 * @param {string[]} labels To group by.
 * @param {(at: number, events: number, group: { [name: string]: string }) => void} add
 */
export async function countSeries(get, { query, view, by }, buckets, labels, add) {
  for (let first = 0, end = 0; first < buckets.length; first = end) {
    const stepMs = widthOf(buckets[first]);
    while (end < buckets.length && widthOf(buckets[end]) === stepMs) end += 1;
    const { body } = await get(withQuery('/api/loki/api/v1/query_range', {
      query: `sum${labels.length > 0 ? ` by (${labels}) ` : ''}(count_over_time(${followedBy(query, `[${stepMs}ms]`)}))`,
      start: lastNanosecond(buckets[first]),
      end: lastNanosecond(buckets[end - 1]),
      step: `${stepMs}ms`,
      view,
      by,
    }));
    for (const { metric, values } of readJson(body).data.result) {
      for (const [seconds, count] of values) {
        // A sample's time may be rounded to the millisecond, which is a whole step for a short first or last bucket.
        const at = first + Math.round((seconds * 1_000 - buckets[first].endMs) / stepMs);
        add(Math.min(Math.max(at, first), end - 1), Number(count), metric);
      }
    }
  }
}

/** @param {Bucket} bucket */
const widthOf = ({ startMs, endMs }) => endMs - startMs;

/**
 * A sample at `t` counts `(t − step, t]`, so the sample of a bucket is at its last nanosecond.
 *
 * @param {{ endMs: number }} bucket
 */
export const lastNanosecond = ({ endMs }) => new Date(endMs - 1).toISOString().replace('Z', '999999Z');
