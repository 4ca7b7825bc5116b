/**
 * Looks at the node every two seconds, as long as somebody looks at the page.
 *
 * @module
 */

import { ScribeError, ServerError } from '../src/errors.js';

/** @import { Server } from './server.js' */
/** @import { Look, Status } from './status.js' */

const PAUSE_MS = 2_000;
/** Whoever may not look is not let in sooner by asking often. */
const REFUSED_PAUSE_MS = 10_000;
/** Rates are those of the last so many milliseconds: calm, and still of now. */
const KEPT_MS = 60_000;

/**
 * @typedef {object} Watcher
 * @property {(looks: Look[]) => void} seen The newest look is the last.
 * @property {(error: ScribeError) => void} failed
 */

/**
 * Never ends.
 *
 * @param {Server} server
 * @param {Watcher} watcher
 */
export async function watch(server, watcher) {
  /** @type {Look[]} */
  let looks = [];
  for (;;) {
    const answer = await look(server);
    if (answer instanceof ScribeError) {
      watcher.failed(answer);
      await sleepVisibly(pauseAfter(answer));
      continue;
    }
    // A node that has started anew counts from the beginning.
    const isSame = looks.length > 0 && looks[looks.length - 1].status.uptime_ms <= answer.status.uptime_ms;
    looks = [...(isSame ? looks.filter(({ at }) => at > answer.at - KEPT_MS) : []), answer];
    watcher.seen(looks);
    await sleepVisibly(PAUSE_MS);
  }
}

/**
 * @param {Server} server
 * @returns {Promise<Look | ScribeError>}
 */
async function look(server) {
  try {
    const status = await server.json('/api/v1/status');
    return { at: performance.now(), status };
  } catch (error) {
    if (error instanceof ScribeError) return error;
    throw error;
  }
}

/** @param {ScribeError} error */
export function pauseAfter(error) {
  if (!(error instanceof ServerError)) return PAUSE_MS;
  return Math.max(error.retryAfterMs ?? 0, error.status < 500 ? REFUSED_PAUSE_MS : PAUSE_MS);
}

/**
 * Waits, and for as long as the page is hidden.
 *
 * @param {number} ms
 */
export async function sleepVisibly(ms) {
  await new Promise((resolve) => setTimeout(resolve, ms));
  if (document.hidden) await new Promise((resolve) => document.addEventListener('visibilitychange', resolve, { once: true }));
}

/**
 * How much a count has grown in a second, over about the last so many milliseconds.
 *
 * @param {Look[]} looks
 * @param {number} overMs
 * @param {(status: Status) => number | undefined} counted
 * @returns {number | undefined} Nothing before there are two looks.
 */
export function growth(looks, overMs, counted) {
  const now = looks[looks.length - 1];
  const before = looks.findLast(({ at }) => at <= now.at - overMs) ?? looks[0];
  const [from, to] = [counted(before.status), counted(now.status)];
  if (before === now || from === undefined || to === undefined) return undefined;
  return (Math.max(to - from, 0) * 1000) / (now.at - before.at);
}
