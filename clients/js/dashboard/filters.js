/**
 * Filters, which include or exclude one value of a field, and the query that a search makes of them and its box.
 *
 * @module
 */

import { ScribeError } from '../src/errors.js';
import { quote } from '../src/logql.js';
import { OUTER } from './fields.js';
import { isName, parsePath } from './paths.js';
import { SERVICE_LABELS, SERVICE_NAME } from './pushed.js';
import { ignoringCase, kindOf, textFieldsOf, toLogQl, withLastStages, withStages } from './query.js';
import { lineFieldsOf } from './stream-settings.js';
import { OTLP_BODY } from './wrapped.js';

/** @import { View } from '../src/logql.js' */
/** @import { Search } from './search-form.js' */
/** @import { Settings } from './stream-settings.js' */

/** @typedef {{ name: string, operator: string, value: string }} Filter An address has it as `verb=get` or `user.groups[*]!=ops`. */

/** Before a plain name, this says that pushed entries have a label of that name. The filter means what the column shows. */
export const COLUMN = 'column:';
/** How the labels begin by which filters reach a pushed or wrapped line. */
const PUSHED_LINE = 'pushed__';
const LEDGER_LABELS = ['stream', 'sender', 'seq'];
const LINE_FIELDS_MAX = 16;

/**
 * @param {string} text
 * @returns {Filter | undefined}
 */
export function parseFilter(text) {
  const [, name, operator, value] = /^((?:\["(?:(?!"\]).)*"\]|[^"!=])+)(!?=)(.*)$/s.exec(text) ?? [];
  return name && (parsePath(name) || isName(bare(name))) ? { name, operator, value } : undefined;
}

/** The column that a filter's name stands for. @param {string} name */
export const columnOf = (name) => (name.startsWith(COLUMN) ? name.slice(COLUMN.length) : name);

/** @param {string} name */
const bare = (name) => (name.startsWith(OUTER) ? name.slice(OUTER.length) : columnOf(name));

/**
 * A filter selects what the column of its name shows: the line's field, or else the label. In LogQL the label wins, so a name that
 * may be both is read as a path, too. Several included values of one field mean any of them.
 *
 * @param {Search} search
 * @param {{ view?: View, grouped?: string, isRest?: boolean, settings?: Settings[] }} [options] `grouped` is a field that a count will
 *   group by, as the returned `label`. If that `hasRest`, the events without the label need a second count, with `isRest`.
 * @returns {{ query: string, view: View, label: string, hasRest: boolean, needless: string[], paths: Map<string, string> }} A warning of
 *   the server that has one of the `needless` texts is about the stages that are added here. `paths` has the field of each added label.
 */
