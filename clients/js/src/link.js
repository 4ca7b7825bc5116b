/**
 * The way to a ledger: which server is asked, and when a request is tried again.
 *
 * @module
 */

import { HistoryLost, NoAnswer, PreconditionFailed, REMOVALS, ServerError } from './errors.js';
import { readJson } from './records.js';
import { exchange, open, sleep, wasNotSent } from './transport.js';

/** @import { Answer, Request, Stream } from './transport.js' */

/**
 * @typedef {object} Doubt What a call leaves open.
 * @property {boolean} mayHaveArrived An attempt had no clear answer, so the ledger may still store it.
 */

export const PAUSE_MS = 50;
const PAUSE_MS_MAX = 1_000;

/** Refusals that the ledger decides after it has looked up the idempotency key, so they hold for earlier attempts too. */
const FINAL_STATUSES = [412, 422];

/** A ledger's servers, of which one is in use. */
export class Link {
  #server = 0;
  #headers;

  /**
   * @param {string[]} servers
   * @param {{ [name: string]: string }} headers Of every request.
   * @param {number} timeoutMs Of a call with all its retries.
   */
  constructor(servers, headers, timeoutMs) {
    this.servers = servers;
    this.#headers = headers;
    this.timeoutMs = timeoutMs;
  }

  /** How long one attempt may take. A server that hangs leaves time for the others. */
  get patienceMs() {
    return this.timeoutMs / (this.servers.length === 1 ? 1 : 3);
  }

  /** That of the server in use. It never has a password. */
  get url() {
    return this.servers[this.#server];
  }

  /** A link that begins at the same server, and then changes servers by itself. */
  copy() {
    const copy = new Link(this.servers, this.#headers, this.timeoutMs);
    copy.#server = this.#server;
    return copy;
  }

  /**
   * @param {Request} request
   * @param {Doubt} [doubt] Is filled in.
   */
  async call(request, doubt) {
    const [answer] = await this.#ask(request, whole, doubt);
    return answer;
  }

  /**
   * As {@link Link.call}, where each server has so long, whatever the client's timeout is.
   *
   * @param {Request} request
   * @param {number} patienceMs
   */
  async callWithin(request, patienceMs) {
    const [answer] = await this.#ask(request, whole, undefined, { patienceMs, timeoutMs: patienceMs * this.servers.length });
    return answer;
  }

  /**
   * As {@link Link.call}, for an answer that has no end.
   *
   * @param {Request} request
   */
  async open(request) {
    const [, stream] = await this.#ask(request, open);
    return stream;
  }

  /**
   * Asks only the server in use, and only once.
   *
   * @param {Request} request
   * @param {number} timeoutMs
   * @param {AbortSignal} [signal]
   */
  async once(request, timeoutMs, signal) {
    const answer = await exchange(this.servers[this.#server], this.#withHeaders(request), timeoutMs, signal);
    if (!isSuccess(answer)) throw refusal(answer);
    return answer;
  }

  /** Turns to the next server. */
  turn() {
    this.#server = (this.#server + 1) % this.servers.length;
  }

  /** @param {Request} request */
  #withHeaders(request) {
    return { ...request, headers: { ...this.#headers, ...request.headers } };
  }

  /**
   * The first good answer of any server. Writes are named, and may be sent as often as it takes.
   *
   * @param {Request} request
   * @param {(server: string, request: Request, timeoutMs: number) => Promise<[Answer, Stream | undefined]>} send
   * @param {Doubt} [doubt]
   * @param {{ patienceMs: number, timeoutMs: number }} [limits]
   * @returns {Promise<[Answer, Stream | undefined]>}
   */
  async #ask(request, send, doubt = { mayHaveArrived: false }, { patienceMs, timeoutMs } = this) {
    const sent = this.#withHeaders(request);
    const deadline = performance.now() + timeoutMs;
    let mayBeWritten = false;
    let refused;
    for (let attempt = 0; ; attempt += 1) {
      const server = this.#server;
      // Each server is asked at once before one is asked again. A first failure may only be a connection that had been
      // closed meanwhile.
      let wait = attempt < this.servers.length ? 0 : Math.min(PAUSE_MS * 2 ** attempt, PAUSE_MS_MAX);
      let failure;
      try {
        const [answer, stream] = await send(this.servers[server], sent, Math.max(Math.min(patienceMs, deadline - performance.now()), 1));
        if (isSuccess(answer)) return [answer, stream];
        failure = refusal(answer);
        refused = failure;
        if (this.servers.length === 1) wait = Math.max(wait, failure.retryAfterMs ?? 0);
      } catch (error) {
        if (!(error instanceof NoAnswer)) throw error;
        failure = error;
      }
      mayBeWritten ||= isUnclear(failure) && request.method !== 'GET';
      doubt.mayHaveArrived ||= mayHaveArrived(failure);
      // Partly by chance, so that many clients do not come at once.
      wait *= 0.5 + Math.random();
      const isFinal = failure instanceof ServerError && (!failure.isPassing || isTableFull(failure));
      if (isFinal && !isUnclear(failure) && (FINAL_STATUSES.includes(Object(failure).status) || !doubt.mayHaveArrived)) throw failure;
      if (isFinal || performance.now() + wait >= deadline) {
        if (mayBeWritten) throw new NoAnswer(`${failure.message}: the write may have happened`, { cause: failure });
        // The last attempt had only what was left of the time, so an earlier answer says more. Timers may fire early.
        throw refused && performance.now() + PAUSE_MS >= deadline ? refused : failure;
      }
      if (this.#server === server) this.#server = (server + 1) % this.servers.length;
      if (wait > 0) await sleep(wait);
    }
  }
}

/** @type {typeof open} */
const whole = async (...how) => [await exchange(...how), undefined];

/** @param {Answer} answer */
const isSuccess = ({ status }) => status >= 200 && status < 300;

/** @param {Error} failure */
const isUnclear = (failure) => !(failure instanceof ServerError) || [500, 502, 504].includes(failure.status);

/**
 * Whether the ledger may store a write in spite of this failure.
 *
 * @param {Error} failure
 */
export const mayHaveArrived = (failure) => isUnclear(failure) && !wasNotSent(failure);

/**
 * Whether the ledger has no room for another idempotency key. That lasts for minutes, and at every server.
 *
 * @param {Error} failure
 */
export const isTableFull = (failure) => failure instanceof ServerError && failure.type === 'idempotency-full';

/**
 * What a server, or whatever stands before it, says against a request.
 *
 * @param {Answer} answer
 */
function refusal({ status, headers, body }) {
  let problem;
  try {
    problem = readJson(body);
  } catch {
    problem = {};
  }
  // Loki's routes explain a bad query in plain text.
  const text = new TextDecoder().decode(body.subarray(0, headers.get('content-type')?.startsWith('text/plain') ? 2_000 : 200)).trim();
  const name = String(problem.type ?? `http-${status}`).split('/').at(-1) ?? '';
  const seconds = Number(headers.get('retry-after') ?? Number.NaN);
  const waitMs = problem.retry_after_ms ?? (Number.isNaN(seconds) ? undefined : seconds * 1000);
  const detail = String(problem.detail ?? problem.title ?? text);
  if (name === 'history-lost') return new HistoryLost(detail, problem.reason, problem.parts_at, problem.cursor);
  const Kind = status === 412 ? PreconditionFailed : (REMOVALS.get(name) ?? ServerError);
  return new Kind(status, name, detail, waitMs);
}
