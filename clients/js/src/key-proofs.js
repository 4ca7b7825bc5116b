/**
 * Reads of one key for `complete: true`: the newest version, none, or all of them, each with a key proof.
 *
 * The proof comes first, and says which records the key has. Their values are then read by key and position: read first, a
 * value may honestly be overtaken. Without a proof there is no answer.
 *
 * @module
 */

import { Erased, ServerError } from './errors.js';
import { commit, toHex } from './proof/hash.js';
import { isLeafOf, isUnsigned, keyPath, marked, readJson, readRecord, withQuery } from './records.js';

/** @import { Leaf } from './proof/leaf.js' */
/** @import { Record } from './records.js' */
/** @import { Verifier } from './verifying.js' */

/** @typedef {{ at?: number, consistency?: string }} AsOf */

/** Versions that are proven at a time: few at first, because a caller may want no more. */
const [FIRST_PAGE, PAGE] = [100, 1_000];

/** The server gives no key proofs, because the setting is off. */
export class NoKeyProofs extends ServerError {
  /** @param {ServerError} refusal */
  constructor({ status, type, detail }) {
    super(status, type, `complete: true needs key proofs (ledger.key_proofs = true on all members): ${detail}`);
    /** What the server has said. */
    this.why = detail;
  }
}

/** Reads for one client. */
export class ProvenKeys {
  #ask;
  #verifier;
  #maxAgeMs;

  /**
   * @param {(path: string) => Promise<Uint8Array>} ask Asks a server.
   * @param {Verifier} verifier
   * @param {number} [maxAgeMs]
   */
  constructor(ask, verifier, maxAgeMs) {
    this.#ask = ask;
    this.#verifier = verifier;
    this.#maxAgeMs = maxAgeMs;
  }

  /**
   * The leaf of a key's last record, if it has any, among the first `size` records: all, or those up to `at`.
   *
   * @param {Uint8Array} key
   * @param {AsOf} how
   * @returns {Promise<{ leaf: Leaf | undefined, size: number }>}
   */
  async newest(key, { at, consistency }) {
    if (at !== undefined && !isUnsigned(at)) throw new TypeError(`at must be a record position, not ${at}`);
    let size = 0;
    for await (const { leaves, end } of this.#pages(key, at === undefined ? undefined : at + 1, [1, 1], consistency)) {
      size = Math.max(size, end);
      if (leaves.length > 0) return { leaf: leaves[0], size };
    }
    return { leaf: undefined, size };
  }

  /**
   * The newest version of a key, or the one as of record `at`; null where it has no value.
   *
   * @param {Uint8Array} key
   * @param {AsOf} how
   */
  async get(key, how) {
    const path = keyPath(key);
    const { leaf } = await this.newest(key, how);
    if (!leaf?.valueCommit) return null;
    // The leaf says what is right, so the read needs no barrier.
    const document = await this.#verifier.fetch(withQuery(path, { at: leaf.seq, consistency: 'stale' }));
    const record = readRecord(document, { key });
    if (record.erased) throw new Erased(410, 'erased', `the value at position ${leaf.seq} was erased`);
    await this.#compare([record], [leaf], document);
    return record;
  }

  /**
   * All versions of a key, newest first.
   *
   * @param {Uint8Array} key
   */
  async *history(key) {
    const path = `${keyPath(key)}/history`;
    for await (const { leaves } of this.#pages(key, undefined, [FIRST_PAGE, PAGE])) {
      // A page of large values ends early.
      while (leaves.length > 0) {
        const page = withQuery(path, { before: leaves[0].seq + 1, limit: Math.min(leaves.length, PAGE) });
        const document = await this.#verifier.fetch(marked(page));
        /** @type {unknown[]} */
        const items = Array.isArray(document.versions) ? document.versions : [];
        const versions = items.map((item) => readRecord(item, { key }));
        await this.#compare(versions, leaves, document);
        yield* versions;
        leaves.splice(0, versions.length);
      }
    }
  }

  /**
   * The key's proven leaves before `before`, newest first, with the position where each page ends. A page may be empty.
   *
   * @param {Uint8Array} key
   * @param {number | undefined} before
   * @param {[first: number, next: number]} limits
   * @param {string} [consistency]
   */
  async *#pages(key, before, [firstLimit, nextLimit], consistency) {
    const keyHash = await commit(key);
    let knownSize = await this.#verifier.signedSize(before === undefined ? this.#maxAgeMs : undefined);
    for (let [end, limit] = [before, firstLimit]; end !== 0; limit = nextLimit) {
      const query = { keyHash, end, knownSize };
      const { claim, leaves } = await this.#verifier.checkKey(await this.#proof(query, limit, consistency), query);
      yield { leaves, end: claim.end };
      [end, knownSize] = [claim.start, Math.max(knownSize, claim.end)];
    }
  }

  /**
   * A response that is yet to be checked. A member that lags has some time to catch up.
   *
   * @param {{ keyHash: Uint8Array, end: number | undefined, knownSize: number }} query
   * @param {number} limit
   * @param {string} [consistency]
   */
  async #proof({ keyHash, end, knownSize }, limit, consistency) {
    const path = withQuery(`/api/v1/proofs/key/${toHex(keyHash)}`, { to: end, limit, consistency });
    const wait = this.#verifier.patience();
    for (;;) {
      try {
        const proof = readJson(await this.#ask(path));
        const lags = end === undefined && isUnsigned(proof.to) && proof.to < knownSize;
        if (!(lags && (await wait()))) return proof;
      } catch (error) {
        if (!(error instanceof ServerError)) throw error;
        if ([404, 409].includes(error.status)) throw new NoKeyProofs(error);
        const lags = error.status === 400 && end !== undefined && end <= knownSize;
        if (!(lags && (await wait()))) throw error;
      }
    }
  }

  /**
   * Checks that the records are those of the first leaves, and of one at least.
   *
   * @param {Record[]} records
   * @param {Leaf[]} leaves
   * @param {unknown} response
   */
  async #compare(records, leaves, response) {
    for (const [at, leaf] of leaves.slice(0, Math.max(records.length, 1)).entries()) {
      const record = records.at(at);
      if (record && (await isLeafOf(leaf, record))) continue;
      const why = `the key has record ${leaf.seq}, and the server omits it or returns another one`;
      await this.#verifier.reject(why, { leaf: toHex(leaf.encode()), response });
    }
    if (records.length > leaves.length) await this.#verifier.reject('the server returned more versions than requested', { response });
    await this.#verifier.checkErasures(records);
  }
}
