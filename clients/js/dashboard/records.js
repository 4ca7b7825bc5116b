/**
 * The ledger's records, newest first: as they come, or from any of them back.
 *
 * @module
 */

import { readJson, withQuery } from '../src/records.js';
import { fill, part, say } from './elements.js';
import { inOneHistory, isHistoryLost, lostHistoryNotice } from './history.js';
import { here, linkTo, numberOf } from './place.js';
import { rowElement, rowOf } from './rows.js';
import { count } from './units.js';

/** @import { Row } from './rows.js' */
/** @import { Server } from './server.js' */

const PAGE = 30;

/** What is shown or asked for: nothing is asked for twice, and an answer that comes late is of no use. */
let wanted = '';
/** The requests of the live tail. @type {Server['get'] | undefined} */
let getLive;

/** Takes what is typed. */
export function beginRecords() {
  part('records-form').addEventListener('submit', (event) => {
    event.preventDefault();
    location.hash = linkTo('records', { at: field().value.trim() });
  });
}

/**
 * @param {Server} server
 * @param {number} [end] One past the newest record, where that is known.
 */
export async function showRecords(server, end) {
  const at = numberOf(here().query, 'at');
  if (at !== undefined) [getLive, part('records-lost').hidden] = [undefined, true];
  if (!part('records-lost').hidden) return;
  const asked = at === undefined ? `newest of ${end}` : `from ${at}`;
  if (asked === wanted && (at !== undefined || end !== undefined)) return;
  wanted = asked;
  const range = at === undefined ? { limit: PAGE } : { from: Math.max(at - PAGE + 1, 0), to: at + 1, limit: PAGE };
  const get = at === undefined ? (getLive ??= inOneHistory(server)) : server.get.bind(server);
  try {
    const { headers, body } = await get(withQuery('/api/v1/records', { ...range, keys_only: 'true', erased: 'mark', consistency: 'stale' }));
    const page = readJson(body);
    if (wanted !== asked) return;
    /** @type {Row[]} */
    const rows = page.records.toReversed().map((/** @type {any} */ record) => rowOf(record));
    fill(part('records-rows'), ...rows.map((row) => rowElement(row)));
    // A page goes by positions, because all of its records may be left out.
    const [first, last] = [Number(headers.get('scribe-start')), page.next - 1];
    const note = headers.has('scribe-expired-before') && rows.length <= last - first ? '; expired events are left out' : '';
    say(part('records-said'), last < first ? 'No records yet.' : `${count(first)} to ${count(last)}${at === undefined ? ', live' : ''}${note}`);
    link('records-hold', at === undefined && last >= first, last);
    link('records-newest', at !== undefined, undefined);
    link('records-older', first > 0, first - 1);
  } catch (error) {
    if (wanted !== asked) return;
    wanted = '';
    if (isHistoryLost(error)) {
      fill(part('records-lost'), ...lostHistoryNotice());
      part('records-lost').hidden = false;
      say(part('records-said'), '');
      for (const id of ['records-hold', 'records-older']) part(id).hidden = true;
      return;
    }
    fill(part('records-rows'));
    say(part('records-said'), error instanceof Error ? error.message : String(error));
  }
}

/**
 * Shows a link to the records from `at` back, where there are any.
 *
 * @param {string} id
 * @param {boolean} isThere
 * @param {number | undefined} at
 */
function link(id, isThere, at) {
  part(id).hidden = !isThere;
  part(id).setAttribute('href', linkTo('records', { at }));
}

const field = () => /** @type {HTMLInputElement} */ (part('records-at'));
