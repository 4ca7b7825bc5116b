/**
 * The node that has given the page, and the key that it is shown. The key is in this memory and nowhere else.
 *
 * @module
 */

import { NoAnswer, ServerError } from '../src/errors.js';
import { readJson } from '../src/records.js';

/** A value may be large, and the way to it long. */
const PATIENCE_MS = 60_000;

/**
 * Asks whoever looks at the page for a key, and says why; nothing when they have none.
 *
 * @typedef {(why: string) => Promise<string | undefined>} AskForKey
 */

/** One node, and what may be asked of it. */
export class Server {
  #askForKey;
  /** @type {string | undefined} */
  #key;
  /** @type {Promise<boolean> | undefined} */
  #asking;
  #isDeclined = false;

  /** @param {AskForKey} askForKey */
  constructor(askForKey) {
    this.#askForKey = askForKey;
  }

  /** Whether a key is shown. */
  get hasKey() {
    return this.#key !== undefined;
  }

  /** The usual timeout of a request that begins now. */
  timeout() {
    return AbortSignal.timeout(PATIENCE_MS);
  }

  /** Shows no key any more. */
  forget() {
    this.#key = undefined;
    this.#isDeclined = false;
  }

  /**
   * Asks for a key, also if there is one, or if nobody wanted to show one before.
   *
   * @param {string} why
   * @returns {Promise<boolean>} Whether there is another key now.
   */
  unlock(why) {
    // Many calls may be refused at a time.
    this.#asking ??= this.#askForKey(why).then((key) => {
      this.#asking = undefined;
      this.#isDeclined = key === undefined;
      this.#key = key ?? this.#key;
      return key !== undefined;
    });
    return this.#asking;
  }

  /**
   * What is at a path, as JSON.
   *
   * @param {string} path
   * @returns {Promise<any>}
   */
  async json(path) {
    return readJson((await this.get(path)).body);
  }

  /**
   * What is at a path. Throws {@link ServerError} and {@link NoAnswer}.
   *
   * @param {string} path
   * @param {{ [name: string]: string }} [headers]
   * @param {AbortSignal} [signal] Ends the request, instead of the usual timeout.
   * @returns {Promise<{ headers: Headers, body: Uint8Array }>}
   */
  async get(path, headers = {}, signal = undefined) {
    for (;;) {
      const key = this.#key;
      const response = await this.#send(path, headers, signal ?? this.timeout());
      if (response.ok) return { headers: response.headers, body: response.body };
      const refused = refusal(response);
      if (refused.status !== 401 || this.#isDeclined) throw refused;
      // Another call may have got a key meanwhile.
      if (key === this.#key && !(await this.unlock(refused.detail))) throw refused;
    }
  }

  /**
   * @param {string} path
   * @param {{ [name: string]: string }} headers
   * @param {AbortSignal} signal
   */
  async #send(path, headers, signal) {
    // The first keeps the browser from asking for a password in a window of its own.
    const sent = { 'x-requested-with': 'XMLHttpRequest', ...headers };
    if (this.#key !== undefined) Object.assign(sent, { authorization: `Bearer ${this.#key}` });
    try {
      const response = await fetch(path, { headers: sent, cache: 'no-store', signal });
      return { ok: response.ok, status: response.status, headers: response.headers, body: new Uint8Array(await response.arrayBuffer()) };
    } catch (error) {
      throw new NoAnswer('the node does not answer', { cause: error });
    }
  }
}

/** @param {{ status: number, headers: Headers, body: Uint8Array }} response */
function refusal({ status, headers, body }) {
  let problem;
  try {
    problem = readJson(body);
  } catch {
    // Loki's routes refuse in plain text; anything else is from something in between.
    const text = headers.get('content-type')?.startsWith('text/plain') ? new TextDecoder().decode(body.subarray(0, 2_000)).trim() : '';
    problem = { type: `http-${status}`, detail: text || `HTTP ${status}` };
  }
  const seconds = Number(headers.get('retry-after') ?? Number.NaN);
  return new ServerError(status, String(problem.type ?? '').split('/').at(-1) ?? '', String(problem.detail ?? problem.title), Number.isNaN(seconds) ? undefined : seconds * 1000);
}
