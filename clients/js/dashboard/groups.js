/**
 * Splits the bars of a histogram by the most frequent values of some labels.
 *
 * @module
 */

import { readCounts } from '../src/counts.js';
import { quote } from '../src/logql.js';
import { countSeries, lastNanosecond } from './buckets.js';
import { columnOf, compile } from './filters.js';
import { titleOf } from './paths.js';
import { followedBy } from './query.js';
import { ranked } from './top-values.js';

/** @import { Bucket } from './buckets.js' */
/** @import { Search } from './search-form.js' */
/** @import { Settings } from './stream-settings.js' */
/** @import { Get, Question } from './tail.js' */

/**
 * @typedef {object} Grouping
 * @property {string} title
 * @property {string} query A log query that gives the labels.
 * @property {string[]} labels
 * @property {(values: string[]) => string} nameOf The group of an event with these values of the labels.
 * @property {import('./notices.js').Additions} [additions]
 *
 * @typedef {{ name?: string, counts: number[] }} Group Its events in each bucket. The group of all other events has no name.
 */

/** As many as the style sheet has colours. */
const GROUPS_MAX = 7;
/** With more series than this, only those of the shown groups are asked for. */
const SERIES_MAX = 100;

/**
 * @param {Search} search
 * @param {Settings[]} settings
 * @param {string} grouped As a filter has it.
 * @returns {Grouping}
 */
export function groupingByField(search, settings, grouped) {
  const { query, label, hasRest, needless, paths } = compile(search, { settings, grouped });
  const labels = hasRest ? [label, columnOf(grouped)] : [label];
  return { title: titleOf(columnOf(grouped)), query, labels, nameOf: (values) => values.find(Boolean) ?? '', additions: { needless, paths } };
}

/** @type {(query: string, labels: string[]) => Grouping} */
export const groupingByLabels = (query, labels) =>
  ({ title: labels.join(', '), query, labels, nameOf: (values) => values.map((value) => value || '(none)').join(', ') });

/**
 * The largest groups, and then the other events. They add up to the buckets' counts.
 *
 * @param {Get} get
 * @param {Question} question
 * @param {Grouping} grouping
 * @param {Bucket[]} buckets
 * @returns {Promise<Group[]>}
 */
export async function countGroups(get, { view, by }, { query, labels, nameOf }, buckets) {
  if (buckets.every(({ count }) => count === 0)) return [];
  const last = buckets[buckets.length - 1];
  const sums = `sum by (${labels}) (count_over_time(${followedBy(query, `[${last.endMs - buckets[0].startMs}ms]`)}))`;
  const series = await readCounts(get, `topk(${SERIES_MAX}, ${sums})`, { time: lastNanosecond(last), view, by });
  const groupOf = (/** @type {{ [name: string]: string }} */ own) => nameOf(labels.map((label) => labelOf(own, label)));
  /** @type {Map<string, number>} */
  const totals = new Map();
  for (const { labels: own, value } of series) totals.set(groupOf(own), (totals.get(groupOf(own)) ?? 0) + value);
  const groups = new Map(ranked(totals).slice(0, GROUPS_MAX).map(([name]) => [name, buckets.map(() => 0)]));
  const tests = series.filter(({ labels: own }) => groups.has(groupOf(own)))
    .map(({ labels: own }) => `(${labels.map((label) => `${label}=${quote(labelOf(own, label))}`).join(' and ')})`);
  const shown = series.length < SERIES_MAX ? query : followedBy(query, `| ${tests.join(' or ')}`);
  const others = buckets.map(({ count }) => count);
  await countSeries(get, { query: shown, view, by }, buckets, labels, (at, events, own) => {
    const counts = groups.get(groupOf(own));
    // Events may have expired since the buckets were counted.
    if (counts) [counts[at], others[at]] = [counts[at] + events, Math.max(others[at] - events, 0)];
  });
  return [...[...groups].map(([name, counts]) => ({ name, counts })), { counts: others }].filter(({ counts }) => counts.some(Boolean));
}

/** @type {(labels: { [name: string]: string }, name: string) => string} */
export const labelOf = (labels, name) => (Object.hasOwn(labels, name) ? labels[name] : '');
