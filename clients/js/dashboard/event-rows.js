/**
 * The table of a search's events. A row opens to the event's indented JSON, and to the fields around a pushed or wrapped line.
 *
 * @module
 */

import { defaultColumns, isBlank } from './columns.js';
import { contentOf, LINE, SHOWN_BYTES_MAX } from './content.js';
import { element, fill, iconButton, part, time } from './elements.js';
import { isSelectable } from './fields.js';
import { filterButton, filterLink } from './filter-controls.js';
import { indented } from './indented.js';
import { splitPaths, titleOf } from './paths.js';
import { linkTo } from './place.js';
import { escaped, termsOf, toLogQl } from './query.js';
import { readableKey, readableLines, readableText, readableValue } from './readable.js';
import { amend, searchOfAddress } from './search-form.js';
import { ROWS_MAX } from './tail.js';
import { bytes, count, preciseMoment, timeZone } from './units.js';

/** @import { Content } from './content.js' */
/** @import { Field } from './fields.js' */
/** @import { Search } from './search-form.js' */
/** @import { Settings } from './stream-settings.js' */
/** @import { Preview } from './tail.js' */

const EXCERPT_CHARACTERS = 400;
/** At most so much stands before a match in a text that is cut. */
const LEAD_CHARACTERS = 40;
const ELEMENTS_MAX = 10;
const COLUMNS_MAX = 64;
/** A column of values up to this length is never wrapped. */
const SHORT_CHARACTERS = 16;
const WIDE_CHARACTERS = 70;

/** Open events stay open when the user pauses, or comes back from a proof. @type {Set<number>} */
const opened = new Set();

/** Draws events. */
export class EventRows {
  #body = part('events-rows');
  #search;
  #terms;
  #onColumns;
  /** @type {string[]} */
  #default = [];
  /** @type {Settings[]} */
  settings = [];
  /** @type {Preview[]} */
  events = [];
  /** @type {string[]} */
  columns = [];

