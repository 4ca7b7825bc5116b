/**
 * What the page asks again and again: the probe of the node, views that stay current, and requests that wait out an outage.
 *
 * @module
 */

import { ScribeError, ServerError } from '../src/errors.js';
import { isSilence, untilOutage } from './connection.js';
import { PROBE_PATIENCE_MS } from './server.js';

/** @import { Server } from './server.js' */
/** @import { Look, Status } from './status.js' */
/** @import { Get } from './tail.js' */

const PAUSE_MS = 2_000;
/** Whoever may not look is not let in sooner by asking often. */
const REFUSED_PAUSE_MS = 10_000;
/** Rates are those of the last so many milliseconds: calm, and still of now. */
const KEPT_MS = 60_000;
/** A request that the node has refused waits so many times as long as it took, because it may have been costly. */
const RETRY_PAUSE_FACTOR = 5;

/**
 * @typedef {object} Watcher
 * @property {(looks: Look[]) => void} seen The newest look is the last.
 * @property {(error: ScribeError) => void} failed
 */

/**
 * Probes the node by its status. Never ends, and goes on in a hidden tab, whose title shows the state.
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
      await sleep(pauseAfter(answer));
      continue;
    }
    // A node that has started anew counts from the beginning.
    const isSame = looks.length > 0 && looks[looks.length - 1].status.uptime_ms <= answer.status.uptime_ms;
    looks = [...(isSame ? looks.filter(({ at }) => at > answer.at - KEPT_MS) : []), answer];
    watcher.seen(looks);
    await sleep(PAUSE_MS);
  }
}

/**
 * As {@link watch}, for a user who may not see the status. A proxy's refusal of the path counts as an answer.
 *
 * @param {Server} server
 * @param {{ seen: () => void, failed: Watcher['failed'] }} watcher
 */
export async function watchReadiness(server, { seen, failed }) {
  for (;;) {
    const error = await server.probe().then(() => undefined, (why) => why);
    if (isSilence(error) || (error instanceof ServerError && error.status === 503)) failed(error);
    else seen();
    await sleep(PAUSE_MS);
  }
}

/**
 * Ends a request that is repeated anyway: when the user leaves, when the node stops answering, or after the usual timeout.
 *
 * @param {Server} server
 * @param {AbortSignal} left
 */
export const pollSignal = (server, left) => AbortSignal.any([left, untilOutage(), server.timeout()]);

/**
 * Calls `show` again and again until the user leaves, whatever fails.
 *
 * @param {Server} server
 * @param {AbortSignal} left
 * @param {number} pauseMs
 * @param {(signal: AbortSignal) => Promise<void>} show Gives the signal to its requests.
 * @param {(error: ScribeError) => void} [complain]
 */
export async function keepCurrent(server, left, pauseMs, show, complain = () => {}) {
  while (!left.aborted) {
    try {
      await show(pollSignal(server, left));
      await sleepVisibly(pauseMs);
    } catch (error) {
      if (!(error instanceof ScribeError)) throw error;
      if (!left.aborted) complain(error);
      await sleepVisibly(pauseAfter(error));
    }
  }
}

/**
 * Gives a `get` that repeats a request until the node can answer it, so that a view goes on where an outage has stopped it.
 *
 * @param {Get} get
 * @param {AbortSignal} signal That of `get`.
 * @param {object} how
 * @param {(error?: ScribeError) => void} [how.waiting] Is told why a request waits, and nothing when it no longer does.
 * @param {boolean} [how.isOptional] Whether the view goes on without an answer that a running node cannot give now.
 * @returns {Get}
 */
export const patiently = (get, signal, { waiting = () => {}, isOptional = false }) => async (path) => {
  for (let hasWaited = false; ; hasWaited = true) {
    const began = performance.now();
    try {
      const answer = await get(path);
      if (hasWaited) waiting();
      return answer;
    } catch (error) {
      if (signal.aborted || !(error instanceof ScribeError)) throw error;
      const status = error instanceof ServerError ? error.status : 0;
      // A node that comes back answers 503 while it starts.
      if (!(isSilence(error) || status === 429 || (status === 503 && (hasWaited || !isOptional)))) {
        if (hasWaited) waiting();
        throw error;
      }
      waiting(error);
      const costMs = isSilence(error) ? 0 : RETRY_PAUSE_FACTOR * (performance.now() - began);
      await sleep(Math.max(error instanceof ServerError ? (error.retryAfterMs ?? 0) : 0, PAUSE_MS, costMs), signal);
    }
  }
};

/**
 * @param {Server} server
 * @returns {Promise<Look | ScribeError>}
 */
async function look(server) {
  try {
    const status = await server.json('/api/v1/status', AbortSignal.timeout(PROBE_PATIENCE_MS));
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
 * @param {number} ms
 * @param {AbortSignal} [signal] Ends the wait early.
 */
export function sleep(ms, signal) {
  return new Promise((resolve) => {
    setTimeout(resolve, ms);
    signal?.addEventListener('abort', resolve, { once: true });
  });
}

/**
 * Waits, and for as long as the page is hidden.
 *
 * @param {number} ms
 */
export async function sleepVisibly(ms) {
  await sleep(ms);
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
