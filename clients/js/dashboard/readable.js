/**
 * What users have stored, as a person can read it: all that is there, and nothing that it could do.
 *
 * @module
 */

import { element } from './elements.js';

const ROW_BYTES = 16;

/** What has no form of its own, or changes that of others: controls, directions, joiners, private and unknown characters. */
const UNSEEN = /([\p{Cc}\p{Cf}\p{Zl}\p{Zp}\p{Co}\p{Cn}])/u;

/**
 * Bytes as text; nothing where they are none. The last character may be cut.
 *
 * @param {Uint8Array} bytes
 */
export function textOf(bytes) {
  try {
    return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes, { stream: true });
  } catch {
    return undefined;
  }
}

/**
 * A key, on one line.
 *
 * @param {Uint8Array} key
 */
export function readableKey(key) {
  const text = textOf(key);
  if (text !== undefined) return seen(text, '');
  return element('span', { class: 'key' }, `0x${hex(key)}`);
}

/**
 * Text, on one line.
 *
 * @param {string} text
 */
export const readableText = (text) => seen(text, '');

/**
 * Text in a table. Each line break is a mark, and the style sheet says whether the text goes on below.
 *
 * @param {string} text
 */
export const readableLines = (text) => element('bdi', { class: 'key' },
  ...text.split(/\r?(\n)/).flatMap((line, at) => (at % 2 ? [element('span', { class: 'break' }, line)] : partsOf(line, '\t'))));

/**
 * A scalar of JSON as it was written. The style sheet begins a new line after each `\n`.
 *
 * @param {string} token
 */
export const readableToken = (token) => element('bdi', { class: 'key' },
  ...token.split(/(\\.)/).flatMap((part, at) => (at % 2 && part === '\\n' ? [element('span', { class: 'escaped-break' }, part)] : partsOf(part, ''))));

/**
 * A value, or its beginning.
 *
 * @param {Uint8Array} value
 */
export function readableValue(value) {
  const text = textOf(value);
  if (text !== undefined) return element('pre', { tabindex: '0' }, seen(text.replaceAll('\r\n', '\n'), '\n\t'));
  const rows = [];
  for (let at = 0; at < value.length; at += ROW_BYTES) {
    const row = value.subarray(at, at + ROW_BYTES);
    const text = Array.from(row, (byte) => (byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : '·')).join('');
    rows.push(`${at.toString(16).padStart(6, '0')}  ${hex(row, ' ').padEnd(3 * ROW_BYTES - 1)}  ${text}`);
  }
  return element('pre', { class: 'hex', tabindex: '0' }, rows.join('\n'));
}

/**
 * Text that is kept apart from what stands around it, and whose unseen characters are shown by name.
 *
 * @param {string} text
 * @param {string} plain Those that are left as they are.
 */
const seen = (text, plain) => element('bdi', { class: 'key' }, ...partsOf(text, plain));

/**
 * @param {string} text
 * @param {string} plain
 */
function partsOf(text, plain) {
  // Every other part is such a character.
  return text.split(UNSEEN).map((part, at) => (at % 2 === 0 || plain.includes(part) ? part : element('span', { class: 'unseen' }, nameOf(part))));
}

/** @param {string} character */
const nameOf = (character) => `U+${character.codePointAt(0)?.toString(16).toUpperCase().padStart(4, '0')}`;

/**
 * @param {Uint8Array} bytes
 * @param {string} [between]
 */
const hex = (bytes, between = '') => Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join(between);
