/**
 * Completes fields and values in the search box, from those that the list of fields has seen.
 *
 * @module
 */

import { quote } from '../src/logql.js';
import { element, fill, part } from './elements.js';
import { isSelectable } from './fields.js';
import { narrowed } from './filter-controls.js';
import { parseFilter } from './filters.js';
import { kindOf } from './query.js';
import { readableText } from './readable.js';
import { goTo, searchOfForm } from './search-form.js';
import { ranked } from './top-values.js';

/** @import { Filter } from './filters.js' */

/**
 * @typedef {ReturnType<typeof import('./columns.js').tally>} Known
 * @typedef {{ shown: string, kind: string, text?: string, filter?: Filter }} Suggestion `text` replaces all before the cursor.
 */

const SUGGESTIONS_MAX = 10;

/** @param {() => Known} known */
export function beginCompletion(known) {
  const [box, list] = [/** @type {HTMLTextAreaElement} */ (part('events-query')), part('events-suggestions')];
  /** @type {Suggestion[]} */
  let suggestions = [];
  let chosen = -1;
  const show = (/** @type {Suggestion[]} */ next, index = -1) => {
    [suggestions, chosen] = [next.slice(0, SUGGESTIONS_MAX), index];
    fill(list, ...suggestions.map((each, at) =>
      element('li', { id: `suggestion-${at}`, role: 'option', 'aria-selected': `${at === chosen}`, click: () => accept(each) }, readableText(each.shown), element('small', {}, each.kind))));
    list.hidden = suggestions.length === 0;
    box.setAttribute('aria-activedescendant', chosen < 0 ? '' : `suggestion-${chosen}`);
  };
  const suggest = () => show(kindOf(box.value) === 'text' ? forText(box.value.trim(), known()) : forLogQl(box.value.slice(0, box.selectionEnd), known()));
  const accept = (/** @type {Suggestion} */ { text = '', filter }) => {
    const rest = kindOf(box.value) === 'text' ? '' : box.value.slice(box.selectionEnd);
    box.value = text + (text.endsWith('"') ? rest.replace(/^"/, '') : rest);
    box.setSelectionRange(text.length, text.length);
    suggest();
    if (filter) goTo({ ...searchOfForm(), filter: narrowed(filter, filter.operator).filter });
  };
  box.addEventListener('input', suggest);
  for (const name of ['blur', 'click']) box.addEventListener(name, () => show([]));
  // The box keeps the focus.
  list.addEventListener('mousedown', (event) => event.preventDefault());
  box.addEventListener('keydown', (event) => {
    if (list.hidden || event.isComposing) return;
    const target = { ArrowDown: chosen + 1, ArrowUp: Math.max(chosen, 0) - 1 + suggestions.length }[event.key];
    const isAccepted = chosen >= 0 && ['Enter', 'Tab'].includes(event.key);
    if (target !== undefined || isAccepted) event.preventDefault();
    if (target !== undefined) show(suggestions, target % suggestions.length);
    else if (isAccepted) accept(suggestions[chosen]);
    else if (['Enter', 'Escape', 'ArrowLeft', 'ArrowRight', 'Home', 'End'].includes(event.key)) show([]);
  }, { capture: true });
}

/**
 * @param {string} typed
 * @param {Known} known
 * @returns {Suggestion[]}
 */
function forText(typed, known) {
  if (typed === '') return [];
  const offer = (/** @type {Filter} */ filter) => ({ shown: `${filter.name} ${filter.operator === '=' ? 'is' : 'is not'} ${filter.value}`, kind: 'filter', filter });
  const begun = parseFilter(typed);
  if (begun) {
    const values = new Set([...valuesOf(known.get(begun.name), begun.value).slice(0, SUGGESTIONS_MAX - 1), begun.value]);
    return [...values].filter(Boolean).map((value) => offer({ ...begun, value }));
  }
  const filters = [...known].flatMap(([name, field]) => valuesOf(field, typed).slice(0, 5).map((value) => ({ name, operator: '=', value })));
  return [
    ...[...known.keys()].filter((name) => has(name, typed)).map((name) => ({ shown: name, kind: 'field', text: `${name}=` })),
    ...filters.sort((one, other) => one.value.length - other.value.length).map(offer),
  ];
}

/**
 * @param {string} before The query up to the cursor.
 * @param {Known} known
 * @returns {Suggestion[]}
 */
function forLogQl(before, known) {
  const comparison = /\b(\w+)\s*!?=\s*("[^"]*|)$/.exec(before);
  if (comparison) {
    const [, label, begun] = comparison;
    const start = before.slice(0, before.length - begun.length);
    return valuesOf([...known.values()].find((field) => field.label === label), begun.slice(1)).map((value) => ({ shown: value, kind: 'value', text: start + quote(value) }));
  }
  const [, begun] = /(?:[|,({]|\s(?:and|or|unwrap)\s)\s*(\w+)$/.exec(before) ?? [];
  if (!begun) return [];
  const start = before.slice(0, -begun.length);
  const parser = /\|\s*$/.test(start) && !/\|\s*json\b/.test(start) ? 'json | ' : '';
  const labels = [...known.values()].flatMap(({ label }) => (label && label !== begun && has(label, begun) ? [label] : []));
  return labels.map((label) => ({ shown: label, kind: 'field', text: start + parser + label }));
}

/** @type {(field: { counts: Map<string, number> } | undefined, typed: string) => string[]} */
const valuesOf = (field, typed) => (field ? ranked(field.counts) : []).map(([value]) => value).filter((value) => has(value, typed) && isSelectable({ name: '_', value }));

/** @type {(text: string, typed: string) => boolean} */
const has = (text, typed) => text.toLowerCase().includes(typed.toLowerCase());
