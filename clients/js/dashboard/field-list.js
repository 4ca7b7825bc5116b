/**
 * The list of fields beside the table. Its names come from a sample; a field that is opened is counted over all matches.
 *
 * @module
 */

import { ScribeError, ServerError } from '../src/errors.js';
import { tally } from './columns.js';
import { contentOf, LINE } from './content.js';
import { element, fill, part } from './elements.js';
import { isSelectable } from './fields.js';
import { filterButton, filterLink } from './filter-controls.js';
import { parsePath } from './paths.js';
import { readableText } from './readable.js';
import { amend, searchOfAddress } from './search-form.js';
import { countValues, ranked, VALUES_MAX } from './top-values.js';
import { count, counted } from './units.js';

/** @import { EventRows } from './event-rows.js' */
/** @import { Preview } from './tail.js' */
/** @import { Matches } from './top-values.js' */

/** @typedef {{ counts: Map<string, number>, note: string }} Values */

const FIELDS_MAX = 200;
const FIRST_VALUES = 8;
/** Columns that have no values to count. */
const UNCOUNTED = ['seq', 'arrived', LINE];

/** The fields of one search. */
export class FieldList {
  #list = part('fields-list');
  #rows;
  /** @type {Preview[]} */
  #sample = [];
  /** @type {Matches | undefined} */
  #matches;
  #isReady = false;
  /** @type {Map<string, Promise<Values>>} */
  #counted = new Map();
  /** The fields whose longer list is shown. @type {Set<string>} */
  #expanded = new Set();
  /** The fields and values that have been seen. */
  known = tally([]);

  /** @param {EventRows} rows */
  constructor(rows) {
    this.#rows = rows;
    fill(this.#list);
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
  }

  /**
   * Counts the open fields anew, and others when they are opened.
   *
   * @param {Matches} [matches] Without it, only the sample is counted.
   */
  async count(matches) {
    [this.#matches, this.#isReady] = [matches, true];
    this.#counted.clear();
    await Promise.all([...this.#list.children].map((item) => this.#showValues(item)));
  }

  /** Existing items stay in place, which keeps the focus. */
  draw() {
    const typed = /** @type {HTMLInputElement} */ (part('fields-find')).value.trim();
    const { columns } = this.#rows;
    const top = searchOfAddress().top ?? [];
    const all = this.#sample.length > 0 ? new Set([...columns, ...[...this.known.keys(), ...top].sort(), ...UNCOUNTED]) : [];
    const names = [...all].filter((name) => name.toLowerCase().includes(typed.toLowerCase())).slice(0, FIELDS_MAX);
    // The sample may lack a rare field.
    if (names.length === 0 && parsePath(typed)) names.push(typed);
    const focused = /** @type {HTMLElement | null} */ (this.#list.querySelector(':focus'));
    for (const item of [...this.#list.children]) if (!names.includes(nameOf(item))) item.remove();
    const items = new Map([...this.#list.children].map((item) => [nameOf(item), item]));
    names.forEach((name, at) => {
      const item = items.get(name) ?? this.#item(name, top.includes(name));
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
    const details = element('details', { open: isOpen }, element('summary', {}, readableText(name)), element('div', { class: 'values' }, element('small', {}, 'Counting…')));
    details.addEventListener('toggle', () => this.#showValues(item));
    details.firstElementChild?.addEventListener('click', () => {
      const others = (searchOfAddress().top ?? []).filter((other) => other !== name);
      amend({ top: details.hasAttribute('open') ? others : [...others, name] }, 'replaceState');
    });
    item.append(UNCOUNTED.includes(name) ? element('span', {}, name === LINE ? 'Whole event' : readableText(name)) : details);
    return item;
  }

  /** @param {Element} item */
  async #showValues(item) {
    const [name, into] = [nameOf(item), item.querySelector('[open] > .values')];
    if (!into || !this.#isReady) return;
    // Counts run one after the other.
    const counting = this.#counted.get(name) ?? Promise.all(this.#counted.values()).then(() => this.#count(name));
    this.#counted.set(name, counting);
    const { counts, note } = await counting;
    const values = ranked(counts).slice(0, this.#expanded.has(name) ? VALUES_MAX : FIRST_VALUES);
    const showMore = async () => {
      this.#expanded.add(name);
      await this.#showValues(item);
      into.querySelectorAll('a')[FIRST_VALUES]?.focus();
    };
    fill(into,
      element('ol', {}, ...values.map(([value, events]) => valueItem(name, value, events, values[0][1]))),
      values.length < Math.min(counts.size, VALUES_MAX) && element('button', { type: 'button', class: 'plain', click: showMore }, 'More values'),
      note && element('small', {}, readableText(note)),
    );
  }

  /**
   * @param {string} name
   * @returns {Promise<Values>}
   */
  async #count(name) {
    let why = '';
    try {
      const counts = this.#matches && (await countValues(this.#matches, name));
      if (counts) {
        this.known.set(name, { ...this.known.get(name), counts });
        return { counts, note: '' };
      }
    } catch (error) {
      if (!(error instanceof ScribeError)) throw error;
      why = error instanceof ServerError ? `: ${error.detail}` : '';
    }
    const counts = new Map();
    for (const event of this.#sample) {
      const values = contentOf(event).values(name);
      for (const value of new Set(values.length > 0 ? values : [''])) counts.set(value, (counts.get(value) ?? 0) + 1);
    }
    return { counts, note: `Counted in only ${counted(this.#sample.length, 'event')}${why}.` };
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
  const item = element('li', {},
    isSelectable(field) ? filterLink(field, shown) : shown,
    element('span', { class: 'number' }, count(events)),
    isSelectable(field) && filterButton(field, '!='),
  );
  item.style.setProperty('--share', `${(100 * events) / most}%`);
  return item;
}

/** @param {Element} item */
const nameOf = (item) => item.getAttribute('data-field') ?? '';
