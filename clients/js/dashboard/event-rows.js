/**
 * The list of a search's events. Each is a few lines that open to its indented JSON. A pushed entry shows its line and labels.
 *
 * @module
 */

import { element, fill, part, time } from './elements.js';
import { fieldsOf, isSelectable } from './fields.js';
import { indented } from './indented.js';
import { parseJson } from './json.js';
import { linkTo } from './place.js';
import { parsePushed } from './pushed.js';
import { kindOf, selectorOf, termsOf, withFilter, withSenderFilter } from './query.js';
import { readableKey, readableText, readableValue, textOf } from './readable.js';
import { senderLink } from './rows.js';
import { bytes, count, preciseMoment } from './units.js';

/** @import { Field } from './fields.js' */
/** @import { Pushed } from './pushed.js' */
/** @import { Search } from './search-form.js' */
/** @import { Preview } from './tail.js' */

const EXCERPT_CHARACTERS = 400;
/** At most so much stands before a match. */
const LEAD_CHARACTERS = 120;

/** Open events stay open when the user pauses, or comes back from a proof. @type {Set<number>} */
const opened = new Set();

/** Draws events, newest first. */
export class EventRows {
  #list = part('events-rows');
  #search;
  #query;
  #terms;

  /**
   * @param {Search} search
   * @param {string} query The search as LogQL.
   */
  constructor(search, query) {
    this.#search = search;
    this.#query = query;
    this.#terms = termsOf(query);
    fill(this.#list);
  }

  /** Closes all events of later lists. */
  static forgetOpened() {
    opened.clear();
  }

  /** Whether the user is reading an event. */
  get hasOpenEvent() {
    return this.#list.querySelector('details[open]') !== null;
  }

  /**
   * Existing rows stay in place, which keeps the user's text selection and focus.
   *
   * @param {Preview[]} events
   */
  show(events) {
    const wanted = new Set(events.map(({ seq }) => seq));
    for (const row of [...this.#list.children]) if (!wanted.has(seqOf(row))) row.remove();
    const rows = new Map([...this.#list.children].map((row) => [seqOf(row), row]));
    let next = this.#list.firstElementChild;
    for (const event of events) {
      const row = rows.get(event.seq) ?? this.#row(event);
      if (row === next) next = row.nextElementSibling;
      else this.#list.insertBefore(row, next);
    }
  }

  /** @param {Preview} event */
  #row(event) {
    const { seq, stream, timestampMs, timeMs, sender, head, valueBytes } = event;
    const stored = textOf(head);
    const pushed = stored !== undefined && head.length === valueBytes ? parsePushed(stored) : undefined;
    const text = pushed?.line ?? stored;
    const query = this.#queryFor(pushed);
    const summary = element('summary', {},
      element('span', { class: 'about' },
        time(timeMs, preciseMoment),
        timeMs !== timestampMs && element('small', {}, 'arrived ', time(timestampMs)),
        element('span', {}, `${stream} · ${count(seq)}`),
        sender !== null && element('span', {}, 'from ', senderLink(sender, this.#searchFor(withSenderFilter(query, sender)))),
      ),
      element('span', {},
        element('span', { class: 'excerpt' },
          ...(text === undefined ? [readableKey(head.subarray(0, EXCERPT_CHARACTERS / 2))] : excerpt(text, this.#terms)),
          text === '' && element('small', {}, 'empty'),
        ),
        pushed && element('span', { class: 'labels' }, ...pairsOf(pushed).map((field) => {
          const parts = excerpt(`${field.label}=${field.value}`, this.#terms);
          return isSelectable(field) ? element('a', this.#filterLink(query, field), ...parts) : element('span', {}, ...parts);
        })),
      ),
    );
    const details = element('details', { open: opened.has(seq) }, summary);
    details.addEventListener('toggle', () => {
      if (!details.hasAttribute('open')) opened.delete(seq);
      else opened.add(seq);
      if (opened.has(seq) && details.children.length === 1) details.append(this.#whole(event, text, pushed));
    });
    return element('li', { 'data-seq': `${seq}`, 'aria-current': seq === this.#search.around && 'true' }, details);
  }

  /**
   * @param {Preview} event
   * @param {string | undefined} text
   * @param {Pushed | undefined} pushed
   */
  #whole({ seq, stream, sender, head, valueBytes }, text, pushed) {
    const isWhole = head.length === valueBytes;
    const json = isWhole && text !== undefined ? parseJson(text) : undefined;
    const fields = json ? fieldsOf(json, pushed && pairsOf(pushed)) : new Map();
    const query = this.#queryFor(pushed);
    const value = json ? indented(json, (node) => {
      const field = fields.get(node);
      return field && this.#filterLink(query, field);
    }) : readableValue(pushed ? new TextEncoder().encode(pushed.line) : head);
    return element('div', { class: 'whole' },
      element('p', { class: 'turn' },
        element('a', { href: linkTo('search', { stream, by: this.#search.by, around: seq }) }, 'Surrounding events'),
        element('a', { href: linkTo('record', { seq }) }, 'Record and proof'),
        pushed && element('span', { class: 'quiet' }, `Pushed with the time ${pushed.time}.`),
        fields.size > 0 && element('span', { class: 'quiet' }, 'Click a value to filter by it.'),
        sender !== null && element('span', { class: 'quiet' }, 'The sender is the node’s word.'),
        !isWhole && element('span', { class: 'quiet' }, `These are the first ${bytes(head.length)} of ${bytes(valueBytes)}.`),
      ),
      value,
    );
  }

  /**
   * The query that a click narrows. LogQL looks for text only in a pushed line, so plain text that was found beside the line
   * gives way to the label or metadata that has it.
   *
   * @param {Pushed | undefined} pushed
   */
  #queryFor(pushed) {
    const { q } = this.#search;
    if (!pushed || kindOf(q) !== 'text' || pushed.line.includes(q)) return this.#query;
    const field = pairsOf(pushed).find((pair) => isSelectable(pair) && pair.value.includes(q));
    return field ? withFilter(selectorOf(this.#query), field) : selectorOf(this.#query);
  }

  /** @param {string} q */
  #searchFor(q) {
    const { since, until, by } = this.#search;
    return { q, since, until, by };
  }

  /**
   * @param {string} query
   * @param {Field} field
   */
  #filterLink(query, field) {
    return { href: linkTo('search', this.#searchFor(withFilter(query, field))), title: `Filter by ${field.label}` };
  }
}

/** @param {Pushed} pushed */
const pairsOf = ({ labels, metadata }) => [...labels, ...metadata];

/** @param {Element} row */
const seqOf = (row) => Number(row.getAttribute('data-seq'));

/**
 * The beginning of an event, or the part around the newest term of the query, with the terms highlighted.
 *
 * @param {string} text
 * @param {string[]} terms
 */
function excerpt(text, terms) {
  const match = terms.map((term) => text.indexOf(term)).findLast((at) => at >= 0) ?? 0;
  const earliest = Math.max(match - LEAD_CHARACTERS, 0);
  // An excerpt reads better from the start of a field or word.
  const start = earliest > 0 ? earliest + text.slice(earliest, match).search(/[, ]/) + 1 : 0;
  const end = start + EXCERPT_CHARACTERS;
  // A cut may leave half a character.
  const shown = text.slice(start, end).replace(/\p{Surrogate}/gu, '');
  const anyTerm = new RegExp(`(${terms.map((term) => term.replace(/[$()*+.?[\\\]^{|}]/g, '\\$&')).join('|')})`);
  const parts = (terms.length > 0 ? shown.split(anyTerm) : [shown]).map((piece, at) => (at % 2 ? element('mark', {}, readableText(piece)) : readableText(piece)));
  return [start > 0 && '…', ...parts, end < text.length && '…'];
}
