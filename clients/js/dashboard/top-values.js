/**
 * Has the server count a field's values over all matches of a search.
 *
 * @module
 */

import { readCounts } from '../src/counts.js';
import { lastNanosecond } from './buckets.js';
import { compile } from './filters.js';
import { parseJson } from './json.js';
import { EACH, formatPath, parsePath, valuesAt, valueText } from './paths.js';
import { followedBy } from './query.js';

/** @import { Search } from './search-form.js' */
/** @import { Get, Question } from './tail.js' */

/** @typedef {{ get: Get, search: Search, by: Question['by'], startMs: number, endMs: number }} Matches */

export const VALUES_MAX = 100;

/**
 * The number of events for each of the most frequent values. Events without the field count as `''`.
 *
 * @param {Matches} matches
 * @param {string} name
 * @returns {Promise<Map<string, number> | undefined>} Nothing if a query cannot reach the field.
 */
export async function countValues({ get, search, by, startMs, endMs }, name) {
  const steps = parsePath(name) ?? [];
  const each = steps.indexOf(EACH);
  if (each === 0) return undefined;
  // The server joins elements by commas, which they may contain. So it groups by whole arrays, which are taken apart here.
  const array = each === 1 ? `["${steps[0]}"]` : formatPath(steps.slice(0, each));
  const { query, view, label } = compile(search, { grouped: each < 0 ? name : array });
  const sums = `sum by (${label}) (count_over_time(${followedBy(query, `[${endMs - startMs}ms]`)}))`;
  const groups = await readCounts(get, each < 0 ? `topk(${VALUES_MAX}, ${sums})` : sums, { time: lastNanosecond({ endMs }), view, by });
  const counts = new Map();
  for (const { labels, value: events } of groups) {
    const text = Object.hasOwn(labels, label) ? labels[label] : '';
    const values = each < 0 ? [text] : valuesAt(parseJson(text), steps.slice(each)).map(valueText);
    for (const value of new Set(values.length > 0 ? values : [''])) counts.set(value, (counts.get(value) ?? 0) + events);
  }
  // A stage such as `keep` may have dropped the label.
  return [...counts.keys()].some(Boolean) ? counts : undefined;
}

/** Most frequent first. @param {Map<string, number>} counts */
export const ranked = (counts) => [...counts].sort(([one, ones], [other, others]) => others - ones || (one < other ? -1 : 1));
