/**
 * Says why a search has found nothing. A cause is named only if a search for one event has shown that it is true.
 *
 * @module
 */

import { ScribeError } from '../src/errors.js';
import { quote } from '../src/logql.js';
import { contentOf, LINE } from './content.js';
import { element, fill, part } from './elements.js';
import { fieldsOf } from './fields.js';
import { compile } from './filters.js';
import { parseJson } from './json.js';
import { linkTo } from './place.js';
import { ignoringCase, kindOf, selectorOf, toLogQl, withStages, wordsOf } from './query.js';
import { textOf } from './readable.js';
import { FIRST_PAGE } from './search-form.js';
import { hasTimeField, settingsOf } from './stream-settings.js';
import { findEdgeMs, findEvents } from './tail.js';
import { moment, timeZone, utc } from './units.js';

/** @import { Search } from './search-form.js' */
/** @import { Server } from './server.js' */
/** @import { Settings } from './stream-settings.js' */
/** @import { Get, Preview, Question, Range } from './tail.js' */

/**
 * @typedef {object} Empty A search without matches.
 * @property {Search} search
 * @property {Question} question Of a log query.
 * @property {{ sinceMs?: number, untilMs?: number }} times
 * @property {Settings[]} settings
 * @property {string[] | undefined} streams Those that the user may read, if they are known.
 *
 * @typedef {(string | Node)[] | undefined} Cause
 */

/** All searches for a cause may take so long together. */
const EXPLAIN_MS_MAX = 5_000;
const NONE = 'No event matches.';
/** Names that a time's field often has, and the values that are worth a try under any name. */
const TIME_NAME = /time|date|(?:^|[^a-z])(?:ts|at)$/i;
const TIME_VALUE = /^\d{4}[-/]\d\d[-/]\d\d/;
const TIME_FIELDS_MAX = 3;
const NAMED_STREAMS_MAX = 8;

/**
 * Shows the likeliest cause, if any applies. A cause that could not be checked in time is not named.
 *
 * @param {Server} server
 * @param {AbortSignal} signal
 * @param {Empty} empty
 */
export async function explainEmpty(server, signal, empty) {
  const deadline = AbortSignal.any([signal, AbortSignal.timeout(EXPLAIN_MS_MAX)]);
  try {
    const cause = await whyEmpty((path) => server.get(path, {}, deadline), empty);
    signal.throwIfAborted();
    if (cause) fill(part('events-hint'), ...cause);
  } catch (error) {
    if (signal.aborted || !(error instanceof ScribeError)) throw error;
  }
}

/**
 * @param {Get} get
 * @param {Empty} empty
 * @returns {Promise<Cause>}
 */
async function whyEmpty(get, empty) {
  const { question, times: { sinceMs, untilMs } } = empty;
  if (untilMs !== undefined && untilMs <= (sinceMs ?? -1)) return ['The time range ends before it begins.'];
  let hasExpired = false;
  /** @type {Get} */
  const getAndNote = async (path) => {
    const answer = await get(path);
    hasExpired ||= answer.headers.has('scribe-expired-before');
    return answer;
  };
  const firstMs = await findEdgeMs(getAndNote, question, 'asc');
  if (firstMs === undefined) {
    return noStream(empty, hasExpired);
  }
  const isMetric = kindOf(empty.search.q) === 'metric';
  if ((sinceMs ?? untilMs) === undefined) return isMetric ? undefined : inQuery(get, empty);
  // A metric can lack a value for other reasons, such as a threshold.
  if (isMetric && await findOne(get, empty, {})) return undefined;
  const verb = question.by === 'time' ? 'happened' : 'arrived';
  const lastMs = sinceMs === undefined ? undefined : await findEdgeMs(get, question, 'desc');
  const outside = (untilMs !== undefined && untilMs <= firstMs && `The first event ${verb} at ${moment(firstMs)}, after this range.${hasExpired ? ' Older events may have expired.' : ''}`)
    || (lastMs !== undefined && lastMs < (sinceMs ?? 0) && `The last event ${verb} at ${moment(lastMs)}, before this range.`);
  if (!outside) return (isMetric ? undefined : await inQuery(get, empty)) ?? inRange(get, empty, NONE);
  try {
    return (await inRange(get, empty, outside)) ?? [outside];
  } catch (error) {
    if (!(error instanceof ScribeError)) throw error;
    return [outside];
  }
}

/**
 * @param {Empty} empty
 * @param {boolean} hasExpired
 * @returns {Cause}
 */
function noStream({ question, streams }, hasExpired) {
  if (streams?.length === 0 && !hasExpired) return ['There are no events yet in any stream that you can read.'];
  const others = !streams?.length || streams.length > NAMED_STREAMS_MAX ? 'The Streams page lists the streams you can read.' : `The streams you can read: ${streams.join(', ')}.`;
  return [`No stream matches ${selectorOf(question.query)}${hasExpired ? ', or its events have expired' : ''}. ${others}`];
}

