/**
 * Checks the marks of erased values by the ledger's retention records. Else a proxy could withhold any value.
 *
 * @module
 */

import { Erased, ServerError, VerificationError } from './errors.js';
import { toUtf8 } from './proof/hash.js';
import { readVersion, Versions } from './proof/retention.js';
import { keyPath, readRecord, RETENTION_KEY, withQuery } from './records.js';
import { streamOf } from './streams.js';

/** @import { Version } from './proof/retention.js' */
/** @import { Record } from './records.js' */
/** @import { Verifier } from './verifying.js' */

/** @typedef {(record: Record, why: string) => void} OnClaim Is told of a mark that is only the server's word. */

const REQUESTS_KEPT = 16;

/** @type {OnClaim} */
export function refuseClaim({ seq }, why) {
  throw new Erased(410, 'erased', `only the server says that the value at position ${seq} was erased: ${why}. To accept this without proof, pass trustErasures: true`);
}

/** The erasures that one verifier meets. */
export class Erasures {
  #verifier;
  #onClaim;
  /** @type {Map<number, Versions>} By the id of a request: its own record and the one that carried it out, both proven. */
  #requests = new Map();
  /** @type {WeakMap<Record, Version>} A stream proof's versions are searched once for each request. */
  #versions = new WeakMap();

  /**
   * @param {Verifier} verifier
   * @param {OnClaim} onClaim
   */
  constructor(verifier, onClaim) {
    this.#verifier = verifier;
    this.#onClaim = onClaim;
  }

  /**
   * Sets `isProven` in the record's mark, reports the mark as a claim, or throws.
   *
   * @param {Record} record
   * @param {Record[]} [given] The unproven retention records of a stream proof, which need not be fetched.
   */
  async check(record, given) {
    const mark = record.erased;
    if (!mark) return;
    const id = mark.request;
    const found = record.seq < id ? (this.#requests.get(id) ?? (await this.#prove(record, id, given))) : new Versions([]);
    const { isCovered, doubt } = typeof found === 'string' ? { isCovered: true, doubt: found } : found.excuseErasure(streamOf(record) ?? '', record.seq, id, Date.now());
    if (!isCovered) {
      const why = `the value of record ${record.seq} is withheld: request ${id} does not list the record, or violated the retention rules`;
      await this.#verifier.reject(why, {}, [record]);
    }
    if (doubt) this.#onClaim(record, doubt);
    else mark.isProven = true;
  }

  /**
   * @param {Record} erased
   * @param {number} id
   * @param {Record[]} [given]
   * @returns {Promise<Versions | string>} Or why they cannot be had.
   */
  async #prove(erased, id, given) {
    const verifier = this.#verifier;
    if (given && verifier.lacksProofs) return 'retention records reveal other streams, so an API key without the proofs grant gets none';
    const request = given?.find(({ seq }) => seq === id) ?? (await verifier.fetchRecord(id).catch((error) => {
      if (!(error instanceof ServerError && error.status === 403)) throw error;
      throw new Erased(403, 'erased', `the value at position ${erased.seq} is said to be erased by request ${id}, which cannot be read: ${error.detail}`);
    }));
    const named = request.seq === id && request.keyText === RETENTION_KEY && (await this.#read(request)).change.request?.seqs;
    if (!named) return verifier.reject(`record ${id} is not an erasure request`, {}, [request]);
    let end;
    try {
      end = (await this.#endAmong(given ?? [], id)) ?? (await this.#fetchEnd(id));
    } catch (error) {
      if (!(error instanceof ServerError)) throw error;
      await verifier.checkRecords([request], true);
      if (!named.has(erased.seq)) return new Versions([]);
      return `the record that carried out request ${id} cannot be read: ${error.detail}`;
    }
    if (!end) return verifier.reject(`the value of record ${erased.seq} is withheld: request ${id} was not carried out`, {}, [erased, request]);
    const versions = await proveVersions(verifier, [request, end]);
    if (this.#requests.size >= REQUESTS_KEPT) this.#requests.clear();
    this.#requests.set(id, versions);
    return versions;
  }

  /**
   * @param {Record[]} given
   * @param {number} id
   */
  async #endAmong(given, id) {
    for (const record of given) if (record.seq > id && ends(await this.#read(record), id)) return record;
    return undefined;
  }

  /**
   * The unproven record that carried out a request or cancelled it. A member that lags has some time to catch up.
   *
   * @param {number} id
   */
  async #fetchEnd(id) {
    const wait = this.#verifier.patience();
    for (;;) {
      const end = await this.#search(id);
      if (end || !(await wait())) return end;
    }
  }

  /**
   * Bisects the versions: each lists the requests that are still open.
   *
   * @param {number} id
   */
  async #search(id) {
    const key = toUtf8(RETENTION_KEY);
    /** @type {number | undefined} */
    let at;
    for (let [low, high] = [id, Infinity]; ; ) {
      const record = readRecord(await this.#verifier.fetch(withQuery(keyPath(key), { at, consistency: 'stale' })), { key });
      const version = await this.#read(record);
      if (ends(version, id)) return record;
      if (version.seq <= id || version.before.requests.has(id)) low = at ?? high;
      else high = Math.min(version.before.last_erasure ?? 0, (at ?? Number.MAX_SAFE_INTEGER) - 1);
      if (high <= low) return undefined;
      // Most often the request is the last that has ended.
      at = at === undefined ? high : low + Math.ceil((high - low) / 2);
    }
  }

  /** @param {Record} record */
  async #read(record) {
    const version = this.#versions.get(record) ?? (await withEvidence(this.#verifier, [record], () => versionOf(record)));
    this.#versions.set(record, version);
    return version;
  }
}

/**
 * Checks that these retention records are the ledger's, and keep to the rules.
 *
 * @param {Verifier} verifier
 * @param {Record[]} records
 */
export async function proveVersions(verifier, records) {
  const versions = await withEvidence(verifier, records, () => new Versions(records.map(versionOf)));
  await verifier.checkRecords(records, true);
  return versions;
}

/** @param {Record} record */
const versionOf = (record) => readVersion(record, record.value ?? new Uint8Array());

/** @type {(version: Version, id: number) => boolean} */
const ends = ({ change }, id) => (change.erase ?? change.cancel) === id;

/**
 * @template T
 * @param {Verifier} verifier
 * @param {Record[]} records
 * @param {() => T} read
 * @returns {Promise<T>}
 */
async function withEvidence(verifier, records, read) {
  try {
    return read();
  } catch (error) {
    if (!(error instanceof VerificationError)) throw error;
    return verifier.reject(error.why, {}, records);
  }
}
