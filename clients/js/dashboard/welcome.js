/**
 * Shows a ledger without events how to send the first one, and then that event.
 *
 * @module
 */

import { element, fill, part, say } from './elements.js';
import { keepCurrent } from './live.js';
import { isOwn } from './own-records.js';
import { linkTo } from './place.js';
import { readableValue } from './readable.js';
import { findEvents } from './tail.js';

/** @import { Server } from './server.js' */

const PAUSE_MS = 2_000;
const SHOWN_BYTES_MAX = 1_000;

/** Whether the ledger is known to have a stream. Streams stay listed for ever. */
let hasStreams = false;

/** @param {boolean} needsKey */
const command = (needsKey) => [
  'curl -sS',
  ...(needsKey ? ['-H "Authorization: Bearer $SCRIBE_API_KEY"'] : []),
  '--data-binary \'{"user":"ann","action":"login"}\'',
  `'${location.origin}/api/v1/events/audit'`,
].join(' ');

/** Listens to the button that copies the command. */
export function beginWelcome() {
  part('welcome-copy').addEventListener('click', async () => {
    getSelection()?.selectAllChildren(part('welcome-command'));
    // A page has a clipboard only over HTTPS and on localhost.
    const isCopied = await navigator.clipboard?.writeText(part('welcome-command').textContent).then(() => true, () => false);
    say(part('welcome-said'), isCopied ? 'Copied.' : 'The command is selected: copy it with the keyboard or the menu.');
  });
}

/**
 * @param {Server} server
 * @param {string | undefined} view
 * @param {AbortSignal} left Aborted when the user navigates away.
 */
export async function showWelcome(server, view, left) {
  const { name, needsKey } = server.access;
  for (const id of ['welcome', 'welcome-first']) part(id).hidden = true;
  // A visitor of a public status page would be asked for a key, and other users cannot tell whether the ledger is empty.
  if (hasStreams || !server.access.mayRead('') || (needsKey && name === null) || !['overview', 'search', 'streams'].includes(view ?? '')) return;
  say(part('welcome-command'), command(needsKey));
  say(part('welcome-said'), '');
  part('welcome-key').hidden = !needsKey;
  const done = new AbortController();
  await keepCurrent(server, AbortSignal.any([left, done.signal]), PAUSE_MS, async (signal) => {
    const { streams } = await server.json('/api/v1/events?limit=1&consistency=stale', signal);
    const isEmpty = streams.length === 0 && (view !== 'overview' || !(await hasKeys(server, signal)));
    // The other two views show the event themselves.
    if (streams.length > 0 && view === 'overview' && !part('welcome').hidden) await showFirst(server, signal);
    part('welcome').hidden = !isEmpty;
    hasStreams = streams.length > 0;
    if (!isEmpty) done.abort();
  });
}

/**
 * A ledger of keys and values needs no events.
 *
 * @param {Server} server
 * @param {AbortSignal} signal
 */
async function hasKeys(server, signal) {
  const { items, next_cursor: cursor } = await server.json('/api/v1/kv?limit=100&keys_only=true&consistency=stale', signal);
  return cursor !== null || items.some((/** @type {{ key?: string }} */ { key = '' }) => !isOwn(key));
}

/**
 * @param {Server} server
 * @param {AbortSignal} signal
 */
async function showFirst(server, signal) {
  const { events: [first] } = await findEvents((path) => server.get(path, {}, signal), { query: '{stream=~".+"}', view: 'stored', by: 'arrival', order: 'asc' }, 1);
  if (!first) return;
  fill(part('welcome-first'),
    element('h2', {}, `The first event has arrived, in the stream ${first.stream}`),
    readableValue(first.head.subarray(0, SHOWN_BYTES_MAX)),
    element('p', { class: 'turn' }, element('a', { href: linkTo('search', { stream: first.stream }) }, 'Search the stream'), element('a', { href: linkTo('record', { seq: first.seq }) }, 'Record and proof')),
  );
  part('welcome-first').hidden = false;
}
