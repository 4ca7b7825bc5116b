/**
 * Filters, which include or exclude one value of a field, and the query that a search makes of them and its box.
 *
 * @module
 */

import { ScribeError } from '../src/errors.js';
import { quote } from '../src/logql.js';
import { isName, parsePath } from './paths.js';
import { ignoringCase, kindOf, toLogQl, withStages } from './query.js';
import { lineFieldsOf } from './stream-settings.js';
import { OTLP_BODY } from './wrapped.js';

/** @import { View } from '../src/logql.js' */
/** @import { Search } from './search-form.js' */
/** @import { Settings } from './stream-settings.js' */

/** @typedef {{ name: string, operator: string, value: string }} Filter An address has it as `verb=get` or `user.groups[*]!=ops`. */

/** How the labels begin by which filters reach a pushed or wrapped line. Other events lack them, which is worth no warning. */
export const PUSHED_LINE = 'pushed__';
const LEDGER_LABELS = ['stream', 'sender', 'seq'];
const LINE_FIELDS_MAX = 16;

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
 * @param {{ view?: View, grouped?: string, settings?: Settings[] }} [options] `grouped` is a field that a count will group by, as the returned `label`.
 * @returns {{ query: string, view: View, label: string }}
 */
export function compile(search, { view = viewOf(search), grouped, settings = [] } = {}) {
  const filters = (search.filter ?? []).map((text) => {
    const filter = parseFilter(text);
    if (!filter) throw new ScribeError(`Invalid filter ${quote(text)} in the URL: use FIELD=VALUE or FIELD!=VALUE.`);
    return filter;
  });
  const names = [...new Set([...filters.map(({ name }) => name), ...(grouped ? [grouped] : [])])];
  // The number keeps a path's label apart from those that `| json` sets.
  const labelOf = (/** @type {string} */ name) => (isName(name) ? name : `${name.slice(-60).replace(/\W+/g, '_').replace(/^[\d_]+|_+$/g, '') || 'field'}__${names.indexOf(name)}`);
  // A query may have only a few parsers, so all paths share one.
  const paths = names.filter((name) => !isName(name));
  const byName = names.some((name) => isName(name) && !LEDGER_LABELS.includes(name)) ? ['| json'] : [];
  const byPath = paths.length > 0 ? [`| json ${paths.map((name) => `${labelOf(name)}=${quote(name)}`).join(', ')}`] : [];
  // `| json` may set any label. Unless a path's is dropped, the server has to read each event that lacks the path.
  const between = byName.length > 0 && byPath.length > 0 ? [`| drop ${paths.map(labelOf).join(', ')}`] : [];
  const parsers = [...byName, ...between, ...byPath];
  const typed = toLogQl(search.q, search.stream);
  const inLine = view === 'stored' && parsers.length > 0 ? [toInnerLine(lineFieldsOf(settings, typed), byName.length > 0), ...byName, ...byPath] : [];
  const stages = [...parsers, ...inLine, ...filters.map(({ name, operator, value }) => `| ${labelOf(name)}${operator}${quote(value)}`)];
  return { query: withStages(search.case ? ignoringCase(typed) : typed, stages), view, label: grouped ? labelOf(grouped) : '' };
}

/**
 * In the stored view, a pushed or wrapped line is a value within the event. These stages make it the line.
 *
 * @param {string[]} lineFields
 * @param {boolean} isParsed Whether `| json` has run.
 */
function toInnerLine(lineFields, isParsed) {
  const paths = [...lineFields.slice(0, LINE_FIELDS_MAX), 'line'];
  const labels = paths.map((_, at) => `${PUSHED_LINE}${at}`);
  // No path leads to the body of an OTLP event.
  const [parser, body] = lineFields.includes(OTLP_BODY) ? [isParsed ? '' : '| json ', [OTLP_BODY]] : ['', []];
  const template = [...body, ...labels].map((label) => `{{.${label}}}`).join('');
  return `${parser}| json ${paths.map((path, at) => `${labels[at]}=${quote(path)}`).join(', ')} | line_format "${template}"`;
}

/** Plain text also has to find an id in the labels and metadata of a push. @type {(search: Search) => View} */
const viewOf = ({ q }) => (q !== '' && kindOf(q) === 'text' ? 'stored' : 'line');
