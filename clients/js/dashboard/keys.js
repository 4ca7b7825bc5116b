/**
 * The keys that have a value, now or as of any record.
 *
 * @module
 */

import { Removed } from '../src/errors.js';
import { asBytes, withQuery } from '../src/records.js';
import { element, fill, part, say } from './elements.js';
import { isOwn } from './own-records.js';
import { here, linkTo, numberOf } from './place.js';
import { proveAbsence } from './proof.js';
import { textOf } from './readable.js';
import { rowElement, rowOf } from './rows.js';
import { count } from './units.js';

/** @import { Server } from './server.js' */

const PAGE = 50;
const EMPTY_PAGES_MAX = 10;

/** What is listed: the answer to an earlier question must not come under that to a later one. */
let asked = 0;
/** @type {string | null} */
let cursor = null;

/** @param {Server} server */
export function beginKeys(server) {
  part('keys-form').addEventListener('submit', (event) => {
    event.preventDefault();
    const [prefix, at] = [fieldOf('keys-prefix'), fieldOf('keys-at')].map((field) => field.value);
    location.hash = linkTo('keys', { prefix, at: at.trim() });
  });
  part('keys-more').addEventListener('click', () => list(server));
  part('keys-verify').addEventListener('click', () => {
    const { query } = here();
    const verdict = element('div', {});
    fill(part('keys-verdict'), verdict);
    proveAbsence(server, asBytes(query.get('prefix') ?? ''), numberOf(query, 'at'), verdict);
  });
}

/** @param {Server} server */
export async function showKeys(server) {
  if (!here().query.get('prefix') && !server.access.mayRead('')) {
    history.replaceState(null, '', linkTo('keys', { prefix: server.access.prefixes[0], at: numberOf(here().query, 'at') }));
  }
  const { query } = here();
  fieldOf('keys-prefix').value = query.get('prefix') ?? '';
  fieldOf('keys-at').value = query.get('at') ?? '';
  fill(part('keys-rows'));
  fill(part('keys-verdict'));
  part('keys-verify').hidden = true;
  cursor = null;
  await list(server);
}

/**
 * Adds the next page.
 *
 * @param {Server} server
 */
async function list(server) {
  const question = (asked += 1);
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
        cursor,
        limit: PAGE,
        keys_only: 'true',
        // Also where nobody leads.
        consistency: 'stale',
      });
      const page = await server.json(path);
      if (question !== asked) return;
      for (const item of page.items) {
        const row = rowOf(item);
        if (wantsOwn || !isOwn(textOf(row.key) ?? '')) rows.append(rowElement(row));
      }
      cursor = page.next_cursor;
      pages += 1;
    } while (rows.children.length === before && cursor !== null && pages < EMPTY_PAGES_MAX);
    const shown = rows.children.length;
    more.hidden = cursor === null;
    part('keys-verify').hidden = shown > 0 || cursor !== null || !query.get('prefix') || !server.access.mayVerify;
    say(said, cursor !== null ? `${count(shown)} so far` : shown === 0 ? 'No keys found.' : `${count(shown)} in all`);
  } catch (error) {
    if (question !== asked) return;
    if (error instanceof Removed) say(said, `The keys as of this record cannot all be listed: ${error.detail}. Choose another record, or a prefix without that key.`);
    else say(said, String(error instanceof Error ? error.message : error));
  }
}

/** @param {string} id */
const fieldOf = (id) => /** @type {HTMLInputElement} */ (part(id));
