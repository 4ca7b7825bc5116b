/**
 * A search, in the page's address and in its form. The address is the truth: the form writes to it and is filled from it.
 *
 * @module
 */

import { durationMs } from '../src/times.js';
import { element, fill, part, say } from './elements.js';
import { here, linkTo, numberOf, visit } from './place.js';
import { containing, kindOf, wordsOf } from './query.js';
import { preciseMoment } from './units.js';

/**
 * @typedef {object} Search
 * @property {string} q LogQL or plain text.
 * @property {string} stream Where plain text is looked for; empty for all streams.
 * @property {string} [since] A time in UTC, or a duration back from now.
 * @property {string} [until]
 * @property {'arrival'} [by] Ignores the streams' time fields.
 * @property {string[]} [filter] Values that events must have or lack, as in `verb=get` and `verb!=get`.
 * @property {'ignore'} [case] For `q`.
 * @property {'asc'} [order] Oldest first.
 * @property {string} [columns] Separated by commas.
 * @property {string[]} [top] The fields that the user has opened for their top values.
 * @property {string} [group] The field by which the histogram is split.
 * @property {number} [end] The position before which the result ends, on all of its pages. Without it, the result ends now.
 * @property {number} [now] With `end`, the time from which durations count back, in milliseconds.
 * @property {number} [from] Oldest first: only events from this position on.
 * @property {number} [to] Newest first: only events before this position.
 * @property {string} [cursor] A later page of a search by time.
 * @property {number} [around] Instead of matches, the events of `stream` around this position.
 */

export const FIRST_PAGE = { end: undefined, now: undefined, from: undefined, to: undefined, cursor: undefined };

/** @returns {Search} */
export function searchOfAddress(query = here().query) {
  const [q = '', stream = '', since, until, cursor, columns, group] = ['q', 'stream', 'since', 'until', 'cursor', 'columns', 'group'].map((name) => query.get(name) || undefined);
  const [end, now, from, to, around] = ['end', 'now', 'from', 'to', 'around'].map((name) => numberOf(query, name));
  return {
    q: q.trim(), stream: stream.trim(), since, until, by: readBy(query.get('by')), filter: query.getAll('filter'),
    case: query.get('case') === 'ignore' ? 'ignore' : undefined, order: query.get('order') === 'asc' ? 'asc' : undefined,
    columns, group, top: query.getAll('top'), end, now, from, to, cursor, around,
  };
}

/** Where a link to one stream's events leads that was made when they were shown under `#/streams`. */
export function movedAddress() {
  const { view, query } = here();
  const [search, text] = [searchOfAddress(), query.get('contains') ?? ''];
  if (view !== 'streams' || !search.stream) return undefined;
  const isOneWord = kindOf(text) === 'text' && (wordsOf(text)[0] ?? '') === text;
  return linkTo('search', { ...search, q: isOneWord ? text : containing([text], search.stream) });
}

/**
 * Goes to a search. The one that is shown runs again.
 *
 * @param {Search} search
 */
export const goTo = (search) => visit(linkTo('search', search));

/**
 * Changes how the results are shown, in the address and in the links to other pages, without searching again.
 *
 * @param {Pick<Search, 'columns' | 'top'>} changes
 * @param {'pushState' | 'replaceState'} method
 */
export function amend(changes, method) {
  history[method](null, '', linkTo('search', { ...searchOfAddress(), ...changes }));
  for (const link of part('events').querySelectorAll('[data-link][href]')) {
    const query = new URLSearchParams(link.getAttribute('href')?.split('?')[1]);
    link.setAttribute('href', linkTo('search', { ...searchOfAddress(query), ...changes }));
  }
}

