/**
 * A search, in the page's address and in its form. The address is the truth: the form writes to it and is filled from it.
 *
 * @module
 */

import { durationMs } from '../src/times.js';
import { element, fill, part, say } from './elements.js';
import { here, linkTo, numberOf } from './place.js';
import { containing, kindOf } from './query.js';
import { preciseMoment } from './units.js';

/**
 * @typedef {object} Search
 * @property {string} q LogQL or plain text.
 * @property {string} stream Where plain text is looked for; empty for all streams.
 * @property {string} [since] A time in UTC, or a duration back from now.
 * @property {string} [until]
 * @property {'arrival'} [by] Ignores the streams' time fields.
 * @property {number} [to] Only events before this position.
 * @property {string} [cursor] With `to`, a later page of a search by time.
 * @property {number} [around] Instead of matches, the events of `stream` around this position.
 */

/** @returns {Search} */
export function searchOfAddress() {
  const { query } = here();
  const [q = '', stream = '', since, until, cursor] = ['q', 'stream', 'since', 'until', 'cursor'].map((name) => query.get(name) || undefined);
  return { q, stream, since, until, by: readBy(query.get('by')), to: numberOf(query, 'to'), cursor, around: numberOf(query, 'around') };
}

/** Where a link to one stream's events leads that was made when they were shown under `#/streams`. */
export function movedAddress() {
  const { view, query } = here();
  const [search, text] = [searchOfAddress(), query.get('contains') ?? ''];
  if (view !== 'streams' || !search.stream) return undefined;
  return linkTo('search', { ...search, q: kindOf(text) === 'text' ? text : containing(text, search.stream) });
}

/**
 * Goes to a search. The one that is shown runs again.
 *
 * @param {Search} search
 */
export function goTo(search) {
  const link = linkTo('search', search);
  if (link === location.hash) dispatchEvent(new HashChangeEvent('hashchange'));
  else location.hash = link;
}

/** Listens to the form. */
export function beginForm() {
  const form = /** @type {HTMLFormElement} */ (part('events-form'));
  form.addEventListener('submit', (event) => {
    event.preventDefault();
    const [q, range] = [field('query').value, field('range').value];
    // The fields have local time and the address has UTC, so that links can be shared.
    const [since, until] = range === 'custom' ? ['since', 'until'].map((name) => new Date(field(name).value).toJSON() ?? undefined) : [range];
    goTo({ q, stream: kindOf(q) === 'text' ? field('stream').value.trim() : '', since, until, by: readBy(field('by').value) });
  });
  field('query').addEventListener('keydown', (event) => {
    if (event.key !== 'Enter' || event.shiftKey || event.isComposing) return;
    event.preventDefault();
    form.requestSubmit();
  });
  field('query').addEventListener('input', showFields);
  field('by').addEventListener('change', () => form.requestSubmit());
  field('range').addEventListener('change', () => {
    showFields();
    if (field('range').value !== 'custom') form.requestSubmit();
  });
}

/**
 * @param {Search} search
 * @param {{ sinceMs?: number, untilMs?: number }} times The search's times as moments.
 */
export function fillForm({ q, stream, since = '', until, by }, { sinceMs, untilMs }) {
  field('query').value = q;
  field('stream').value = stream;
  field('by').value = by ?? 'time';
  const isListed = [...part('events-range').children].some((option) => option.getAttribute('value') === since);
  field('range').value = !until && isListed && (!since || durationMs(since)) ? since : 'custom';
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
  // LogQL names its own streams, and a metric query also how far back it counts.
  const kind = kindOf(field('query').value);
  part('events-stream-label').hidden = kind !== 'text';
  for (const option of part('events-range').querySelectorAll('option')) {
    option.disabled = kind === 'metric' && durationMs(option.value) !== undefined;
    if (option.disabled && option.selected) field('range').value = '';
  }
  for (const name of ['since', 'until']) {
    // A hidden field that is half filled would keep the form from being submitted.
    field(name).disabled = field('range').value !== 'custom' || (kind === 'metric' && name === 'since');
    part(`events-${name}-label`).hidden = field(name).disabled;
  }
}

/** @param {string | null} text */
const readBy = (text) => (text === 'arrival' ? text : undefined);

/** @param {string} name */
const field = (name) => /** @type {HTMLInputElement} */ (part(`events-${name}`));