/**
 * Whether a similar query finds events in the same range.
 *
 * @param {Get} get
 * @param {Empty} empty
 * @returns {Promise<Cause>}
 */
async function inQuery(get, empty) {
  const { search, settings } = empty;
  const [typed, words, filters] = [toLogQl(search.q, search.stream), kindOf(search.q) === 'text' ? wordsOf(search.q) : [], search.filter ?? []];
  /** @type {[changes: Partial<Search>, cause: string, link: string][]} */
  const guesses = [];
  if (!search.case && ignoringCase(typed) !== typed) {
    guesses.push([{ case: 'ignore' }, 'The search is case-sensitive, and some events match in another case.', 'Search again and ignore case']);
  }
  if (filters.length > (search.q === '' ? 1 : 0)) {
    guesses.push([{ filter: filters.slice(0, -1) }, 'Some events match without the last filter.', 'Remove that filter']);
  }
  if (words.length > 1) {
    guesses.push([{ q: `|= ${words.map(quote).join(' or ')}` }, 'Some events have one of the words, but none has all of them.', 'Search for any of the words']);
  }
  for (const [changes, cause, text] of guesses) {
    const { query, view } = compile({ ...search, ...changes }, { settings });
    if (await findOne(get, empty, { query, view })) return [`${NONE} ${cause} `, link(search, changes, text)];
  }
  return undefined;
}

/**
 * Whether the query finds events by another time, or at another time.
 *
 * @param {Get} get
 * @param {Empty} empty
 * @param {string} known What is said first.
 * @returns {Promise<Cause>}
 */
async function inRange(get, empty, known) {
  const { search, question, settings } = empty;
  if (question.by === 'time' && await findOne(get, empty, { by: 'arrival' })) {
    return [`${known} Some matching events arrived in this range, but happened outside it. `, link(search, { by: 'arrival' }, 'Select by arrival')];
  }
  if (question.by === 'arrival' && hasTimeField(settings, question.query) && await findOne(get, empty, { by: 'time' })) {
    return [`${known} Some matching events happened in this range, but arrived outside it. `, link(search, { by: undefined }, 'Select by event time')];
  }
  const match = await findOne(get, empty, { by: 'arrival', since: undefined, until: undefined });
  if (!match) return undefined;
  const command = await timeFieldCommand(get, empty, match);
  if (command) {
    return [`${known} Some matching events arrived outside this range, but have a time within it. To select by that time, an admin can run `, element('code', {}, command), '.'];
  }
  return [`${known} Some events match outside this range. `, link(search, { since: undefined, until: undefined }, 'Search at any time')];
}

/**
 * The command that gives an event's stream a time field by which the search finds something.
 *
 * @param {Get} get
 * @param {Empty} empty
 * @param {Preview} event
 */
async function timeFieldCommand(get, empty, event) {
  const own = settingsOf(empty.settings, event.stream);
  if (own?.time_field) return undefined;
  const query = withStages(empty.question.query, [`| stream=${quote(event.stream)}`]);
  for (const field of timeFieldsOf(event)) {
    for (const zone of [undefined, timeZone()]) {
      if (!await findOne(get, empty, { query, by: 'arrival', time_field: field, time_zone: zone })) continue;
      // A new pattern would take the stream away from the settings that it has.
      const pattern = own?.pattern.endsWith('*') ? `'${own.pattern}'` : event.stream;
      return `scribe streams set ${pattern} --time-field ${field}${zone ? ` --time-zone ${zone}` : ''}`;
    }
  }
  return undefined;
}

/** The fields that may have an event's time. Their names need no quotes in a shell. @param {Preview} event */
function timeFieldsOf(event) {
  const { pushed, inner } = contentOf(event);
  if (pushed) return ['time'];
  const root = parseJson(textOf(event.head) ?? '');
  const named = [...(root ? fieldsOf(root).values() : [])].filter(({ name, value }) => /^[\w@][\w@.-]*$/.test(name) && (TIME_NAME.test(name) || TIME_VALUE.test(value)));
  return [...named.slice(0, TIME_FIELDS_MAX).map(({ name }) => name), ...(root && !inner ? [] : [LINE])];
}

/**
 * One event that the search finds with these changes.
 *
 * @param {Get} get
 * @param {Empty} empty
 * @param {Partial<Range>} changes
 */
async function findOne(get, { question, times }, changes) {
  const [since, until] = [times.sinceMs, times.untilMs].map(utc);
  return (await findEvents(get, { ...question, order: 'desc', since, until, ...changes }, 1)).events.at(0);
}

/** @type {(search: Search, changes: Partial<Search>, text: string) => Node} */
const link = (search, changes, text) => element('a', { href: linkTo('search', { ...search, ...FIRST_PAGE, ...changes }) }, text);