/** @returns {Search} */
export function searchOfForm() {
  const [q, range] = [field('query').value.trim(), field('range').value];
  // The fields have local time and the address has UTC, so that links can be shared.
  const local = { custom: [field('since').value, field('until').value], day: edgesOf(field('day').value) }[range];
  const [since, until] = local?.map((text) => new Date(text).toJSON() ?? undefined) ?? [range];
  const shown = searchOfAddress();
  const stream = needsStream(q) ? field('stream').value.trim() : '';
  return {
    ...shown, ...FIRST_PAGE, around: undefined, q, stream, since, until, by: readBy(field('by').value),
    case: field('case').checked ? 'ignore' : undefined, order: field('order').checked ? 'asc' : undefined,
    // Another stream has other fields.
    ...(stream && shown.stream && stream !== shown.stream && { columns: undefined, group: undefined, top: [] }),
  };
}

/** Listens to the form. */
export function beginForm() {
  const form = /** @type {HTMLFormElement} */ (part('events-form'));
  form.addEventListener('submit', (event) => {
    event.preventDefault();
    goTo(searchOfForm());
  });
  field('query').addEventListener('keydown', (event) => {
    if (event.key !== 'Enter' || event.shiftKey || event.isComposing || event.defaultPrevented) return;
    event.preventDefault();
    form.requestSubmit();
  });
  field('query').addEventListener('input', showFields);
  for (const name of ['by', 'case', 'order']) field(name).addEventListener('change', () => form.requestSubmit());
  field('range').addEventListener('change', () => {
    showFields();
    if (!['custom', 'day'].includes(field('range').value)) form.requestSubmit();
  });
  addEventListener('keydown', (event) => {
    if (event.key !== '/' || event.ctrlKey || event.metaKey || part('events').hidden || document.activeElement?.matches(':read-write')) return;
    event.preventDefault();
    field('query').focus();
  });
}

/**
 * @param {Search} search
 * @param {{ sinceMs?: number, untilMs?: number }} times The search's times as moments.
 */
export function fillForm({ q, stream, since = '', until, by, order, case: letterCase }, { sinceMs, untilMs }) {
  field('query').value = q;
  field('stream').value = stream;
  field('by').value = by ?? 'time';
  field('case').checked = letterCase === 'ignore';
  field('order').checked = order === 'asc';
  const isListed = [...part('events-range').children].some((option) => option.getAttribute('value') === since);
  field('range').value = !until && isListed && (!since || durationMs(since)) ? since : 'custom';
  field('day').value = preciseMoment(sinceMs ?? Date.now()).slice(0, 10);
  const [dayStartMs, dayEndMs] = edgesOf(field('day').value).map(Date.parse);
  if (sinceMs === dayStartMs && untilMs === dayEndMs) field('range').value = 'day';
  for (const [name, ms] of Object.entries({ since: sinceMs, until: untilMs })) field(name).value = ms === undefined ? '' : preciseMoment(ms);
  showFields();
}

/**
 * Offers the choice between the events' own time and their arrival, if there is one.
 *
 * @param {boolean} hasTimeField
 */
export function offerTimes(hasTimeField) {
  part('events-by-label').hidden = !hasTimeField;
  say(part('events-range-name'), hasTimeField && field('by').value === 'time' ? 'Happened' : 'Arrived');
}

/** @param {string[]} streams */
export function suggestStreams(streams) {
  fill(part('events-streams'), ...streams.map((value) => element('option', { value })));
}

function showFields() {
  // LogQL names its own streams.
  part('events-stream-label').hidden = !needsStream(field('query').value);
  for (const name of ['day', 'since', 'until']) {
    // A hidden field that is half filled would keep the form from being submitted.
    field(name).disabled = field('range').value !== (name === 'day' ? 'day' : 'custom');
    part(`events-${name}-label`).hidden = field(name).disabled;
  }
}

/** @param {string} q */
const needsStream = (q) => ['text', 'stages'].includes(kindOf(q));

/** A local day can have 23 or 25 hours. @param {string} day */
const edgesOf = (day) => [`${day}T00:00`, `${day}T24:00`];

/** @param {string | null} text */
const readBy = (text) => (text === 'arrival' ? text : undefined);

/** @param {string} name */
const field = (name) => /** @type {HTMLInputElement} */ (part(`events-${name}`));
