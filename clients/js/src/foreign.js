/**
 * Tells a node's responses from those of a proxy in front of it, such as a sign-in or a maintenance page.
 *
 * @module
 */

import { Checkpoint } from './proof/note.js';
import { readJson } from './records.js';

/** @import { ServerError } from './errors.js' */

/** The start of a path, and fields of which its response has at least one. */
const FIELDS = Object.entries({
  '/api/v1/keys': ['keys'],
  '/api/v1/proofs/consistency': ['hashes', 'to_root'],
  '/api/v1/proofs/inclusion/': ['siblings', 'leaf'],
  '/api/v1/records/': ['seq', 'op'],
});

/**
 * Whether a successful response is not even the kind of thing that the path has.
 *
 * @param {string} path
 * @param {Uint8Array} body
 * @returns {boolean}
 */
export function isForeignBody(path, body) {
  // The length of each leaf begins with this byte, which no text has.
  if (path.startsWith('/tile/')) return !body.includes(0);
  try {
    if (path === '/checkpoint') return !Checkpoint.hearsay(new TextDecoder().decode(body));
    const document = readJson(body);
    return FIELDS.some(([start, fields]) => path.startsWith(start) && !fields.some((field) => field in document));
  } catch {
    return true;
  }
}

/**
 * Whether a redirect or a claim that something is missing lacks a node's problem document. A browser gives a redirect the status 0.
 *
 * @param {ServerError} error
 * @returns {boolean}
 */
export const isForeignError = ({ type }) => /^http-(0|3..|400|404)$/.test(type);
