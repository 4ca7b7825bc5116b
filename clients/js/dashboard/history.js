/**
 * Notices that the ledger has lost records which a live tail or a download has seen. Their positions are then used again.
 *
 * @module
 */

import { ServerError } from '../src/errors.js';
import { element } from './elements.js';

/** @import { Server } from './server.js' */

export const HISTORY_LOST = 'the ledger was restored, rolled back or replaced, and has lost records that this page has seen';

/**
 * Gives a `get` for requests that follow each other, and fail once the ledger has lost what an earlier one has seen.
 *
 * @param {Server} server
 * @returns {Server['get']}
 */
export function inOneHistory(server) {
  let seen = 'none';
  return async (path, headers, signal) => {
    const answer = await server.get(path, { ...headers, 'scribe-seen': seen }, signal);
    seen = answer.headers.get('scribe-seen') ?? seen;
    return answer;
  };
}

/** @param {unknown} error */
export const isHistoryLost = (error) => error instanceof ServerError && error.type === 'history-lost';

/** What a tail says when it has stopped for that. */
export function lostHistoryNotice() {
  const button = element('button', { type: 'button' }, 'Start again');
  // All that the page has kept may be of the lost history.
  button.addEventListener('click', () => location.reload());
  return [`Stopped: ${HISTORY_LOST}. The rows below may no longer exist. `, button];
}
