/**
 * The list of a search's events. Each is a few lines that open to its indented JSON.
 *
 * @module
 */

import { element, fill, part, time } from './elements.js';
import { fieldsOf } from './fields.js';
import { indented } from './indented.js';
import { parseJson } from './json.js';
import { linkTo } from './place.js';
import { termsOf, withFilter, withSenderFilter } from './query.js';
import { readableKey, readableText, readableValue, textOf } from './readable.js';
import { senderLink } from './rows.js';
import { bytes, count, preciseMoment } from './units.js';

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
    const [newest, oldest] = [this.#list.firstElementChild, this.#list.lastElementChild].map(seqOf);
    this.#list.prepend(...events.filter(({ seq }) => seq > newest).map((event) => this.#row(event)));
    this.#list.append(...events.filter(({ seq }) => seq < oldest).map((event) => this.#row(event)));
  }

  /** @param {Preview} event */
  #row(event) {
    const { seq, stream, timestampMs, sender, head, valueBytes } = event;
    const { since, until } = this.#search;
    const text = textOf(head);
    const summary = element('summary', {},
      element('span', { class: 'about' },
        time(timestampMs, preciseMoment),
        element('span', {}, `${stream} · ${count(seq)}`),
        sender !== null && element('span', {}, 'from ', senderLink(sender, { q: withSenderFilter(this.#query, sender), since, until })),
      ),
      element('span', { class: 'excerpt' },
        ...(text === undefined ? [readableKey(head.subarray(0, EXCERPT_CHARACTERS / 2))] : excerpt(text, this.#terms)),
        valueBytes === 0 && element('small', {}, 'empty'),
      ),
    );
    const details = element('details', { open: opened.has(seq) }, summary);
    details.addEventListener('toggle', () => {
      if (!details.hasAttribute('open')) opened.delete(seq);
      else opened.add(seq);
      if (opened.has(seq) && details.children.length === 1) details.append(this.#whole(event, text));
    });
    return element('li', { 'data-seq': `${seq}`, 'aria-current': seq === this.#search.around && 'true' }, details);
  }

  /**
   * @param {Preview} event
   * @param {string | undefined} text
   */
  #whole({ seq, stream, sender, head, valueBytes }, text) {
    const isWhole = head.length === valueBytes;
    const json = isWhole && text !== undefined ? parseJson(text) : undefined;
    const fields = json ? fieldsOf(json) : new Map();
    const { since, until } = this.#search;
    const value = json ? indented(json, (node) => {
      const field = fields.get(node);
      return field && { href: linkTo('search', { q: withFilter(this.#query, field), since, until }), title: `Filter by ${field.label}` };
    }) : readableValue(head);
    return element('div', { class: 'whole' },
      element('p', { class: 'turn' },
        element('a', { href: linkTo('search', { stream, around: seq }) }, 'Surrounding events'),
        element('a', { href: linkTo('record', { seq }) }, 'Record and proof'),
        fields.size > 0 && element('span', { class: 'quiet' }, 'Click a value to filter by it.'),
        sender !== null && element('span', { class: 'quiet' }, 'The sender is the node’s word.'),
        !isWhole && element('span', { class: 'quiet' }, `These are the first ${bytes(head.length)} of ${bytes(valueBytes)}.`),
      ),
      value,
    );
  }
}

/** @param {Element | null} row */
const seqOf = (row) => Number(row?.getAttribute('data-seq') ?? -1);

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
