/**
 * The ledger's records, newest first: as they come, or from any of them back.
 *
 * @module
 */

import { readJson, withQuery } from '../src/records.js';
import { fill, part, say } from './elements.js';
import { inOneHistory, isHistoryLost, lostHistoryNotice } from './history.js';
import { keepCurrent } from './live.js';
import { digitsOf, here, linkTo, numberOf, visit } from './place.js';
import { rowElement, rowOf } from './rows.js';
import { count } from './units.js';

/** @import { Row } from './rows.js' */
/** @import { Server } from './server.js' */

const PAGE = 30;
const PAUSE_MS = 1_000;
/** Without the node's status, each look at the newest records is a read. */
const UNTOLD_PAUSE_MS = 2_000;

/** Takes what is typed. */
export function beginRecords() {
  part('records-form').addEventListener('submit', (event) => {
    event.preventDefault();
    visit(linkTo('records', { at: digitsOf(field().value) }));
  });
}

/**
 * Shows the records of the address, and follows the newest.
 *
 * @param {Server} server
 * @param {AbortSignal} left Aborted when the user navigates away.
 * @param {() => number | undefined} toldEnd One past the newest record, if the node's status tells.
 */
export async function showRecords(server, left, toldEnd) {
  const at = numberOf(here().query, 'at');
  const [get, done] = [inOneHistory(server), new AbortController()];
  /** The end that the status told before the shown records were read. @type {number | undefined} */
  let shownEnd;
  field().value = at === undefined ? '' : count(at);
  fill(part('records-rows'));
  say(part('records-said'), 'Loading…');
  for (const name of ['lost', 'hold', 'older']) part(`records-${name}`).hidden = true;
  link('records-newest', at !== undefined, undefined);
  await keepCurrent(server, AbortSignal.any([left, done.signal]), server.access.mayMonitor ? PAUSE_MS : UNTOLD_PAUSE_MS, async (signal) => {
    const end = toldEnd();
    if (end !== undefined && end === shownEnd) return;
    const read = (/** @type {{ from?: number, to?: number }} */ range) =>
      get(withQuery('/api/v1/records', { ...range, limit: PAGE, keys_only: 'true', erased: 'mark', consistency: 'stale' }), {}, signal);
    const newest = await read({});
    // A position that is not written yet shows the newest records.
    const isAmongNewest = at === undefined || at >= readJson(newest.body).next - 1;
    draw(isAmongNewest ? newest : await read({ from: Math.max(at - PAGE + 1, 0), to: at + 1 }), at === undefined);
    shownEnd = end;
    if (at !== undefined) done.abort();
  }, (error) => {
    shownEnd = undefined;
    if (!isHistoryLost(error)) {
      say(part('records-said'), `${part('records-rows').children.length > 0 ? 'This list is out of date: ' : ''}${error.message}`);
      return;
    }
    done.abort();
    fill(part('records-lost'), ...lostHistoryNotice());
    part('records-lost').hidden = false;
    say(part('records-said'), '');
    for (const id of ['records-hold', 'records-older']) part(id).hidden = true;
  });
}

/**
 * @param {{ headers: Headers, body: Uint8Array }} answer
 * @param {boolean} isLive
 */
function draw({ headers, body }, isLive) {
  const page = readJson(body);
  /** @type {Row[]} */
  const rows = page.records.toReversed().map((/** @type {any} */ record) => rowOf(record));
  fill(part('records-rows'), ...rows.map((row) => rowElement(row)));
  // A page goes by positions, because all of its records may be left out.
  const [first, last] = [Number(headers.get('scribe-start')), page.next - 1];
  const note = headers.has('scribe-expired-before') && rows.length <= last - first ? '; expired events are left out' : '';
  say(part('records-said'), last < first ? 'No records yet.' : `${count(first)} to ${count(last)}${isLive ? ', live' : ''}${note}`);
  link('records-hold', isLive && last >= first, last);
  link('records-older', first > 0, first - 1);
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
