/**
 * How requests travel: by `fetch`, which browsers and Node.js share.
 *
 * @module
 */

import { NoAnswer } from './errors.js';

/**
 * @typedef {object} Request
 * @property {string} method
 * @property {string} path Encoded already.
 * @property {{ [name: string]: string }} [headers]
 * @property {string | Uint8Array} [body]
 *
 * @typedef {object} Answer
 * @property {number} status
 * @property {Headers} headers
 * @property {Uint8Array} body
 */

/**
 * Sends a request and takes the whole answer. Throws {@link NoAnswer}.
 *
 * @param {string} server
 * @param {Request} request
 * @param {number} timeoutMs
 * @param {AbortSignal} [end] Ends the wait early.
 * @returns {Promise<Answer>}
 */
export async function exchange(server, request, timeoutMs, end) {
  return inTime(server, timeoutMs, async (signal) => whole(await send(server, request, signal)), end);
}

/**
 * As {@link exchange}, and leaves the body of a success to be read piece by piece.
 *
 * @param {string} server
 * @param {Request} request
 * @param {number} timeoutMs
 * @returns {Promise<[Answer, Stream | undefined]>}
 */
export async function open(server, request, timeoutMs) {
  return inTime(server, timeoutMs, async (signal) => {
    const response = await send(server, request, signal);
    if (response.status !== 200 || !response.body) return [await whole(response), undefined];
    const { status, headers } = response;
    return [{ status, headers, body: new Uint8Array() }, new Stream(response.body.getReader())];
  });
}

/** The body of an answer that has no end of its own. */
export class Stream {
  #reader;

  /** @param {ReadableStreamDefaultReader<Uint8Array>} reader */
  constructor(reader) {
    this.#reader = reader;
  }

  /**
   * The next bytes; nothing at the end, when it breaks off, or when it is silent for so long.
   *
   * @param {number} timeoutMs
   * @returns {Promise<Uint8Array | undefined>}
   */
  async read(timeoutMs) {
    /** @type {ReturnType<typeof setTimeout> | undefined} */
    let timer;
    const silence = new Promise((resolve) => {
      timer = setTimeout(resolve, timeoutMs);
    });
    const piece = this.#reader.read().then(({ value }) => value, () => undefined);
    try {
      return /** @type {Uint8Array | undefined} */ (await Promise.race([piece, silence]));
    } finally {
      clearTimeout(timer);
    }
  }

  /** Ends it. */
  close() {
    this.#reader.cancel().catch(() => undefined);
  }
}

/**
 * Whether a request failed before it left this machine. Browsers do not tell.
 *
 * @param {Error} failure
 */
export const wasNotSent = (failure) => ['ECONNREFUSED', 'ENOTFOUND', 'EAI_AGAIN'].includes(Object(failure.cause).cause?.code);

/**
 * @param {number} ms
 * @param {AbortSignal} [end] Ends the sleep early.
 * @returns {Promise<void>}
 */
export const sleep = (ms, end) => new Promise((resolve) => {
  const wake = () => {
    clearTimeout(timer);
    end?.removeEventListener('abort', wake);
    resolve();
  };
  const timer = setTimeout(wake, end?.aborted ? 0 : ms);
  end?.addEventListener('abort', wake);
});

/**
 * @template T
 * @param {string} server
 * @param {number} timeoutMs
 * @param {(signal: AbortSignal) => Promise<T>} answer
 * @param {AbortSignal} [end]
 * @returns {Promise<T>}
 */
async function inTime(server, timeoutMs, answer, end) {
  const late = new AbortController();
  const timer = setTimeout(() => late.abort(new Error(`timed out after ${Math.round(timeoutMs)} ms`)), timeoutMs);
  const abort = () => late.abort(end?.reason);
  end?.addEventListener('abort', abort);
  if (end?.aborted) abort();
  try {
    return await answer(late.signal);
  } catch (error) {
    // Node.js says why in the cause only.
    const { message, code } = /** @type {any} */ (error).cause ?? error;
    throw new NoAnswer(`no answer from ${server}: ${message || code}`, { cause: error });
  } finally {
    clearTimeout(timer);
    end?.removeEventListener('abort', abort);
  }
}

/**
 * @param {string} server
 * @param {Request} request
 * @param {AbortSignal} signal
 */
function send(server, { method, path, headers, body }, signal) {
  const sent = /** @type {BodyInit | undefined} */ (body);
  // A redirected write would arrive as a read.
  return fetch(server + path, { method, headers, body: sent, signal, cache: 'no-store', redirect: 'manual' });
}

/**
 * @param {Response} response
 * @returns {Promise<Answer>}
 */
async function whole(response) {
  return { status: response.status, headers: response.headers, body: new Uint8Array(await response.arrayBuffer()) };
}
