/**
 * Writes values into LogQL queries, and names what a query sees.
 *
 * @module
 */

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
 * @typedef {'stored' | 'line'} View What a query sees of an entry of a Loki push: the stored event, or the pushed line with its
 *   labels and metadata.
 */

/**
 * Throws a `TypeError` for an unknown view.
 *
 * @param {unknown} view
 */
export function checkView(view) {
  if (view !== 'stored' && view !== 'line') throw new TypeError(`view must be "stored" or "line", not ${view}`);
}
