/**
 * Makes all parts of a result describe the ledger at one position, however much is written between their requests.
 *
 * @module
 */

/** @import { Get } from './tail.js' */

/**
 * Gives a `get` whose searches and counts end before a position. The node has applied that position, so it needs no quorum.
 *
 * @param {Get} get
 * @param {number} end
 * @returns {Get}
 */
export const endingAt = (get, end) => (path) => {
  const given = new URLSearchParams(path.slice(path.indexOf('?')));
  return get(`${path}${given.has('to') ? '' : `&to=${end}`}${given.has('consistency') ? '' : '&consistency=stale'}`);
};
