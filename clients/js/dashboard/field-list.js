/**
 * The list of fields beside the table. Its names come from a sample; an open field is counted over all matches. Columns that
 * cost the server little are open from the start.
 *
 * @module
 */

import { ScribeError, ServerError } from '../src/errors.js';
import { tally } from './columns.js';
import { contentOf, filterNameOf, LINE } from './content.js';
import { element, fill, iconButton, part } from './elements.js';
import { isSelectable } from './fields.js';
import { filterButton, filterLink } from './filter-controls.js';
import { columnOf } from './filters.js';
import { parsePath, titleOf } from './paths.js';
import { linkTo } from './place.js';
import { followedBy, textFieldsOf, toLogQl } from './query.js';
import { readableText } from './readable.js';
import { amend, FIRST_PAGE, goTo, searchOfAddress } from './search-form.js';
import { endingAt } from './snapshot.js';
import { ROWS_MAX } from './tail.js';
import { countValues, hasTooManyValues, ranked, VALUES_MAX } from './top-values.js';
import { count, counted } from './units.js';

/** @import { EventRows } from './event-rows.js' */
/** @import { Get, Preview } from './tail.js' */
/** @import { Matches } from './top-values.js' */

/**
 * @typedef {{ counts: Map<string, number>, note: string }} Values
 * @typedef {(closed: AbortSignal) => Get} GetUntil Its requests end with the search, or when the field is closed.
 */

const FIELDS_MAX = 200;
const FIRST_VALUES = 8;
/** So that several columns fit beside the table. */
const FIRST_VALUES_UNASKED = 5;
/** A column is taken for an id if a full sample has a value for every so many events. */
const EVENTS_PER_ID = 3;
/** Columns that have no values to count. */
const UNCOUNTED = ['seq', 'arrived', LINE];

/** The columns that the user has closed stay closed in later searches. @type {Set<string>} */
const dismissed = new Set();

/** The fields of one search. */
export class FieldList {
  #list = part('fields-list');
  #rows;
  #get;
  /** The columns that are open although the user has not asked for them. @type {Set<string>} */
  #unasked = new Set();
  /** @type {Preview[]} */
  #sample = [];
  /** @type {Matches | undefined} */
  #matches;
  #isReady = false;
  /** @type {Map<string, { values: Promise<Values>, closer: AbortController }>} */
  #counted = new Map();
  /** The fields whose longer list is shown. @type {Set<string>} */
  #expanded = new Set();
  /** The fields and values that have been seen. */
  known = tally([]);

