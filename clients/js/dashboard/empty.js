/**
 * Says why a search has found nothing, from the first and the last event of its streams.
 *
 * @module
 */

import { element } from './elements.js';
import { linkTo } from './place.js';
import { ignoringCase, selectorOf, toLogQl, wordsOf } from './query.js';
import { findEdgeMs } from './tail.js';
import { moment } from './units.js';

/** @import { Get, Question } from './tail.js' */

const BY_ARRIVAL = 'The range selects by time of arrival, not by a time inside the events.';
const BY_TIME = 'The range selects by the time inside the events, not by their arrival.';

/**
 * @param {Get} get
 * @param {Question} question Of a log query.
 * @param {{ sinceMs?: number, untilMs?: number }} range
 * @param {import('./search-form.js').Search} search
 * @returns {Promise<string | Node>}
 */
export async function whyEmpty(get, question, { sinceMs, untilMs }, search) {
  const { query, view, by } = question;
  const selector = selectorOf(query);
  const [verb, rule] = by === 'time' ? ['happened', BY_TIME] : ['arrived', BY_ARRIVAL];
  let hasExpired = false;
  /** @type {Get} */
  const getAndNote = async (path) => {
    const answer = await get(path);
    hasExpired ||= answer.headers.has('scribe-expired-before');
    return answer;
  };
  const firstMs = await findEdgeMs(getAndNote, question, 'asc');
  const expiry = hasExpired ? ' Older events may have expired.' : '';
  if (firstMs === undefined) return `No stream matches ${selector}${hasExpired ? ', or its events have expired' : ''}. The Streams page lists the streams you can read.`;
  if (untilMs !== undefined && untilMs <= (sinceMs ?? -1)) return 'The time range ends before it begins.';
  if (untilMs !== undefined && untilMs <= firstMs) return `The first event ${verb} at ${moment(firstMs)}, after this range.${expiry} ${rule}`;
  const lastMs = sinceMs === undefined ? undefined : await findEdgeMs(get, question, 'desc');
  if (lastMs !== undefined && lastMs < (sinceMs ?? 0)) return `The last event ${verb} at ${moment(lastMs)}, before this range. ${rule}`;
  const hints = [
    view === 'stored' && wordsOf(search.q).length > 1 && 'Events must contain all the words.',
    view === 'stored' && search.q.includes('=') && 'This was searched for as text; to filter by a field, choose a suggestion while you type.',
    search.filter?.length && 'Events must match all filters.',
    /\|\s*\w+\s*[=!<>]/.test(search.q) && 'A field filter needs | json or | logfmt before it, and nested names are joined by _.',
    (sinceMs ?? untilMs) !== undefined && `Try a wider time range. ${rule}`,
  ];
  const typed = toLogQl(search.q, search.stream);
  const inAnyCase = !search.case && ignoringCase(typed) !== typed && element('a', { href: linkTo('search', { ...search, case: 'ignore' }) }, 'Search again and ignore case');
  return element('span', {}, ['No event matches.', ...hints.filter(Boolean)].join(' '), inAnyCase && ' The search is case-sensitive. ', inAnyCase);
}