  /**
   * @param {Search} search
   * @param {() => void} onColumns Is called when the columns have changed.
   */
  constructor(search, onColumns) {
    const terms = termsOf(toLogQl(search.q, search.stream));
    this.#search = search;
    this.#terms = new RegExp(`(${terms.map(escaped).join('|') || '(?!)'})`, search.case ? 'i' : '');
    this.#onColumns = onColumns;
    fill(this.#body);
    part('events-results').hidden = true;
  }

  /** Closes all events of later lists. */
  static forgetOpened() {
    opened.clear();
  }

  /** Whether the user is reading an event. */
  get hasOpenEvent() {
    return this.#body.querySelector('.whole') !== null;
  }

  /** @param {Preview[]} events */
  show(events) {
    if (events.length === this.events.length && events.every((event, at) => event === this.events[at])) return;
    // The columns of a live tail stay as long as they show something of every event.
    if (this.events.length < ROWS_MAX || events.some((event) => isBlank(contentOf(event), this.#default))) this.#default = defaultColumns(events, this.settings);
    this.events = events;
    this.#draw();
  }

  /** @param {string[]} columns Empty for the default. */
  choose(columns) {
    amend({ columns: columns.join(',') }, 'pushState');
    this.#draw();
    this.#onColumns();
  }

  /** @param {string} name */
  toggleColumn(name) {
    const others = this.columns.filter((column) => column !== name);
    if (!this.columns.includes(name)) others.push(name);
    this.choose(others.length > 0 ? others : [LINE]);
  }

  /** Existing rows stay in place, which keeps the user's text selection and focus. */
  #draw() {
    const chosen = splitPaths(searchOfAddress().columns ?? '').slice(0, COLUMNS_MAX);
    const columns = chosen.length > 0 ? chosen : this.#default;
    part('columns-reset').hidden = chosen.length === 0;
    part('events-results').hidden = this.events.length === 0;
    if (columns.join() !== this.columns.join()) {
      this.columns = columns;
      fill(this.#body);
      fill(part('events-head'), element('th', {}, `Time (${timeZone()})`), ...columns.map((column, at) => this.#heading(column, at)));
      this.#onColumns();
    }
    const wanted = new Set(this.events.map(({ seq }) => seq));
    for (const row of [...this.#body.children]) if (!wanted.has(seqOf(row))) row.remove();
    const drawn = new Set([...this.#body.children].map(seqOf));
    let next = this.#body.firstElementChild;
    for (const event of this.events) {
      if (!drawn.has(event.seq)) this.#insert(contentOf(event), next);
      while (next && seqOf(next) === event.seq) next = next.nextElementSibling;
    }
    // Tab stops once in the table, and arrow keys go on from there.
    this.#body.querySelector('.opener[tabindex="0"]')?.setAttribute('tabindex', '-1');
    this.#body.querySelector('.opener')?.setAttribute('tabindex', '0');
    part('events-table').style.setProperty('--columns', columns.map((column) => this.#width(column)).join(' '));
  }

  /** Long columns share the room that short ones leave. @param {string} column */
  #width(column) {
    if (column === LINE) return `minmax(20rem, ${2 * WIDE_CHARACTERS}fr)`;
    const longest = Math.max(...this.events.map((event) => contentOf(event).values(column).join(', ').length));
    if (column === 'stream' && this.columns.includes(LINE)) return 'fit-content(12rem)';
    return longest <= SHORT_CHARACTERS ? 'minmax(min-content, 5fr)' : `minmax(9rem, ${Math.min(longest, WIDE_CHARACTERS)}fr)`;
  }

  /**
   * @param {string} column
   * @param {number} at
   */
  #heading(column, at) {
    const { columns } = this;
    const change = (/** @type {() => void} */ act) => () => {
      act();
      part('events-head').children[Math.max(at, 1)]?.querySelector('button')?.focus();
    };
    const name = column === LINE ? 'Line' : titleOf(column);
    return element('th', { 'aria-label': name, title: name },
      ...name.split(/(?<=\.)/).flatMap((step) => [readableText(step), element('wbr')]),
      element('span', { class: 'actions' },
        at > 0 && iconButton('←', `Move ${name} left`, change(() => this.choose(columns.toSpliced(at - 1, 2, column, columns[at - 1])))),
        iconButton('×', `Remove the column ${name}`, change(() => this.toggleColumn(column))),
      ),
    );
  }

  /**
   * @param {Content} content
   * @param {Element | null} before
   */
  #insert(content, before) {
    const { seq, timeMs } = content.event;
    const opener = element('button', { type: 'button', class: 'opener', tabindex: '-1' }, time(timeMs, preciseMoment));
    const row = element('tr', { 'data-seq': `${seq}`, 'aria-current': seq === this.#search.around && 'true' },
      element('td', {}, opener),
      ...this.columns.map((column) => this.#cell(content, column)),
    );
    const update = () => {
      opener.setAttribute('aria-expanded', `${opened.has(seq)}`);
      if (opened.has(seq)) row.after(element('tr', { class: 'whole', 'data-seq': `${seq}` }, this.#whole(content)));
      else if (row.nextElementSibling?.matches('.whole')) row.nextElementSibling.remove();
    };
    row.addEventListener('click', ({ target }) => {
      const button = /** @type {Element} */ (target).closest('button');
      if (button ? button !== opener : getSelection()?.type === 'Range') return;
      if (!opened.delete(seq)) opened.add(seq);
      update();
    });
    this.#body.insertBefore(row, before);
    update();
  }

  /**
   * @param {Content} content
   * @param {string} column
   */
  #cell(content, column) {
    const { line, json, event } = content;
    if (column === LINE) {
      const parts = line === undefined ? [readableKey(event.head.subarray(0, EXCERPT_CHARACTERS / 2))] : excerpt(line, this.#terms);
      return element('td', {}, element('span', { class: json ? 'excerpt dense' : 'excerpt' }, ...parts, line === '' && element('small', {}, 'empty')));
    }
    const values = content.values(column);
    return element('td', { 'data-name': titleOf(column) },
      ...values.slice(0, ELEMENTS_MAX).map((value) => {
        const field = content.fieldAt(column, value);
        const buttons = field ? [filterButton(field, '='), filterButton(field, '!=')] : [];
        // Arrow keys reach them.
        for (const button of buttons) button.tabIndex = -1;
        return element('div', { class: 'value' },
          element('span', { class: value.length > SHORT_CHARACTERS && 'long' }, ...excerpt(value, this.#terms)),
          element('span', { class: 'actions' }, ...buttons),
        );
      }),
      values.length > ELEMENTS_MAX && element('small', {}, `and ${count(values.length - ELEMENTS_MAX)} more`),
    );
  }

  /** @param {Content} content */
  #whole({ event, json, pushed, inner, pairs: outer, extracted, lineFields }) {
    const pairs = [...outer, ...extracted];
    const { seq, stream, sender, timestampMs, head, valueBytes } = event;
    const isWhole = valueBytes <= SHOWN_BYTES_MAX;
    const around = linkTo('search', { stream, by: this.#search.by, columns: searchOfAddress().columns, around: seq });
    return element('td', { colspan: `${this.columns.length + 1}` },
      element('p', { class: 'turn' },
        element('a', { href: around }, 'Surrounding events'),
        element('a', { href: linkTo('record', { seq }) }, 'Record and proof'),
        element('span', { class: 'quiet' }, `Record ${count(seq)} of ${stream}, arrived `, time(timestampMs), '.'),
        pushed && element('span', { class: 'quiet' }, `Pushed with the time ${pushed.time}.`),
        sender !== null && element('span', { class: 'quiet' }, 'Sent by ', filterLink({ name: 'sender', value: sender }, readableText(sender)), ' (reported by the node).'),
        lineFields.size > 0 && element('span', { class: 'quiet' }, 'Click a value to filter by it.'),
        !isWhole && element('span', { class: 'quiet' }, `These are the first ${bytes(SHOWN_BYTES_MAX)} of ${bytes(valueBytes)}.`),
      ),
      pairs.length > 0 && element('p', { class: 'labels' }, ...pairs.map((pair) =>
        element('span', {}, ...withControls(pair, element('span', {}, ...excerpt(`${pair.label ?? pair.name}=${pair.value}`, this.#terms)))))),
      json && isWhole
        ? indented(json, (node, shown) => withControls(lineFields.get(node), shown))
        : readableValue((inner ? new TextEncoder().encode(inner.line) : head).subarray(0, SHOWN_BYTES_MAX)),
    );
  }
}

/**
 * ↑ and ↓ go from row to row, and ← and → along a row's buttons.
 *
 * @param {KeyboardEvent} event
 */
export function moveInTable(event) {
  const row = document.activeElement?.closest('tr:not(.whole)');
  const step = { ArrowUp: -1, ArrowDown: 1, ArrowLeft: -1, ArrowRight: 1 }[event.key];
  if (!row || !step || event.altKey || event.metaKey) return;
  event.preventDefault();
  const isVertical = ['ArrowUp', 'ArrowDown'].includes(event.key);
  const stops = /** @type {HTMLElement[]} */ ([...(isVertical ? part('events-rows').querySelectorAll('.opener') : row.querySelectorAll('button'))]);
  stops[stops.findIndex((stop) => (isVertical ? row.contains(stop) : stop === document.activeElement)) + step]?.focus();
}

/** @type {(field: Field | undefined, shown: Node) => Node[]} */
const withControls = (field, shown) => (field && isSelectable(field) ? [filterLink(field, shown), filterButton(field, '!=')] : [shown]);

/** @param {Element} row */
const seqOf = (row) => Number(row.getAttribute('data-seq'));

/**
 * The beginning of a text, or of a long one the part around the first term of the query, with the terms highlighted.
 *
 * @param {string} text
 * @param {RegExp} terms
 */
function excerpt(text, terms) {
  const match = text.length > EXCERPT_CHARACTERS / 2 ? text.search(terms) : 0;
  const earliest = Math.max(match - LEAD_CHARACTERS, 0);
  // An excerpt reads better from the start of a field or word.
  const start = earliest > 0 ? earliest + text.slice(earliest, match).search(/[, ]/) + 1 : 0;
  const end = start + EXCERPT_CHARACTERS;
  // A cut may leave half a character.
  const shown = text.slice(start, end).replace(/\p{Surrogate}/gu, '');
  const parts = shown.split(terms).map((piece, at) => (at % 2 ? element('mark', {}, readableLines(piece)) : readableLines(piece)));
  return [start > 0 && '…', ...parts, end < text.length && '…'];
}
