/**
 * Names a write, so that the ledger stores it once however often it is sent, and checks the answer.
 *
 * A writer is 128 random bits, and numbers its requests. The ledger keeps one row for a writer, where it would keep one for
 * each other idempotency key. So a writer has one request in flight.
 *
 * @module
 */

import { NoAnswer, ScribeError, ServerError, VerificationError } from './errors.js';
import { UnreadableState } from './memory.js';
import { toHex } from './proof/hash.js';
import { isUnsigned, readJson } from './records.js';

/** @import { Doubt } from './link.js' */
/** @import { Written } from './records.js' */
/** @import { Answer, Request } from './transport.js' */
/** @import { Verifier } from './verifying.js' */

/**
 * @typedef {object} Write
 * @property {Request} request
 * @property {number} count How many records it makes.
 * @property {(first: number) => [Uint8Array, Uint8Array | null][]} pairsAt Those records, from their first position.
 * @property {number} [seqMin] The first position that its condition allows.
 * @property {(answer: Answer) => Promise<any>} [readSingle] Reads the answer of a single put or delete.
 */

/** @param {number} bytes */
export const randomHex = (bytes) => toHex(crypto.getRandomValues(new Uint8Array(bytes)));

/** The name of a new writer. */
export const drawWriter = () => randomHex(16);

/**
 * The idempotency key of a writer's request.
 *
 * @param {string} writer
 * @param {number} number
 */
export const numberedKey = (writer, number) => `scribe-writer/${writer}/${number}`;

/**
 * Whether the ledger says that another request has taken this number.
 *
 * @param {unknown} error
 */
export const isNumberTaken = (error) => error instanceof ServerError && ['stale-number', 'idempotency-mismatch'].includes(error.type);

/** As many writers as a client has had calls in flight. */
export class WriterPool {
  /** @type {{ id: string, number: number }[]} The last one goes first, so that the ledger can forget those of a burst. */
  #idle = [];

  /**
   * Runs a call under a writer's next number. If the ledger may still store an attempt of a failed call, its writer is not used
   * again: the caller can then repeat the call under its key.
   *
   * @template T
   * @param {(name: string, doubt: Doubt) => Promise<T>} call
   */
  async lend(call) {
    const writer = this.#idle.pop() ?? { id: drawWriter(), number: 0 };
    const doubt = { mayHaveArrived: false };
    writer.number += 1;
    try {
      const result = await call(numberedKey(writer.id, writer.number), doubt);
      this.#idle.push(writer);
      return result;
    } catch (error) {
      if (error instanceof ServerError && !doubt.mayHaveArrived && !isNumberTaken(error)) this.#idle.push(writer);
      throw error;
    }
  }
}

/**
 * Sends a write and checks the response.
 *
 * @param {(request: Request) => Promise<Answer>} call
 * @param {Verifier | undefined} verifier
 * @param {Write} write
 * @param {{ name: string, mayBeOld: boolean }} key The idempotency key, and whether it can name a write from before this call.
 * @returns {Promise<Written>}
 */
export async function sendWrite(call, verifier, { request, count, pairsAt, seqMin = 0, readSingle }, { name, mayBeOld }) {
  if (!/^[\x20-\x7e]{1,128}$/.test(name)) throw new TypeError('an idempotency key must be 1 to 128 characters of printable ASCII');
  /** @type {{ [name: string]: string }} */
  const headers = { ...request.headers, 'idempotency-key': name };
  if (verifier) headers['scribe-receipt'] = verifier.receiptWanted;
  let size, answer;
  try {
    size = verifier ? await verifier.knownSize() : 0;
    answer = await call({ ...request, headers });
  } catch (error) {
    if (error instanceof NoAnswer) error.idempotencyKey = name;
    throw error;
  }
  // From here on no error may say that nothing was written.
  try {
    const field = readSingle ? 'seq' : 'first_seq';
    const { [field]: seq, receipt } = readSingle ? await readSingle(answer) : readJson(answer.body);
    if (!isUnsigned(seq)) throw new ScribeError(`the response has no valid ${field}`);
    const unchecked = [receipt ?? []].flat().map(String);
    const replayed = answer.headers.get('idempotency-replayed') === 'true';
    const receipts = verifier ? await verifier.checkWrite(pairsAt(seq), seq, unchecked, Math.max(mayBeOld && replayed ? 0 : size, seqMin)) : unchecked;
    return { seq, count, replayed, receipts };
  } catch (cause) {
    if ((cause instanceof VerificationError && !(cause instanceof UnreadableState)) || !(cause instanceof Error)) throw cause;
    const unknown = new NoAnswer(`the response cannot be checked: ${cause.message}: the write may have happened`, { cause });
    unknown.idempotencyKey = name;
    throw unknown;
  }
}
