/**
 * Filters, which include or exclude one value of a field, and the query that a search makes of them and its box.
 *
 * @module
 */

import { ScribeError } from '../src/errors.js';
import { quote } from '../src/logql.js';
import { isName, parsePath } from './paths.js';
import { ignoringCase, kindOf, toLogQl, withStages } from './query.js';

/** @import { View } from '../src/logql.js' */
/** @import { Search } from './search-form.js' */

/** @typedef {{ name: string, operator: string, value: string }} Filter An address has it as `verb=get` or `user.groups[*]!=ops`. */

/** The label by which filters reach a pushed line. Other events lack it, which is worth no warning. */
export const PUSHED_LINE = 'pushed__';
const LEDGER_LABELS = ['stream', 'sender', 'seq'];

/**
 * @param {string} text
 * @returns {Filter | undefined}
 */
export function parseFilter(text) {
  const [, name, operator, value] = /^((?:\["(?:(?!"\]).)*"\]|[^"!=])+)(!?=)(.*)$/s.exec(text) ?? [];
  return name && parsePath(name) ? { name, operator, value } : undefined;
}

/**
 * @param {Search} search
 * @param {{ view?: View, grouped?: string }} [options] `grouped` is a field that a count will group by, as the returned `label`.
 * @returns {{ query: string, view: View, label: string }}
 */
export function compile(search, { view = viewOf(search), grouped } = {}) {
  const filters = (search.filter ?? []).map((text) => {
    const filter = parseFilter(text);
    if (!filter) throw new ScribeError(`The address has an invalid filter, ${quote(text)}: write FIELD=VALUE or FIELD!=VALUE.`);
    return filter;
  });
  const names = [...new Set([...filters.map(({ name }) => name), ...(grouped ? [grouped] : [])])];
  // The number keeps a path's label apart from those that `| json` sets.
  const labelOf = (/** @type {string} */ name) => (isName(name) ? name : `${name.slice(-60).replace(/\W+/g, '_').replace(/^[\d_]+|_+$/g, '') || 'field'}__${names.indexOf(name)}`);
  // A query may have only a few parsers, so all paths share one.
  const paths = names.filter((name) => !isName(name)).map((name) => `${labelOf(name)}=${quote(name)}`);
  const parsers = [
    ...(names.some((name) => isName(name) && !LEDGER_LABELS.includes(name)) ? ['| json'] : []),
    ...(paths.length > 0 ? [`| json ${paths.join(', ')}`] : []),
  ];
  // In the stored view, a pushed line is a string within the event.
  const inLine = view === 'stored' && parsers.length > 0 ? [`| json ${PUSHED_LINE}="line" | line_format "{{.${PUSHED_LINE}}}"`, ...parsers] : [];
  const stages = [...parsers, ...inLine, ...filters.map(({ name, operator, value }) => `| ${labelOf(name)}${operator}${quote(value)}`)];
  const typed = toLogQl(search.q, search.stream);
  return { query: withStages(search.case ? ignoringCase(typed) : typed, stages), view, label: grouped ? labelOf(grouped) : '' };
}

/** Plain text also has to find an id in the labels and metadata of a push. @type {(search: Search) => View} */
const viewOf = ({ q }) => (q !== '' && kindOf(q) === 'text' ? 'stored' : 'line');
