/**
 * The event streams that the API key may read.
 *
 * @module
 */

import { withQuery } from '../src/records.js';
import { element, fill, part, say, time } from './elements.js';
import { keepCurrent } from './live.js';
import { here, linkTo } from './place.js';
import { count, counted } from './units.js';

/** @import { Server } from './server.js' */

const PAGE = 100;
const PAUSE_MS = 5_000;

/**
 * Lists a page of streams and keeps it current.
 *
 * @param {Server} server
 * @param {AbortSignal} left Aborted when the user navigates away.
 */
export async function showStreams(server, left) {
  const { query } = here();
  const [rows, more, said] = ['rows', 'more', 'said'].map((name) => part(`streams-${name}`));
  more.hidden = true;
  fill(rows);
  say(said, 'Loading…');
  await keepCurrent(server, left, PAUSE_MS, async (signal) => {
    const { streams, next } = await server.json(withQuery('/api/v1/events', { after: query.get('after'), limit: PAGE, consistency: 'stale' }), signal);
    // Replacing the rows would take the keyboard focus away.
    if (!rows.contains(document.activeElement)) fill(rows, ...streams.map(row));
    more.hidden = next === null;
    more.setAttribute('href', linkTo('streams', { after: next ?? undefined }));
    const isEmpty = streams.length === 0 && next === null && !query.has('after');
    say(said, isEmpty ? 'No streams yet. The first event that is sent to a stream creates it.' : counted(streams.length, 'stream'));
  }, (error) => say(said, `${rows.children.length > 0 ? 'This list is out of date: ' : ''}${error.message}`));
}

/** @param {{ stream: string, last_seq: number, first_time: string, last_time: string, expired_before?: number }} item */
function row({ stream, last_seq: last, first_time: firstTime, last_time: lastTime, expired_before: expiredBefore = 0 }) {
  const note = expiredBefore > 0 && element('small', {}, expiredBefore > last ? ' all events have expired' : ' older events have expired');
  return element('tr', {},
    element('td', {}, element('a', { class: 'key', href: linkTo('search', { stream }) }, stream), note),
    element('td', { class: 'number' }, element('a', { href: linkTo('record', { seq: last }) }, `record #${count(last)}`)),
    ...[lastTime, firstTime].map((text) => element('td', { class: 'quiet time' }, time(Date.parse(text)))),
  );
}
