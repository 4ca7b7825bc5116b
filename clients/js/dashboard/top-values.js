/**
 * Has the server count a field's values over all matches of a search, and tells which of them it has in columns.
 *
 * @module
 */

import { readCounts } from '../src/counts.js';
import { ServerError } from '../src/errors.js';
import { lastNanosecond } from './buckets.js';
import { columnOf, compile, includesValueOf, parseFilter } from './filters.js';
import { parseJson } from './json.js';
import { EACH, formatPath, parsePath, valuesAt, valueText } from './paths.js';
import { followedBy, kindOf, onlyStreamOf, selectorOf, toLogQl } from './query.js';
import { settingsOf } from './stream-settings.js';

/** @import { Search } from './search-form.js' */
/** @import { Settings } from './stream-settings.js' */
/** @import { Get, Question } from './tail.js' */

/** @typedef {{ search: Search, settings: Settings[], by: Question['by'], startMs: number, endMs: number, end: number }} Matches `end` is a position. */

export const VALUES_MAX = 100;
/** These are the ledger's, and in no dictionary. */
const LEDGER_COLUMNS = ['seq', 'arrived', 'sender', 'stream'];

/**
 * The columns that the server counts for this search without reading events: it has no text, and filters only by columns that all
 * of its streams have.
 *
 * @param {Settings[]} settings
 * @param {Search} search
 * @param {string[]} streams All that the user may read.
 */
export function cheapColumns(settings, { q, stream, filter = [] }, streams) {
  const query = toLogQl(q, stream);
  if (q !== '' && (kindOf(q) !== 'log' || query !== selectorOf(query) || /\bsender\s*[=!]/.test(query))) return [];
  const only = onlyStreamOf(query);
  const lists = (only === undefined ? streams : [only]).map((name) => settingsOf(settings, name)?.columns ?? []);
  const isColumn = (/** @type {string} */ name) => !LEDGER_COLUMNS.includes(name) && parsePath(name)?.includes(EACH) === false
    && lists.every((columns) => columns.some((column) => JSON.stringify(parsePath(column)) === JSON.stringify(parsePath(name))));
  const filtered = filter.map((text) => columnOf(parseFilter(text)?.name ?? '')).filter((name) => name !== 'stream');
  return filtered.every(isColumn) ? (lists[0] ?? []).filter(isColumn) : [];
}

/**
 * The number of events for each of the most frequent values. Events without the field count as `''`. The values that the search
 * includes of this field do not narrow it, so that the user can add another.
 *
 * @param {Get} get
 * @param {Matches} matches
 * @param {string} name As a filter has it.
 * @param {boolean} [isJoined] Whether the field is an array of an OTLP event, which the server gives with commas.
 * @returns {Promise<Map<string, number> | undefined>} Nothing if a query cannot reach the field.
 */
export async function countValues(get, { search, settings, by, startMs, endMs }, name, isJoined = false) {
  const filter = search.filter?.filter((text) => !includesValueOf(parseFilter(text), name));
  const steps = parsePath(name) ?? [];
  const each = steps.indexOf(EACH);
  if (each === 0) return undefined;
  // The server joins elements by commas, which they may contain. So it groups by whole arrays, which are taken apart here.
  const array = each === 1 ? `["${steps[0]}"]` : formatPath(steps.slice(0, each));
  const counts = new Map();
  for (const isRest of [false, true]) {
    const { query, view, label, hasRest } = compile({ ...search, filter }, { settings, grouped: each < 0 ? name : array, isRest });
    const sums = `sum by (${label}) (count_over_time(${followedBy(query, `[${endMs - startMs}ms]`)}))`;
    const groups = await readCounts(get, each < 0 && !isJoined ? `topk(${VALUES_MAX}, ${sums})` : sums, { time: lastNanosecond({ endMs }), view, by });
    counts.delete('');
    for (const { labels, value: events } of groups) {
      const text = Object.hasOwn(labels, label) ? labels[label] : '';
      const plain = isJoined ? text.split(',') : [text];
      const values = each < 0 ? plain : valuesAt(parseJson(text), steps.slice(each)).map(valueText);
      for (const value of new Set(values.length > 0 ? values : [''])) counts.set(value, (counts.get(value) ?? 0) + events);
    }
    if (!hasRest || (!counts.has('') && groups.length < VALUES_MAX)) break;
  }
  // A stage such as `keep` may have dropped the label.
  return [...counts.keys()].some(Boolean) ? counts : undefined;
}

/** Whether a count was refused for the number of its groups. @param {unknown} error */
export const hasTooManyValues = (error) => error instanceof ServerError && error.status === 400 && error.detail.includes('group by fewer labels');

/** Most frequent first. @param {Map<string, number>} counts */
export const ranked = (counts) => [...counts].sort(([one, ones], [other, others]) => others - ones || (one < other ? -1 : 1));
