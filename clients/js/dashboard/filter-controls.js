/**
 * The controls that add a filter, and the list from which one is removed.
 *
 * @module
 */

import { filterNameOf } from './content.js';
import { element, fill, iconButton, part } from './elements.js';
import { columnOf, compile, includesValueOf, parseFilter } from './filters.js';
import { titleOf } from './paths.js';
import { linkTo } from './place.js';
import { readableText } from './readable.js';
import { FIRST_PAGE, goTo, searchOfAddress } from './search-form.js';

/** @import { Field } from './fields.js' */
/** @import { Search } from './search-form.js' */
/** @import { Settings } from './stream-settings.js' */

/**
 * The shown search with one more filter, which replaces its opposite.
 *
 * @param {Field} field
 * @param {string} operator
 * @returns {Search}
 */
export function narrowed({ name, value }, operator) {
  const search = searchOfAddress();
  const others = (search.filter ?? []).filter((text) => ![`${name}=${value}`, `${name}!=${value}`].includes(columnOf(text)));
  // Alternatives stand side by side.
  const last = others.findLastIndex((text) => operator === '=' && includesValueOf(parseFilter(text), name));
  return { ...search, ...FIRST_PAGE, around: undefined, filter: others.toSpliced(last < 0 ? others.length : last + 1, 0, filterNameOf(name) + operator + value) };
}

/**
 * @param {Field} field
 * @param {'=' | '!='} operator
 */
export function filterButton(field, operator) {
  const [icon, verb] = operator === '=' ? ['+', 'Include'] : ['−', 'Exclude'];
  return iconButton(icon, `${verb} ${field.name}: ${field.value || '(none)'}`, () => goTo(narrowed(field, operator)));
}

/**
 * A value as a link that includes it.
 *
 * @param {Field} field
 * @param {Node | string} shown
 */
export function filterLink(field, shown) {
  const target = () => linkTo('search', narrowed(field, '='));
  const link = element('a', { href: target(), title: `Filter by ${field.name}`, draggable: 'false' }, shown);
  // The columns may have changed since.
  link.addEventListener('click', () => link.setAttribute('href', target()));
  return link;
}

/**
 * @param {Search} search
 * @param {() => Settings[]} settings
 */
export function showFilters({ filter: filters = [] }, settings) {
  const change = (/** @type {Partial<Search>} */ changes) => goTo({ ...searchOfAddress(), ...FIRST_PAGE, ...changes });
  const toBox = () => change({ q: compile({ ...searchOfAddress(), case: undefined }, { view: 'line', settings: settings() }).query, stream: '', filter: [] });
  fill(part('events-filters'),
    ...filters.map((text, at) => {
      const { name = text, operator = '=', value = '' } = parseFilter(text) ?? {};
      const isAlternative = operator === '=' && includesValueOf(parseFilter(filters[at - 1] ?? ''), name);
      return element('li', { class: operator === '=' ? 'chip' : 'chip excluded' },
        element('span', {}, isAlternative && 'or ', readableText(titleOf(columnOf(name))), operator === '=' ? ' is ' : ' is not ', element('strong', {}, value ? readableText(value) : 'empty')),
        iconButton('×', `Remove the filter ${columnOf(text)}`, () => change({ filter: filters.filter((other) => other !== text) })),
      );
    }),
    filters.length > 0 && filters.every(parseFilter) && element('li', {}, element('button', { type: 'button', class: 'plain', click: toBox }, 'Edit as LogQL')),
  );
}
