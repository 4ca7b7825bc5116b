/**
 * Names the records that the ledger writes itself. No client can write a key with their prefix.
 *
 * @module
 */

import { counted } from './units.js';

const PREFIX = '\0scribe\0';

/** @type {[key: RegExp, describe: (...parts: string[]) => string][]} */
const KINDS = [
  [/^round$/, () => 'Start of a round of stream digests'],
  [/^asked$/, () => 'Request for a stream digest'],
  [/^digest\/([\w.-]+)\/(\d{20})$/, (stream, size) => `Digest of stream ${stream}, as of ${counted(Number(size), 'record')}`],
  [/^witnessed\/(\d{20})$/, (size) => `Cosigned checkpoint for the digests as of ${counted(Number(size), 'record')}`],
  [/^epoch\/(\d{10})$/, (epoch) => `Restore: start of epoch ${Number(epoch)}`],
  [/^keymap\/1$/, () => 'Head of the key map'],
  [/^retention$/, () => 'Retention: a policy, an erasure request or a removal'],
];

/** @param {string} key */
export const isOwn = (key) => key.startsWith(PREFIX);

/**
 * What a record of the ledger itself is; nothing for any other key.
 *
 * @param {string} key
 */
export function describeOwn(key) {
  if (!isOwn(key)) return undefined;
  for (const [pattern, describe] of KINDS) {
    const match = pattern.exec(key.slice(PREFIX.length));
    if (match) return describe(...match.slice(1));
  }
  return undefined;
}
