/**
 * The keys that have a value, now or as of any record.
 *
 * @module
 */

import { Removed, ScribeError } from '../src/errors.js';
import { asBytes, keyPath, readJson, withQuery } from '../src/records.js';
import { element, fill, part, say } from './elements.js';
import { patiently, pollSignal } from './live.js';
import { isOwn } from './own-records.js';
import { digitsOf, here, linkTo, numberOf, visit } from './place.js';
import { proveAbsence } from './proof.js';
import { readableText, textOf } from './readable.js';
import { rowElement, rowOf } from './rows.js';
import { count } from './units.js';

/** @import { Server } from './server.js' */
/** @import { Get } from './tail.js' */

/** @typedef {{ get: Get, left: AbortSignal, cursor: string | null }} Listing One list, and where its next page begins. */

const PAGE = 50;
const EMPTY_PAGES_MAX = 10;

/** Adds the next page to the list that is shown. @type {(() => Promise<void>) | undefined} */
let listMore;

/** @param {Server} server */
export function beginKeys(server) {
  part('keys-form').addEventListener('submit', (event) => {
    event.preventDefault();
    visit(linkTo('keys', { prefix: fieldOf('keys-prefix').value, at: digitsOf(fieldOf('keys-at').value) }));
  });
  part('keys-more').addEventListener('click', () => listMore?.());
  part('keys-verify').addEventListener('click', () => {
    const { query } = here();
    const verdict = element('div', {});
    fill(part('keys-verdict'), verdict);
    proveAbsence(server, asBytes(query.get('prefix') ?? ''), numberOf(query, 'at'), verdict);
  });
}

/**
 * @param {Server} server
 * @param {AbortSignal} left Aborted when the user navigates away.
 */
export async function showKeys(server, left) {
  if (!here().query.get('prefix') && !server.access.mayRead('')) {
    history.replaceState(null, '', linkTo('keys', { prefix: server.access.prefixes[0], at: numberOf(here().query, 'at') }));
  }
  const { query } = here();
  fieldOf('keys-prefix').value = query.get('prefix') ?? '';
  fieldOf('keys-at').value = query.get('at') ?? '';
  fill(part('keys-rows'));
  fill(part('keys-verdict'));
  part('keys-verify').hidden = true;
  part('keys-deleted').hidden = true;
  const waiting = (/** @type {Error | undefined} */ error) => say(part('keys-said'), error?.message ?? 'Loading…');
  /** @type {Listing} */
  const listing = { get: patiently((path) => server.get(path, {}, pollSignal(server, left)), left, { waiting }), left, cursor: null };
  listMore = () => list(server, listing);
  await listMore();
}

/**
 * Adds the next page.
 *
 * @param {Server} server
 * @param {Listing} listing
 */
async function list(server, listing) {
  const { query } = here();
  const [rows, more, said] = [part('keys-rows'), part('keys-more'), part('keys-said')];
  // The ledger's internal keys are listed only for a link that names their prefix.
  const wantsOwn = isOwn(query.get('prefix') ?? '');
  const before = rows.children.length;
  more.hidden = true;
  if (!server.access.mayRead(query.get('prefix') ?? '')) {
    say(said, `You may list only keys that begin with ${server.access.prefixes.join(' or ')}`);
    return;
  }
  say(said, 'Loading…');
  try {
    // Where many keys are deleted, a page may be empty before the end.
    let pages = 0;
    do {
      const path = withQuery('/api/v1/kv', {
        prefix: query.get('prefix') || undefined,
        at: numberOf(query, 'at'),
        cursor: listing.cursor,
        limit: PAGE,
        keys_only: 'true',
        // Also where nobody leads.
        consistency: 'stale',
      });
      const page = readJson((await listing.get(path)).body);
      for (const item of page.items) {
        const row = rowOf(item);
        if (wantsOwn || !isOwn(textOf(row.key) ?? '')) rows.append(rowElement(row));
      }
      listing.cursor = page.next_cursor;
      pages += 1;
    } while (rows.children.length === before && listing.cursor !== null && pages < EMPTY_PAGES_MAX);
    const [shown, { cursor }] = [rows.children.length, listing];
    more.hidden = cursor === null;
    part('keys-verify').hidden = shown > 0 || cursor !== null || !query.get('prefix') || !server.access.mayVerify;
    say(said, cursor !== null ? `${count(shown)} so far` : shown === 0 ? 'No keys found.' : `${count(shown)} in all`);
    if (before === 0) await offerHistory(listing.get, query.get('prefix') ?? '', numberOf(query, 'at'));
  } catch (error) {
    if (listing.left.aborted) return;
    if (error instanceof Removed) say(said, `The keys as of this record cannot all be listed: ${error.detail}. Choose another record, or a prefix without that key.`);
    else say(said, String(error instanceof Error ? error.message : error));
  }
}

/**
 * A list leaves deleted keys out. If the prefix is such a key, this links to the record that deletes it, which has its history.
 *
 * @param {Get} get
 * @param {string} prefix
 * @param {number | undefined} at
 */
async function offerHistory(get, prefix, at) {
  let newest;
  try {
    const path = withQuery(`${keyPath(asBytes(prefix))}/history`, { before: at === undefined ? undefined : at + 1, limit: 1, keys_only: 'true', erased: 'mark', consistency: 'stale' });
    [newest] = readJson((await get(path)).body).versions;
  } catch (error) {
    // The prefix is no key, or was never written.
    if (!(error instanceof TypeError || error instanceof ScribeError)) throw error;
  }
  if (newest?.op !== 'delete') return;
  fill(part('keys-deleted'), 'The key ', readableText(prefix), ` was deleted by record ${count(newest.seq)}. `, element('a', { href: linkTo('record', { seq: newest.seq }) }, 'Show its history'));
  part('keys-deleted').hidden = false;
}

/** @param {string} id */
const fieldOf = (id) => /** @type {HTMLInputElement} */ (part(id));
