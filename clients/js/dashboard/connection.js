/**
 * Whether the node answers: one state for all views, in the header and the tab's title. The views only wait for it to come back.
 *
 * @module
 */

import { NoAnswer, ServerError } from '../src/errors.js';
import { mark, part, say } from './elements.js';
import { duration } from './units.js';

const PRODUCT = 'Scribe Ledger';

let outage = new AbortController();
/** When the node last answered a probe, as `performance.now()`. @type {number | undefined} */
let answeredAt;
/** How the title names the node. */
let name = PRODUCT;

/** Is aborted once the node stops answering, and at once while it does not answer. */
export const untilOutage = () => outage.signal;

/**
 * Whether the node has given no answer. A proxy in front of it says that with a status of its own, and without a problem's type.
 *
 * @param {unknown} error
 */
export const isSilence = (error) => error instanceof NoAnswer || (error instanceof ServerError && /^http-50[234]$/.test(error.type));

/**
 * Says that the page is current again.
 *
 * @param {number} [nodeId] Only a user who may monitor the node is told its id and its state.
 */
export function showConnected(nodeId) {
  if (outage.signal.aborted) outage = new AbortController();
  answeredAt = performance.now();
  name = nodeId === undefined ? PRODUCT : `node ${nodeId}`;
  part('trouble').hidden = true;
  part('state').hidden = nodeId === undefined;
  document.body.removeAttribute('data-old');
  document.title = nodeId === undefined ? name : `${part('state').textContent} – ${name}`;
}

/**
 * Says that the page is no longer current.
 *
 * @param {Error} error What a probe has met.
 */
export function showDisconnected(error) {
  const isSilent = isSilence(error);
  if (isSilent) outage.abort();
  else if (outage.signal.aborted) outage = new AbortController();
  const detail = error instanceof ServerError ? error.detail : error.message;
  const [state, why] = isSilent ? ['Not responding', 'The node is not responding.']
    : error instanceof ServerError && error.status === 503 ? ['Not ready', `The node is not ready, and may lack the newest records: ${detail}.`]
    : ['State unknown', `The node’s status is unavailable: ${detail}.`];
  const age = answeredAt === undefined ? '' : ` The data shown is at least ${duration(Math.floor((performance.now() - answeredAt) / 1_000) * 1_000)} old.`;
  say(part('state'), state);
  mark(part('state'), 'state', 'bad');
  say(part('trouble'), `${why}${isSilent ? age : ''} This page keeps trying.`);
  for (const id of ['state', 'trouble']) part(id).hidden = false;
  mark(document.body, 'old', isSilent ? 'all' : 'status');
  document.title = `${state} – ${name}`;
}
