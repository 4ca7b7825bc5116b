/**
 * Evaluates a metric query in steps. The rules are those of `src/cli/search/counts.rs`, so that the page and `scribe search` show
 * the same numbers.
 *
 * @module
 */

import { readCounts } from '../src/counts.js';
import { readJson, withQuery } from '../src/records.js';
import { lastNanosecond } from './buckets.js';
import { rangesOf, withShorterWindows } from './query.js';
import { findEdgeMs } from './tail.js';

/** @import { Get, Question } from './tail.js' */

/**
 * @typedef {{ startMs: number, endMs: number }} Step The events of `[startMs, endMs)`.
 *
 * @typedef {object} Plan
 * @property {Step[]} steps At least one. Only the last may be shorter than `stepMs`.
 * @property {number} stepMs
 * @property {number} omitted The range's earlier steps, which one query cannot have.
 *
 * @typedef {object} Series
 * @property {{ [name: string]: string }} labels
 * @property {Map<number, number>} values By the index of the step, in order. A step without events has no value.
 */

/** The server's limit. */
export const STEPS_MAX = 11_000;
const STEP_MS_MIN = 1_000;

/**
 * Cuts a range into steps as long as the query's first window.
 *
 * @param {Get} get
 * @param {Question} question Of a metric query.
 * @param {{ sinceMs?: number, untilMs?: number }} times
 * @param {number} nowMs
 * @returns {Promise<Plan>}
 */
export async function planSteps(get, question, { sinceMs, untilMs }, nowMs) {
  const stepMs = Math.max(Math.floor(rangesOf(question.query).at(0)?.windowMs ?? 0), STEP_MS_MIN);
  const { startMs, endMs } = sinceMs === undefined
    ? await spanOfEvents(get, question, stepMs, untilMs ?? nowMs + 1, untilMs !== undefined)
    : { startMs: sinceMs, endMs: untilMs ?? nowMs };
  const total = Math.max(Math.ceil((endMs - startMs) / stepMs), 1);
  const omitted = Math.max(total - STEPS_MAX, 0);
  const steps = Array.from({ length: total - omitted }, (_, at) => {
    const ms = startMs + (omitted + at) * stepMs;
    return { startMs: ms, endMs: Math.min(ms + stepMs, untilMs ?? Infinity) };
  });
  return { steps, stepMs, omitted };
}

/**
 * Whole steps around the events before `endMs`. The last step is the one sample that `scribe search` gives without `--since`. Only
 * where that sample has no events and the user has chosen no end, the steps begin at round local times instead.
 *
 * @param {Get} get
 * @param {Question} question
 * @param {number} stepMs
 * @param {number} endMs
 * @param {boolean} isEndChosen
 * @returns {Promise<Step>}
 */
async function spanOfEvents(get, question, stepMs, endMs, isEndChosen) {
  let [firstMs, lastMs] = [endMs - 1, -Infinity];
  const ranges = rangesOf(question.query);
  for (const { log, offsetMs } of ranges) {
    const until = new Date(Math.max(endMs - offsetMs, 0)).toISOString();
    const [first, last] = await Promise.all([findEdgeMs(get, { ...question, query: log }, 'asc', until), findEdgeMs(get, { ...question, query: log }, 'desc', until)]);
    if (first !== undefined && last !== undefined) [firstMs, lastMs] = [Math.min(firstMs, first + offsetMs), Math.max(lastMs, last + offsetMs)];
  }
  // What `absent_over_time` asks about is the silence after the last event.
  if (isEndChosen || lastMs === -Infinity || lastMs >= endMs - stepMs || ranges.some(({ isAbsence }) => isAbsence)) {
    return { startMs: endMs - Math.ceil((endMs - firstMs) / stepMs) * stepMs, endMs };
  }
  const zoneMs = new Date(firstMs).getTimezoneOffset() * 60_000;
  return { startMs: Math.floor((firstMs - zoneMs) / stepMs) * stepMs + zoneMs, endMs: lastMs + 1 };
}

/**
 * Asks for the whole steps at once, and for a shorter last one with shorter windows.
 *
 * @param {Get} get
 * @param {Question} question Of a metric query.
 * @param {Plan} plan
 * @returns {Promise<Series[]>}
 */
export async function readSteps(get, { query, view, by }, { steps, stepMs }) {
  /** @type {Map<string, Series>} */
  const all = new Map();
  const valuesOf = (/** @type {Series['labels']} */ labels) => {
    const key = JSON.stringify(Object.entries(labels).sort());
    const series = all.get(key) ?? { labels, values: new Map() };
    all.set(key, series);
    return series.values;
  };
  const last = steps[steps.length - 1];
  const cutMs = stepMs - (last.endMs - last.startMs);
  const whole = cutMs > 0 ? steps.slice(0, -1) : steps;
  if (whole.length > 0) {
    const [start, end] = [whole[0], whole[whole.length - 1]].map(lastNanosecond);
    const { body } = await get(withQuery('/api/loki/api/v1/query_range', { query, start, end, step: `${stepMs}ms`, view, by }));
    for (const { metric, values } of readJson(body).data.result) {
      const own = valuesOf(metric);
      for (const [seconds, text] of values) own.set(Math.round((seconds * 1_000 - whole[0].endMs) / stepMs) || 0, Number(text.replace('Inf', 'Infinity')));
    }
  }
  const shorter = cutMs > 0 && withShorterWindows(query, cutMs);
  if (shorter) {
    for (const { labels, value } of await readCounts(get, shorter, { time: lastNanosecond(last), view, by })) valuesOf(labels).set(whole.length, value);
  }
  return [...all.values()];
}
