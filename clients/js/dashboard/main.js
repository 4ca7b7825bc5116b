/**
 * The dashboard: finds its parts, asks the node, and shows what it says.
 *
 * @module
 */

import { ScribeError, ServerError } from '../src/errors.js';
import { showConnected, showDisconnected } from './connection.js';
import { part, say } from './elements.js';
import { beginEvents, showEvents } from './events.js';
import { showHour } from './hour.js';
import { keepKey, takeKeyOfAddress } from './key.js';
import { beginKeys, showKeys } from './keys.js';
import { keepCurrent, pauseAfter, sleep, watch, watchReadiness } from './live.js';
import { drawOverview, showOverview, showRefusal, showUnknown } from './overview.js';
import { here, linkTo } from './place.js';
import { beginRecord, showRecord } from './record.js';
import { beginRecords, showRecords } from './records.js';
import { isRetentionInUse, showRetention } from './retention.js';
import { movedAddress } from './search-form.js';
import { Server } from './server.js';
import { showStreams } from './streams.js';
import { count, UNKNOWN } from './units.js';
import { beginWelcome, showWelcome } from './welcome.js';

/** @import { Look } from './status.js' */

/** The parts of the page that take turns, by their names in the address. @type {{ [view: string]: string }} */
const VIEWS = { overview: 'overview', search: 'events', streams: 'streams', keys: 'keys', records: 'records-view', record: 'record', retention: 'retention' };
/** The one that is shown; nothing if the key allows none. */
const view = () => (server.access.views.includes(here().view) ? here().view : server.access.views.at(0));
const HOUR_PAUSE_MS = 10_000;
const KEYS_PAUSE_MS = 60_000;
/** How often the page looks whether a count of keys is due. */
const KEYS_LOOK_MS = 500;
const FEW_RECORDS = 10_000;

const server = new Server();
/** A sign-in proxy replaces any key that the page sends, so the page offers to take none. */
const isBehindProxy = () => !server.hasKey && (server.denial !== undefined || server.access.name?.startsWith('oidc:') === true);
/** The node's status, unless its last probe has failed. @type {Look | undefined} */
let newest;
/** Ends the requests of a view that the user leaves, so that none of their answers is shown. */
let visit = new AbortController();
/** @type {number | undefined} */
let nodeId;
let hasRetention = false;

/** Shows the part of the page that the address names. */
function turn() {
  const moved = movedAddress();
  if (moved) history.replaceState(null, '', moved);
  const now = view();
  if (now && now !== here().view) history.replaceState(null, '', linkTo(now));
  for (const [name, id] of Object.entries(VIEWS)) part(id).hidden = name !== now;
  showLinks();
  visit.abort();
  visit = new AbortController();
  if (now === 'search') showEvents(server, visit.signal);
  if (now === 'streams') showStreams(server, visit.signal);
  if (now === 'keys') showKeys(server, visit.signal);
  if (now === 'record') showRecord(server, visit.signal);
  if (now === 'records') showRecords(server, visit.signal, () => newest?.status.records.applied);
  if (now === 'retention') showRetention(server, visit.signal);
  showWelcome(server, now, visit.signal);
}

function showLinks() {
  const now = view();
  for (const link of document.querySelectorAll('nav a')) {
    const name = link.getAttribute('href')?.slice(2) || 'overview';
    const isUnused = name === 'retention' && !hasRetention && name !== now;
    link.toggleAttribute('hidden', !server.access.views.includes(name) || isUnused);
    if (name === now) link.setAttribute('aria-current', 'page');
    else link.removeAttribute('aria-current');
  }
}

/** Adds the link to the retention view where retention is in use. */
async function offerRetention() {
  const { name, needsKey, views } = server.access;
  // A visitor of a public status page would be asked for a key.
  if (!views.includes('retention') || (needsKey && name === null)) return;
  hasRetention = await isRetentionInUse(server);
  showLinks();
}

/** @param {Look[]} looks */
function seen(looks) {
  newest = looks[looks.length - 1];
  const { node_id: id, role, version } = newest.status;
  say(part('who'), `Node ${id}, ${role}${isBehindProxy() ? ` · ${server.access.name}` : ''}`);
  part('who').title = `version ${version}`;
  showOverview(looks);
  nodeId = id;
  showConnected(id);
}

