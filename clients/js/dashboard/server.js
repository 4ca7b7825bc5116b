/**
 * The node that has given the page, and the key that it is shown.
 *
 * @module
 */

import { NoAnswer, REMOVALS, ServerError } from '../src/errors.js';
import { readJson } from '../src/records.js';
import { Access } from './access.js';
import { askForKey, keepKey, keptKey, offerSignIn, takeKeyOfAddress } from './key.js';

/** A value may be large, and the way to it long. */
const PATIENCE_MS = 60_000;
/** A node that takes longer to say how it is counts as not responding. With the pause between probes, that shows within 10 s. */
export const PROBE_PATIENCE_MS = 5_000;

/** One node, and what may be asked of it. */
export class Server {
  #key = takeKeyOfAddress() ?? keptKey();
  /** @type {Promise<void> | undefined} */
  #asking;
  #isDeclined = false;
  /** Why the node no longer takes the key, or the session has ended. @type {ServerError | undefined} */
  #rejection;
  access = new Access({ authentication: true, name: null, grants: '' });
  /** Why the node gives the user no access at all. @type {string | undefined} */
  denial;

  /** Whether a key is shown. */
  get hasKey() {
    return this.#key !== undefined;
  }

  /** The usual timeout of a request that begins now. */
  timeout() {
    return AbortSignal.timeout(PATIENCE_MS);
  }

  /** Finds out what the user may do, and asks for a key if the node needs one. Throws as {@link get} does. */
  async signIn() {
    for (;;) {
      const response = await this.#send('/api/v1/access/me', {}, AbortSignal.timeout(PROBE_PATIENCE_MS));
      if (response.ok) {
        this.access = new Access(readJson(response.body));
        return;
      }
      if (response.status === 403) {
        // A retry would only fill the audit log.
        this.denial = refusal(response).detail;
        return;
      }
      if (response.status !== 401) throw refusal(response);
      // The status may be public.
      if (this.#key === undefined && (await this.#send('/api/v1/status', {}, this.timeout())).ok) {
        // The other views ask for a key when they are opened.
        this.access = new Access({ authentication: true, name: null, grants: 'monitor+read-only' });
        return;
      }
      keepKey(undefined);
      this.#key = await askForKey(refusal(response).detail, this.hasKey);
      if (this.#key === undefined) return;
      keepKey(this.#key);
    }
  }

  /**
   * Asks for another key. The page then loads anew, so that nothing of the last key's data or polling is left.
   *
   * @param {string} why
   */
  changeKey(why) {
    // Many calls may be refused at a time.
    this.#asking ??= askForKey(why, this.#rejection !== undefined).then((key) => {
      [this.#asking, this.#isDeclined] = [undefined, true];
      if (key === undefined) return;
      keepKey(key);
      location.reload();
    });
    return this.#asking;
  }

  /**
   * What is at a path, as JSON.
   *
   * @param {string} path
   * @param {AbortSignal} [signal] As for {@link get}.
   * @returns {Promise<any>}
   */
  async json(path, signal) {
    return readJson((await this.get(path, {}, signal)).body);
  }

  /**
   * What is at a path. Throws {@link ServerError} and {@link NoAnswer}.
   *
   * @param {string} path
   * @param {{ [name: string]: string }} [headers]
   * @param {AbortSignal} [signal] Ends the request, instead of the usual timeout.
   * @returns {Promise<{ status: number, headers: Headers, body: Uint8Array }>}
   */
  get(path, headers = {}, signal = undefined) {
    return this.#ask('GET', path, headers, signal);
  }

  /** Throws as {@link get} does unless the node is ready. It sends no key, which the node would have to check each time. */
  async probe() {
    const response = await send('/readyz', {}, AbortSignal.timeout(PROBE_PATIENCE_MS));
    if (!response.ok) throw refusal(response);
  }

  /**
   * Asks the ledger for a stream's digest, which is all that the page ever has written. Throws as {@link get} does.
   *
   * @param {string} path
   */
  async post(path) {
    try {
      return await this.#ask('POST', path, {});
    } catch (error) {
      if (!(error instanceof ServerError && error.status === 429)) throw error;
      // A key gets one digest a second.
      await new Promise((resolve) => setTimeout(resolve, 1_000));
      return this.#ask('POST', path, {});
    }
  }

  /**
   * @param {string} method
   * @param {string} path
   * @param {{ [name: string]: string }} headers
   * @param {AbortSignal} [signal]
   */
  async #ask(method, path, headers, signal) {
    // An idle tab must not fill the audit log with an expired key.
    if (this.#rejection) throw this.#rejection;
    const response = await this.#send(path, headers, signal ?? this.timeout(), method);
    if (response.ok) return response;
    const refused = refusal(response);
    if (refused.status === 401 && this.#key === undefined && this.access.name !== null) {
      // A name without a key comes from a sign-in proxy, which signs the user in when the page loads.
      this.#rejection = new ServerError(401, refused.type, 'your session has ended');
      offerSignIn();
      throw this.#rejection;
    }
    if (refused.status === 401) {
      if (this.#key !== undefined) this.#rejection = refused;
      if (this.#rejection || !this.#isDeclined) await this.changeKey(refused.detail);
    }
    throw refused;
  }

  /**
   * @param {string} path
   * @param {{ [name: string]: string }} headers
   * @param {AbortSignal} signal
   */
  #send(path, headers, signal, method = 'GET') {
    return send(path, this.#key === undefined ? headers : { ...headers, authorization: `Bearer ${this.#key}` }, signal, method);
  }
}

/**
 * @param {string} path
 * @param {{ [name: string]: string }} headers
 * @param {AbortSignal} signal
 */
async function send(path, headers, signal, method = 'GET') {
  // The first keeps the browser from asking for a password in a window of its own.
  const sent = { 'x-requested-with': 'XMLHttpRequest', ...headers };
  try {
    const response = await fetch(path, { method, headers: sent, cache: 'no-store', signal });
    const body = new Uint8Array(await response.arrayBuffer());
    // A newer request has overtaken this one, so its answer must not be shown.
    signal.throwIfAborted();
    return { ok: response.ok, status: response.status, headers: response.headers, body };
  } catch (error) {
    throw new NoAnswer('the node is not responding', { cause: error });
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
    problem = { detail: text || undefined };
  }
  const seconds = Number(headers.get('retry-after') ?? Number.NaN);
  const type = String(problem?.type ?? `http-${status}`).split('/').at(-1) ?? '';
  // A proxy's JSON has neither field.
  const detail = String(problem?.detail ?? problem?.title ?? `HTTP ${status}`);
  return new (REMOVALS.get(type) ?? ServerError)(status, type, detail, Number.isNaN(seconds) ? undefined : seconds * 1000);
}
