/**
 * Records without their values, which may be long: how the page lists them.
 *
 * @module
 */

import { asBytes, readRecord } from '../src/records.js';
import { fromBase64 } from '../src/proof/hash.js';
import { element, time } from './elements.js';
import { describeOwn } from './own-records.js';
import { linkTo } from './place.js';
import { readableKey, readableText, textOf } from './readable.js';
import { bytes, count, UNKNOWN } from './units.js';

/**
 * @typedef {object} Row
 * @property {number} seq
 * @property {boolean} isDelete
 * @property {Uint8Array} key
 * @property {number} timestampMs
 * @property {number | null} valueBytes
 * @property {string | null} sender The node's word.
 * @property {import('../src/records.js').Erasure | null} erased Stands in for an erased value.
 */

/**
 * @param {any} document As the node gives it with `keys_only`.
 * @param {Uint8Array} [key] Where the document does not say it.
 * @returns {Row}
 */
export function rowOf(document, key) {
  const { seq, op, key: text, key_b64: coded, timestamp_ms: timestampMs, value_bytes: valueBytes = null, sender: name } = document;
  const erased = document.erased ? readRecord(document, { key }).erased : null;
  const sender = typeof name === 'string' && name !== '' ? name : null;
  return { seq, isDelete: op === 'delete', key: key ?? (coded === undefined ? asBytes(text) : fromBase64(coded)), timestampMs, valueBytes, sender, erased };
}

/**
 * A row of a table: position, key unless all have the same, size, time.
 *
 * @param {Row} row
 * @param {{ withKey?: boolean, isHere?: boolean }} [how]
 */
export function rowElement({ seq, isDelete, key, timestampMs, valueBytes, erased }, { withKey = true, isHere = false } = {}) {
  const name = element('a', { href: linkTo('record', { seq }), 'aria-current': isHere && 'true' }, count(seq));
  return element('tr', {},
    element('td', { class: 'number' }, name),
    withKey && element('td', {}, element('a', { href: linkTo('record', { seq }), tabindex: '-1' }, ownLabel(key) ?? readableKey(key))),
    element('td', { class: 'number' }, isDelete ? 'deleted' : erased ? 'erased' : valueBytes === null ? UNKNOWN : bytes(valueBytes)),
    element('td', { class: 'quiet time' }, time(timestampMs)),
  );
}

/**
 * What a record of the ledger itself is, in a form that no user's key can take; nothing for other keys.
 *
 * @param {Uint8Array} key
 */
export function ownLabel(key) {
  const description = describeOwn(textOf(key) ?? '');
  return description === undefined ? undefined : element('span', { class: 'own' }, element('span', { class: 'tag' }, 'ledger'), ' ', description);
}

/**
 * @param {string} sender
 * @param {{ [name: string]: string | undefined }} search Finds that sender's events.
 */
export const senderLink = (sender, search) =>
  element('a', { class: 'sender', href: linkTo('search', search), title: 'Filter by this sender. The name is reported by the node and is not verified.' }, readableText(sender));