  /**
   * @param {EventRows} rows
   * @param {GetUntil} get
   */
  constructor(rows, get) {
    this.#rows = rows;
    this.#get = get;
    fill(this.#list);
  }

  /**
   * Call this before the first sample.
   *
   * @param {string[]} columns
   */
  openAtOnce(columns) {
    const top = searchOfAddress().top ?? [];
    this.#unasked = new Set(columns.filter((name) => !dismissed.has(name) && !top.includes(name)));
  }

  /** Whether new counts would move what the user is about to choose. */
  get isInUse() {
    return this.#list.matches(':hover, :has(:focus-visible)');
  }

  /** @param {Preview[]} events */
  sample(events) {
    this.#sample = [...new Map(events.map((event) => [event.seq, event])).values()];
    this.known = tally(this.#sample.map(contentOf));
    this.draw();
    this.#offerParser();
  }

  /** Lines of text have no fields until the query has a parser. */
  #offerParser() {
    const search = searchOfAddress();
    const query = toLogQl(search.q, search.stream);
    const lines = this.#sample.map(contentOf).flatMap(({ json, line }) => (json || !line ? [] : [line]));
    part('fields-parser').hidden = textFieldsOf(query).hasAny || 2 * lines.length <= this.#sample.length || search.around !== undefined;
    part('fields-logfmt').hidden = !lines.some((line) => /(?:^|\s)\w+=\S/.test(line));
    part('fields-logfmt').setAttribute('href', linkTo('search', { ...search, ...FIRST_PAGE, q: followedBy(query, '| logfmt'), stream: '' }));
  }

  /**
   * Counts the open fields anew, and others when they are opened.
   *
   * @param {Matches} [matches] Without it, only the sample is counted.
   */
  async count(matches) {
    [this.#matches, this.#isReady] = [matches, true];
    for (const name of [...this.#counted.keys()]) this.#forget(name);
    await this.showOpen();
  }

  /** Counts the open fields that are in sight. One with many values is slow, so it goes last. */
  async showOpen() {
    const items = [...this.#list.children].sort((one, other) => this.#valuesSeen(nameOf(one)) - this.#valuesSeen(nameOf(other)));
    await Promise.all(items.map((item) => this.#showValues(item)));
  }

  /** @param {string} name */
  #valuesSeen(name) {
    return this.known.get(name)?.counts.size ?? 0;
  }

  /** Cancels a field's count, if it is still running. @param {string} name */
  #forget(name) {
    this.#counted.get(name)?.closer.abort();
    this.#counted.delete(name);
  }

  /** Existing items stay in place, which keeps the focus. */
  draw() {
    const typed = /** @type {HTMLInputElement} */ (part('fields-find')).value.trim();
    const { columns } = this.#rows;
    const top = searchOfAddress().top ?? [];
    const all = this.#sample.length > 0 ? new Set([...columns, ...this.#unasked, ...[...this.known.keys(), ...top].sort(), ...UNCOUNTED]) : [];
    const names = [...all].filter((name) => name.toLowerCase().includes(typed.toLowerCase())).slice(0, FIELDS_MAX);
    // The sample may lack a rare field.
    if (names.length === 0 && parsePath(typed)) names.push(typed);
    const focused = /** @type {HTMLElement | null} */ (this.#list.querySelector(':focus'));
    for (const item of [...this.#list.children]) if (!names.includes(nameOf(item))) item.remove();
    const items = new Map([...this.#list.children].map((item) => [nameOf(item), item]));
    names.forEach((name, at) => {
      const item = items.get(name) ?? this.#item(name, top.includes(name) || this.#unasked.has(name));
      /** @type {HTMLInputElement} */ (item.firstElementChild).checked = columns.includes(name);
      if (this.#list.children[at] !== item) this.#list.insertBefore(item, this.#list.children[at] ?? null);
    });
    focused?.focus({ preventScroll: true });
  }

  /**
   * @param {string} name
   * @param {boolean} isOpen
   */
  #item(name, isOpen) {
    const title = `Show ${name} as a column`;
    const item = element('li', { 'data-field': name }, element('input', { type: 'checkbox', title, 'aria-label': title, change: () => this.#rows.toggleColumn(name) }));
    const details = element('details', { open: isOpen }, element('summary', {}, readableText(titleOf(name))), element('div', { class: 'values' }, element('small', {}, 'Counting…')));
    details.addEventListener('toggle', () => this.#showValues(item));
    details.firstElementChild?.addEventListener('click', () => this.#choose(name, !details.hasAttribute('open')));
    item.append(UNCOUNTED.includes(name) ? element('span', {}, name === LINE ? 'Line' : readableText(name)) : details);
    const graph = () => goTo({ ...searchOfAddress(), ...FIRST_PAGE, around: undefined, group: filterNameOf(name) });
    if (!UNCOUNTED.includes(name)) item.append(iconButton('', `Graph by ${titleOf(name)}`, graph));
    return item;
  }

  /**
   * @param {string} name
   * @param {boolean} isOpen
   */
  #choose(name, isOpen) {
    const others = (searchOfAddress().top ?? []).filter((other) => other !== name);
    amend({ top: isOpen ? [...others, name] : others }, 'replaceState');
    this.#unasked.delete(name);
    if (isOpen) return;
    dismissed.add(name);
    this.#forget(name);
  }

  /** @param {Element} item */
  async #showValues(item) {
    const [name, into] = [nameOf(item), item.querySelector('[open] > .values')];
    if (!into || !this.#isReady || !part('fields').hasAttribute('open')) return;
    const isUnasked = this.#unasked.has(name);
    if (isUnasked && this.#sample.length >= ROWS_MAX && EVENTS_PER_ID * this.#countSample(name).size > this.#sample.length) {
      this.#offerCount(item, into);
      return;
    }
    const { values: counting, closer } = this.#counted.get(name) ?? this.#beginCount(name);
    const { counts, note } = await counting;
    if (closer.signal.aborted) return;
    const first = isUnasked ? FIRST_VALUES_UNASKED : FIRST_VALUES;
    const values = ranked(counts).slice(0, this.#expanded.has(name) ? VALUES_MAX : first);
    const showMore = async () => {
      this.#expanded.add(name);
      await this.#showValues(item);
      into.querySelectorAll('a')[first]?.focus();
    };
    fill(into,
      element('ol', {}, ...values.map(([value, events]) => valueItem(name, value, events, values[0][1]))),
      values.length < Math.min(counts.size, VALUES_MAX) && element('button', { type: 'button', class: 'plain', click: showMore }, 'More values'),
      note && element('small', {}, readableText(note)),
    );
  }

  /**
   * The server has no dictionary for a column of ids, and would read every event.
   *
   * @param {Element} item
   * @param {Element} into
   */
  #offerCount(item, into) {
    const countAnyway = () => {
      this.#choose(nameOf(item), true);
      fill(into, element('small', {}, 'Counting…'));
      item.querySelector('summary')?.focus();
      this.#showValues(item);
    };
    fill(into,
      element('small', {}, 'Too many different values to count quickly.'),
      element('button', { type: 'button', class: 'plain', click: countAnyway }, 'Count anyway'),
    );
  }

  /** Counts run one after the other. @param {string} name */
  #beginCount(name) {
    const closer = new AbortController();
    const earlier = Promise.all([...this.#counted.values()].map(({ values }) => values));
    const counting = { values: earlier.then(() => this.#count(name, closer.signal)), closer };
    this.#counted.set(name, counting);
    return counting;
  }

  /**
   * @param {string} name
   * @param {AbortSignal} closed
   * @returns {Promise<Values>}
   */
  async #count(name, closed) {
    let why = '';
    try {
      const isJoined = this.#sample.some((event) => contentOf(event).pairs.some((pair) => pair.isElement && pair.name === name.replace(/\W/g, '_')));
      const counts = this.#matches && (await countValues(endingAt(this.#get(closed), this.#matches.end), this.#matches, filterNameOf(name), isJoined));
      if (counts) {
        this.known.set(name, { ...this.known.get(name), counts });
        return { counts, note: '' };
      }
    } catch (error) {
      if (!(error instanceof ScribeError)) throw error;
      if (hasTooManyValues(error)) why = ': there are too many different values. Add a filter, or choose a shorter range';
      else if (error instanceof ServerError) why = `: ${error.detail}`;
    }
    return { counts: this.#countSample(name), note: `Counted in only ${counted(this.#sample.length, 'event')}${why}.` };
  }

  /** @param {string} name */
  #countSample(name) {
    /** @type {Map<string, number>} */
    const counts = new Map();
    for (const event of this.#sample) {
      const values = contentOf(event).values(name);
      for (const value of new Set(values.length > 0 ? values : [''])) counts.set(value, (counts.get(value) ?? 0) + 1);
    }
    return counts;
  }
}

/**
 * @param {string} name
 * @param {string} value
 * @param {number} events
 * @param {number} most
 */
function valueItem(name, value, events, most) {
  const field = { name, value };
  const shown = value ? readableText(value.slice(0, 200)) : element('em', {}, '(none)');
  const item = element('li', { class: searchOfAddress().filter?.map(columnOf).includes(`${name}=${value}`) && 'included' },
    isSelectable(field) ? filterLink(field, shown) : shown,
    element('span', { class: 'number' }, count(events)),
    isSelectable(field) && filterButton(field, '!='),
  );
  item.style.setProperty('--share', `${(100 * events) / most}%`);
  return item;
}

/** @param {Element} item */
const nameOf = (item) => item.getAttribute('data-field') ?? '';
