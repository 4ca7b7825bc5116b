/**
 * Says why a search has found nothing, from the first and the last event of its streams.
 *
 * @module
 */

import { selectorOf } from './query.js';
import { findEvents } from './tail.js';
import { moment } from './units.js';

/** @import { Get } from './tail.js' */

const BY_ARRIVAL = 'The range selects by time of arrival, not by a time inside the events.';

/**
 * @param {Get} get
 * @param {string} query A log query.
 * @param {{ sinceMs?: number, untilMs?: number }} range
 */
export async function whyEmpty(get, query, { sinceMs, untilMs }) {
  const selector = selectorOf(query);
  const edge = async (/** @type {'asc' | 'desc'} */ order) => (await findEvents(get, { query: selector, order }, 1)).events.at(0);
  const first = await edge('asc');
  if (!first) return `No stream matches ${selector}. Streams lists those that you may read.`;
  if (untilMs !== undefined && untilMs <= (sinceMs ?? -1)) return 'The time range ends before it begins.';
  if (untilMs !== undefined && untilMs <= first.timestampMs) return `The first event arrived at ${moment(first.timestampMs)}, after this range. ${BY_ARRIVAL}`;
  const last = sinceMs === undefined ? undefined : await edge('desc');
  if (last && last.timestampMs < (sinceMs ?? 0)) return `The last event arrived at ${moment(last.timestampMs)}, before this range. ${BY_ARRIVAL}`;
  const hints = [
    query !== selector && 'Text and field names are case-sensitive; in LogQL, |~ "(?i)text" ignores case.',
    /\|\s*\w+\s*[=!<>]/.test(query) && 'A field filter needs | json or | logfmt before it, and nested names are joined by _.',
    (sinceMs ?? untilMs) !== undefined && `Try a wider time range. ${BY_ARRIVAL}`,
  ];
  return ['No event matches.', ...hints.filter(Boolean)].join(' ');
}