/** @param {Error} error */
function failed(error) {
  newest = undefined;
  showUnknown();
  // The node may have lost its role since.
  if (nodeId !== undefined) say(part('who'), `Node ${nodeId}`);
  if (error instanceof ServerError && [401, 403].includes(error.status)) {
    // All else may be shown.
    part('key-change').hidden = isBehindProxy();
    showRefusal(error.detail, isBehindProxy());
    showConnected(nodeId);
  } else {
    showDisconnected(error);
  }
}

/** What changes slowly, or costs the node more. The probe of the status says what fails. */
function watchFigures() {
  const never = new AbortController().signal;
  let [asked, dueAt, countedAt] = [0, 0, -1];
  return Promise.all([
    keepCurrent(server, never, HOUR_PAUSE_MS, async (signal) => showHour(await server.json('/api/v1/metrics/hour', signal))),
    keepCurrent(server, never, KEYS_LOOK_MS, async (signal) => {
      const applied = newest?.status.records.applied;
      // In a small ledger, an old count of keys would plainly disagree with the number of records.
      if (applied === undefined || (performance.now() < dueAt && (applied === countedAt || applied > FEW_RECORDS))) return;
      const { total_keys: keys } = await server.json('/metrics', signal);
      say(part('keys-count'), typeof keys === 'number' ? count(keys) : UNKNOWN);
      // Keys are counted when somebody asks, and a large ledger gives the count to whoever asks next.
      [asked, dueAt, countedAt] = [asked + 1, performance.now() + (asked === 0 ? HOUR_PAUSE_MS : KEYS_PAUSE_MS), applied];
    }),
  ]);
}

/** Tries until the node answers. */
async function signIn() {
  for (;;) {
    try {
      return await server.signIn();
    } catch (error) {
      if (!(error instanceof ScribeError)) throw error;
      showDisconnected(error);
      say(part('trouble'), `Cannot sign in: ${error.message}; retrying.`);
      await sleep(pauseAfter(error));
    }
  }
}

function whyNoViews() {
  if (server.denial !== undefined) return `Access denied: ${server.denial}.`;
  if (server.access.name === null) return 'This node needs an API key.';
  if (isBehindProxy()) return 'Your groups have no read or monitor permission.';
  return 'This API key has no read or monitor permission. Use a different key.';
}

async function start() {
  await signIn();
  const { name, needsKey, mayMonitor, views } = server.access;
  part('key-change').hidden = !needsKey || isBehindProxy();
  part('key-forget').hidden = !server.hasKey;
  showConnected();
  say(part('who'), name ?? '');
  say(part('trouble'), whyNoViews());
  part('trouble').hidden = views.length > 0;
  addEventListener('hashchange', () => {
    turn();
    const now = view();
    // Whoever refines a search stays in its form or histogram.
    if (!now || (now === 'search' && document.activeElement?.closest('#events-form, #histogram'))) return;
    // Whoever goes by keyboard goes on from the new heading.
    [...part(VIEWS[now]).querySelectorAll('h1')].find((heading) => !heading.closest('[hidden]'))?.focus();
  });
  turn();
  offerRetention();
  if (mayMonitor) await Promise.all([watch(server, { seen, failed }), watchFigures()]);
  else if (views.length > 0) await watchReadiness(server, { seen: showConnected, failed: showDisconnected });
}

drawOverview();
beginEvents(server);
beginKeys(server);
beginWelcome();
beginRecords();
beginRecord(server);
part('key-change').addEventListener('click', () => server.changeKey('Enter another API key.'));
for (const id of ['sign-in', 'session-renew']) part(id).addEventListener('click', () => location.reload());
part('key-forget').addEventListener('click', () => {
  keepKey(undefined);
  location.reload();
});
// A link with a key may be opened in a tab that shows the page already.
addEventListener('hashchange', (event) => {
  if (takeKeyOfAddress() === undefined) return;
  event.stopImmediatePropagation();
  location.reload();
});
start();