export function compile(search, { view = viewOf(search), grouped = '', isRest = false, settings = [] } = {}) {
  const filters = (search.filter ?? []).map((text) => {
    const filter = parseFilter(text);
    if (!filter) throw new ScribeError(`Invalid filter ${quote(text)} in the URL: use FIELD=VALUE or FIELD!=VALUE.`);
    return filter;
  });
  const typed = toLogQl(search.q, search.stream);
  const lineFields = lineFieldsOf(settings, typed);
  const names = [...new Set([...filters.map(({ name }) => name), grouped])].filter(Boolean);
  const { captures, hasLogfmt } = textFieldsOf(typed);
  const isOfText = (/** @type {string} */ name) => isName(name) && !LEDGER_LABELS.includes(name) && (hasLogfmt || captures.includes(name.replace(/_extracted$/, '')));
  // Lines of JSON may lie among those of logfmt. But `| json` sets `__error__` for text, which the user's stages may test.
  const needsJson = (/** @type {string} */ name) => !isOfText(name) || (hasLogfmt && !typed.includes('__error__'));
  const plain = names.filter((name) => isName(bare(name)) && !LEDGER_LABELS.includes(name) && needsJson(name));
  const outer = plain.filter((name) => name.startsWith(OUTER));
  // In the stored view, the line is parsed last, so its fields win anyway.
  const twofold = view === 'line' ? plain.filter((name) => name.startsWith(COLUMN) || (lineFields.length > 0 && isName(name))) : [];
  const copied = view === 'stored' ? outer : [];
  const paths = names.filter((name) => !isName(bare(name)) || twofold.includes(name));
  // The number keeps a path's label apart from those that `| json` sets.
  const labelOf = (/** @type {string} */ name) => (paths.includes(name) || copied.includes(name)
    ? `${bare(name).slice(-60).replace(/\W+/g, '_').replace(/^[\d_]+|_+$/g, '') || 'field'}__${names.indexOf(name)}`
    : bare(name));
  const byName = plain.length > 0 ? ['| json'] : [];
  // A query may have only a few parsers, so all paths share one.
  const byPath = paths.length > 0 ? [`| json ${paths.map((name) => `${labelOf(name)}=${quote(bare(name))}`).join(', ')}`] : [];
  // `| json` may set any label. Unless a path's is dropped, the server has to read each event that lacks the path.
  const between = byName.length > 0 && byPath.length > 0 ? [`| drop ${paths.map(labelOf).join(', ')}`] : [];
  const parsers = [...byName, ...between, ...byPath];
  const stages = view === 'line' || parsers.length === 0 ? parsers : [
    ...toPushedLabels(plain.filter((name) => !isName(name)).map(bare)),
    ...parsers,
    ...copied.map((name) => `| label_format ${labelOf(name)}="{{.${bare(name)}}}"`),
    toInnerLine(lineFields, byName.length > 0), ...byName, ...byPath,
  ];
  /** @type {string[]} */
  const lastStages = [];
  const testOf = (/** @type {Filter} */ { name, operator, value }) =>
    (twofold.includes(name) ? twofoldTest(labelOf(name), bare(name), operator, value) : labelOf(name) + operator + quote(value));
  for (const group of alternatives(filters)) {
    const tests = group.map((filter) => (group.length > 1 && twofold.includes(filter.name) ? `(${testOf(filter)})` : testOf(filter)));
    (group.some(({ name }) => isOfText(name)) ? lastStages : stages).push(`| ${tests.join(' or ')}`);
  }
  if (isRest) stages.push(`| ${labelOf(grouped)}=""`);
  return {
    query: withLastStages(withStages(search.case ? ignoringCase(typed) : typed, stages), lastStages),
    view,
    label: isRest ? bare(grouped) : labelOf(grouped),
    hasRest: twofold.includes(grouped),
    needless: [PUSHED_LINE, ...twofold.map(labelOf), ...[...twofold, ...outer].map(bare).filter((name) => !search.q.includes(name)).map((name) => `${name}_extracted`)],
    paths: new Map([...paths, ...copied].map((name) => [labelOf(name), columnOf(name)])),
  };
}

/** Whether a filter includes a value of this field. @type {(filter: Filter | undefined, name: string) => boolean} */
export const includesValueOf = (filter, name) => filter?.operator === '=' && columnOf(filter.name) === columnOf(name);

/** Groups of filters: an event has to pass one filter of each. @param {Filter[]} filters */
const alternatives = (filters) => filters
  .map((filter) => (filter.operator === '=' ? filters.filter((other) => includesValueOf(other, filter.name)) : [filter]))
  .filter(([first], at) => first === filters[at]);

/**
 * Tests one label, or another where the first is empty.
 *
 * @param {string} first
 * @param {string} second
 * @param {string} operator
 * @param {string} value
 */
function twofoldTest(first, second, operator, value) {
  const [one, other] = [first, second].map((label) => label + operator + quote(value));
  if (value === '') return `${one} ${operator === '=' ? 'and' : 'or'} ${other}`;
  return operator === '=' ? `${one} or (${first}="" and ${other})` : `${one} and (${first}!="" or ${other})`;
}

/**
 * In the stored view, the labels and metadata of a push are values within the event. This stage gives them their names.
 *
 * @param {string[]} names
 */
function toPushedLabels(names) {
  // Of the paths that have a value, the last one counts.
  const pathsOf = (/** @type {string} */ name) => [`metadata.${name}`, ...[...(name === SERVICE_NAME ? SERVICE_LABELS.toReversed() : []), name].map((label) => `labels.${label}`)];
  return names.length > 0 ? [`| json ${[...new Set(names)].flatMap((name) => pathsOf(name).map((path) => `${name}=${quote(path)}`)).join(', ')}`] : [];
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
