/**
 * Writes values into LogQL queries, names how a query reads events, and reads the warnings about it.
 *
 * @module
 */

import { ScribeError } from './errors.js';

/**
 * A LogQL string literal of this text, quotes included. Use it for every value that goes into a query.
 *
 * Invisible and bidirectional characters are escaped, so that a query reads as what it does.
 *
 * @param {string} text
 * @returns {string}
 */
export function quote(text) {
  if (typeof text !== 'string' || /\p{Surrogate}/u.test(text)) throw new TypeError('only well-formed text can be quoted');
  return JSON.stringify(text).replace(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu, (character) => {
    const digits = (character.codePointAt(0) ?? 0).toString(16);
    return digits.length > 4 ? `\\U${digits.padStart(8, '0')}` : `\\u${digits.padStart(4, '0')}`;
  });
}

/**
 * @typedef {'stored' | 'line'} View What a query sees of a wrapped or pushed entry: the stored event, or its log line with
 *   labels and metadata.
 */

/** @typedef {'arrival' | 'time'} By What times apply to: when an event arrived, or its own time, in the time field of its stream. */

/**
 * @typedef {object} Reading How a search or a count reads events. The defaults give the answer of `scribe search`.
 * @property {By} [by] `time` unless set. A search with `start`, `end`, `timeField` or `verify` keeps the order of arrival unless set.
 * @property {View} [view] `line` unless set. Values are always the stored bytes.
 * @property {string} [timeField] The path of a JSON field that times apply to instead.
 * @property {string} [timeZone] The zone of that field's times that name none, such as `Europe/Berlin`.
 */

/**
 * Throws a `TypeError` for options that are unknown, or do not go together.
 *
 * @param {Reading} reading
 */
export function checkReading({ by, view, timeField, timeZone }) {
  if (![undefined, 'stored', 'line'].includes(view)) throw new TypeError(`view must be "stored" or "line", not ${view}`);
  if (![undefined, 'arrival', 'time'].includes(by)) throw new TypeError(`by must be "arrival" or "time", not ${by}`);
  if (timeZone && !timeField) throw new TypeError('timeZone needs timeField');
  if (timeField && by === 'arrival') throw new TypeError('by: "arrival" cannot be combined with timeField');
}

/**
 * The server's warnings in a page or a count.
 *
 * @param {{ warnings?: unknown }} document
 * @returns {string[]}
 */
export function readWarnings({ warnings = [] }) {
  if (!Array.isArray(warnings) || warnings.some((warning) => typeof warning !== 'string')) throw new ScribeError('the response has invalid warnings');
  return warnings;
}
