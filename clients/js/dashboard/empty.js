/**
 * Says why a search has found nothing. A cause is named only if a search for one event has shown that it is true.
 *
 * @module
 */

import { ScribeError } from '../src/errors.js';
import { quote } from '../src/logql.js';
import { contentOf, LINE } from './content.js';
import { element } from './elements.js';
import { fieldsOf } from './fields.js';
import { compile, parseFilter } from './filters.js';
import { parseJson } from './json.js';
import { linkTo } from './place.js';
import { ignoringCase, kindOf, selectorOf, toLogQl, withStages, wordsOf } from './query.js';
import { textOf } from './readable.js';
import { hasTimeField, settingsOf } from './stream-settings.js';
import { findEdgeMs, findEvents } from './tail.js';
import { moment, timeZone } from './units.js';

/** @import { Search } from './search-form.js' */
/** @import { Settings } from './stream-settings.js' */
/** @import { Get, Preview, Question, Range } from './tail.js' */

/**
 * @typedef {object} Empty A search without matches.
 * @property {Search} search
 * @property {Question} question Of a log query.
 * @property {{ sinceMs?: number, untilMs?: number }} times
 * @property {Settings[]} settings
 *
 * @typedef {(string | Node)[] | undefined} Cause
 */

const NONE = 'No event matches.';
/** Names that a time's field often has, and the values that are worth a try under any name. */
const TIME_NAME = /time|date|(?:^|[^a-z])(?:ts|at)$/i;
const TIME_VALUE = /^\d{4}[-/]\d\d[-/]\d\d/;
const TIME_FIELDS_MAX = 3;

/**
 * @param {Get} get
 * @param {Empty} empty
 * @returns {Promise<Cause>} The likeliest cause, if any applies.
 */
export async function whyEmpty(get, empty) {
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
    return [`No stream matches ${selectorOf(question.query)}${hasExpired ? ', or its events have expired' : ''}. The Streams page lists the streams you can read.`];
  }
  if ((sinceMs ?? untilMs) === undefined) return inQuery(get, empty);
  const verb = question.by === 'time' ? 'happened' : 'arrived';
  const lastMs = sinceMs === undefined ? undefined : await findEdgeMs(get, question, 'desc');
  const outside = (untilMs !== undefined && untilMs <= firstMs && `The first event ${verb} at ${moment(firstMs)}, after this range.${hasExpired ? ' Older events may have expired.' : ''}`)
    || (lastMs !== undefined && lastMs < (sinceMs ?? 0) && `The last event ${verb} at ${moment(lastMs)}, before this range.`);
  if (!outside) return (await inQuery(get, empty)) ?? inRange(get, empty, NONE);
  try {
    return (await inRange(get, empty, outside)) ?? [outside];
  } catch (error) {
    if (!(error instanceof ScribeError)) throw error;
    return [outside];
  }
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
  if (words.length === 1 && parseFilter(search.q)?.operator === '=') {
    guesses.push([{ q: '', filter: [...filters, search.q] }, 'This was searched for as text, but some events match it as a filter.', 'Filter by the field']);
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
  const [since, until] = [times.sinceMs, times.untilMs].map((ms) => (ms === undefined ? undefined : new Date(ms).toISOString()));
  return (await findEvents(get, { ...question, order: 'desc', since, until, ...changes }, 1)).events.at(0);
}

/** @type {(search: Search, changes: Partial<Search>, text: string) => Node} */
const link = (search, changes, text) => element('a', { href: linkTo('search', { ...search, ...changes }) }, text);
