/**
 * Turns what is in the search box into LogQL, and adds filters to it. The server parses queries; this file only looks at their
 * outline.
 *
 * @module
 */

import { quote } from '../src/logql.js';

/** @import { Field } from './fields.js' */

const STRING_OR_COMMENT = /"(?:[^"\\]|\\.)*"|`[^`]*`|#.*/g;
/** A selector begins with a label and an operator, which pasted JSON never does. */
const SELECTOR = /\{\s*(?:\}|[A-Za-z_]\w*\s*[=!])/;
const LOG_QUERY = new RegExp(`^\\s*${SELECTOR.source}`);
/** Arithmetic may come first, as in `100 * sum(…)`. */
const CALL = /^[\s(]*(?:-?[\d.]+\s*[-+*/%^][\s(]*)*[a-z_]+\s*(?:\(|by\b|without\b)/i;
const CHANGES_LINE = /\|\s*(?:line_format\s*["`]|unpack\s*(?:[|#]|![=~]|$))/i;

/**
 * @param {string} text
 * @returns {'text' | 'log' | 'metric'}
 */
export function kindOf(text) {
  if (LOG_QUERY.test(text)) return 'log';
  return CALL.test(text) && SELECTOR.test(text) ? 'metric' : 'text';
}

/**
 * LogQL as it is, or the query for plain text.
 *
 * @param {string} text
 * @param {string} stream Empty for all streams.
 */
export const toLogQl = (text, stream) => (kindOf(text) === 'text' ? containing(text, stream) : text.trim());

/**
 * The query for a stream's events that have this text.
 *
 * @param {string} text
 * @param {string} stream Empty for all streams.
 */
export const containing = (text, stream) => `${stream ? `{stream=${quote(stream)}}` : '{stream=~".+"}'}${text && ` |= ${quote(text)}`}`;

/** @param {string} query A log query. */
export const selectorOf = (query) => query.slice(0, outline(query).indexOf('}') + 1);

/**
 * The name in `stream="name"`, if the query has one selector and that has such a matcher.
 *
 * @param {string} query
 */
export function onlyStreamOf(query) {
  const matcher = /^[^{]*\{(?:[^}]*,)?\s*stream\s*=\s*(?=["`][^{]*$)/.exec(outline(query));
  return matcher ? /^["`]([\w.-]+)["`]/.exec(query.slice(matcher[0].length))?.[1] : undefined;
}

/**
 * Appends to a query, on a new line if the query ends in a comment.
 *
 * @param {string} query
 * @param {string} more
 */
export const followedBy = (query, more) => `${query}${outline(query).endsWith('#') ? '\n' : ' '}${more}`;

/**
 * A log query narrowed to the events whose field has this value.
 *
 * @param {string} query
 * @param {Field} field
 */
export function withFilter(query, field) {
  const [selector, matcher] = [selectorOf(query), `${field.label}=${quote(field.value)}`];
  const stages = query.slice(selector.length);
  if (field.origin === 'labels') {
    if (['{', ' ', ','].some((before) => selector.includes(before + matcher))) return query;
    return `${selector.slice(0, -1)}${/["`][\s#]*\}$/.test(outline(selector)) ? ', ' : ''}${matcher}}${stages}`;
  }
  // A later stage may drop metadata, or replace the line that has the field.
  if (field.origin === 'metadata') return stages.startsWith(` | ${matcher}`) ? query : `${selector} | ${matcher}${stages}`;
  const change = outline(query).search(CHANGES_LINE);
  return change < 0 ? withJsonFilter(query, field) : `${withJsonFilter(query.slice(0, change).trimEnd(), field)} ${query.slice(change)}`;
}

/**
 * @param {string} query
 * @param {Field} field
 */
function withJsonFilter(query, { label, path, value }) {
  const filter = `| ${label}=${quote(value)}`;
  if (path !== undefined) return followedBy(query, `| json ${label}=${quote(path)} ${filter}`);
  // A query may have only a few parsers, so an earlier `| json` is reused unless a later stage may have changed the label.
  const changesLabel = new RegExp(`^\\s*(?:json\\s*$|json\\s.*\\b${label}\\b|(?:logfmt|pattern|regexp|label_format|drop|keep)\\b)`, 'is');
  const last = outline(query).split('|').findLast((stage) => changesLabel.test(stage));
  return followedBy(query, last?.trim().toLowerCase() === 'json' ? filter : `| json ${filter}`);
}

/**
 * A log query narrowed to one sender, unless it ends with that filter already.
 *
 * @param {string} query
 * @param {string} sender
 */
export function withSenderFilter(query, sender) {
  const filter = `| sender=${quote(sender)}`;
  return query.endsWith(filter) ? query : followedBy(query, filter);
}

/**
 * The texts that a log query asks for by `|=` or `=`, to be highlighted.
 *
 * @param {string} query
 */
export function termsOf(query) {
  const [shape, stages] = [outline(query), selectorOf(query).length];
  return [...query.matchAll(STRING_OR_COMMENT)].flatMap(({ 0: literal, index }) => {
    const isWanted = index > stages && /[|\w]\s*=\s*$/.test(shape.slice(Math.max(index - 8, 0), index));
    return isWanted && /^["`][^\\]+["`]$/.test(literal) ? [literal.slice(1, -1)] : [];
  });
}

/**
 * The query with every character of a string or comment replaced by its first one.
 *
 * @param {string} query
 */
const outline = (query) => query.replace(STRING_OR_COMMENT, (found) => found[0].repeat(found.length));
