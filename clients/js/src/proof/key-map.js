/**
 * Key proofs: that the records of a key at positions `[start, end)` are exactly these.
 *
 * ```text
 * row    first 10 bytes of SHA-256(key) ‖ position, 6 bytes      one for every record
 * run    the sorted rows of a range of positions                 an RFC 6962 tree of pages, 32 rows each
 * head   a record, {"size":N,"map":SHA-256 of the runs' roots}   it maps the first N records
 * tail   the fewer than 256 records behind N                     their leaves are read
 * ```
 *
 * {@link checkKeyProof} turns a response into a {@link Claim}, which holds once the leaves that it names are proven. That
 * the head is true is not shown here: monitors compute it again.
 *
 * @module
 */

import { VerificationError } from '../errors.js';
import { fromBase64, isSame, sha256, toHex, toUtf8 } from './hash.js';
import { leafHash, verifyInclusion } from './tree.js';

/** @import { Leaf } from './leaf.js' */

/**
 * What a server was asked.
 *
 * @typedef {object} KeyQuery
 * @property {Uint8Array} keyHash SHA-256 of the key.
 * @property {number} [start] The request's `from`.
 * @property {number} [end] The request's `to`; without it, the ledger's end.
 * @property {number} [knownSize] Without `end`: the size of the newest checkpoint that was known before asking.
 *
 * @typedef {{ start: number, end: number }} Span The positions `[start, end)`.
 */

const HEAD_KEY_HASH = sha256(toUtf8('\0scribe\0keymap/1'));

/** A head's size is a multiple of this. */
const HEAD_STEP = 256;

const MERGED_RUNS = [2 ** 27, 2 ** 24, 2 ** 21, 2 ** 18];
const SMALL_RUN = 2 ** 15;
const [PREFIX_BYTES, POSITION_BYTES] = [10, 6];
const ROW_BYTES = PREFIX_BYTES + POSITION_BYTES;
const PAGE_ROWS = 32;

/** What a key proof says, as far as it can be checked without leaves. */
export class Claim {
  #query;
  #head;
  #rows;
  #tail;

  /**
   * @param {KeyQuery} query
   * @param {Span} span
   * @param {{ seq: number, size: number, value: string } | undefined} head With the value that the record has to have.
   * @param {number[]} rows Positions of the rows that begin as the key's hash does, ascending.
   */
  constructor(query, { start, end }, head, rows) {
    /** Above the query's where the server has more records than it gives at once. */
    this.start = start;
    this.end = end;
    this.#query = query;
    this.#head = head;
    this.#rows = rows;
    const first = Math.max(start, head?.size ?? 0);
    this.#tail = Array.from({ length: Math.max(end - first, 0) }, (_, at) => first + at);
  }

  /** The leaves that the caller has to fetch and prove, ascending. */
  positions() {
    return [...new Set([...this.#rows, ...this.#tail, ...(this.#head ? [this.#head.seq] : [])])].sort((one, other) => one - other);
  }

  /**
   * All leaves of the key in `[start, end)`, newest first.
   *
   * @param {Map<number, Leaf>} proven The leaves of {@link Claim.positions}.
   * @returns {Leaf[]}
   */
  records(proven) {
    const { keyHash, start = 0 } = this.#query;
    const leafAt = (/** @type {number} */ seq) => {
      const leaf = proven.get(seq);
      if (leaf?.seq !== seq) throw new VerificationError(`the key proof needs the leaf of record ${seq}`);
      return leaf;
    };
    if (this.#head) {
      const { seq, keyCommit, valueCommit } = leafAt(this.#head.seq);
      const isHead = isSame(keyCommit, HEAD_KEY_HASH) && valueCommit && isSame(valueCommit, sha256(toUtf8(this.#head.value)));
      if (!isHead) throw new VerificationError(`record ${seq} is not the head of the key map that the proof shows`);
    }
    const matches = (/** @type {Leaf} */ { keyCommit }) => isSame(keyCommit.subarray(0, PREFIX_BYTES), keyHash.subarray(0, PREFIX_BYTES));
    const stranger = this.#rows.find((seq) => !matches(leafAt(seq)));
    if (stranger !== undefined) throw new VerificationError(`the key map has a row for record ${stranger}, which belongs to another key`);
    const matching = [...this.#rows, ...this.#tail].map(leafAt).filter(matches);
    if (this.start > start && matching.length === 0) {
      throw new VerificationError(`the key proof skips the records before ${this.start}, and has none of the key`);
    }
    return matching.filter(({ keyCommit }) => isSame(keyCommit, keyHash)).reverse();
  }
}

/**
 * The positions of each run of the map of `size` records.
 *
 * @param {number} size
 * @returns {Generator<Span, void, undefined>}
 */
export function* cover(size) {
  let at = 0;
  for (const length of MERGED_RUNS) {
    // The quarter is the time that a server has for the merge.
    for (; at + length + length / 4 <= size; at += length) yield { start: at, end: at + length };
  }
  for (; at < size; at += SMALL_RUN) yield { start: at, end: Math.min(at + SMALL_RUN, size) };
}

/**
 * Checks the response of `GET /api/v1/proofs/key/…` against what was asked.
 *
 * @param {any} proof
 * @param {KeyQuery} query
 * @returns {Claim}
 */
export function checkKeyProof(proof, query) {
  const [start, end] = [numberIn(proof, 'from'), numberIn(proof, 'to')];
  const { start: asked = 0, knownSize = 0 } = query;
  if ((query.end ?? end) !== end) throw new VerificationError(`the key proof ends at ${end}, and ${query.end} was asked for`);
  if (query.end === undefined && end < knownSize) {
    throw new VerificationError(`the key proof is as of ${end} records, and the ledger had ${knownSize} before`);
  }
  if (start < asked || start > end) throw new VerificationError(`the key proof starts at ${start}, outside ${asked} to ${end}`);
  const hasHead = (proof.head ?? null) !== null;
  const [seq, size] = hasHead ? [numberIn(proof.head, 'seq'), numberIn(proof.head, 'size')] : [0, 0];
  if (hasHead && (size === 0 || size % HEAD_STEP !== 0 || size > seq)) {
    throw new VerificationError(`record ${seq} cannot be a head of ${size} records`);
  }
  if (size + HEAD_STEP <= end) throw new VerificationError(`the key proof maps only ${size} of ${end} records`);

  const runs = listIn(proof, 'runs');
  const spans = [];
  // A forged size may have millions of runs.
  for (const span of cover(size)) if (spans.push(span) > runs.length) break;
  if (spans.length !== runs.length) throw new VerificationError(`the map of ${size} records does not have ${runs.length} runs`);
  const roots = runs.map((run) => toHash(run?.root));
  const rows = spans.flatMap((span, at) => {
    const pages = runs[at].pages === undefined ? [] : listIn(runs[at], 'pages');
    const overlaps = Math.max(start, span.start) < Math.min(end, span.end);
    if (overlaps) return matchingRows(rowsOf(pages, span, roots[at]), span, query.keyHash, { start, end });
    if (pages.length > 0) throw new VerificationError(`the run from ${span.start} is outside the key proof's range, and has pages`);
    return [];
  });
  const value = `{"size":${size},"map":"${toHex(sha256(Uint8Array.from(roots.flatMap((root) => [...root]))))}"}`;
  return new Claim(query, { start, end }, hasHead ? { seq, size, value } : undefined, rows);
}

/**
 * The rows of consecutive pages that lead to a run's root, and how many rows the run has before them. Rows are in hex, which
 * sorts as their bytes do.
 *
 * @param {any[]} pages
 * @param {Span} run
 * @param {Uint8Array} root
 */
function rowsOf(pages, { start, end }, root) {
  if (pages.length === 0) throw new VerificationError(`the key proof has no page of the run from ${start}`);
  const first = numberIn(pages[0], 'index');
  const rows = pages.flatMap((page, at) => {
    const index = first + at;
    const bytes = typeof page?.rows === 'string' ? fromBase64(page.rows) : new Uint8Array();
    if (numberIn(page, 'index') !== index || bytes.length !== PAGE_ROWS * ROW_BYTES) {
      throw new VerificationError(`the key proof lacks page ${index} of the run from ${start}`);
    }
    const siblings = listIn(page, 'siblings').map(toHash);
    try {
      verifyInclusion(leafHash(bytes), index, (end - start) / PAGE_ROWS, siblings, root);
    } catch (error) {
      if (!(error instanceof VerificationError)) throw error;
      throw new VerificationError(`page ${index} is not in the run from ${start}: ${error.why}`);
    }
    return Array.from({ length: PAGE_ROWS }, (_, row) => toHex(bytes.subarray(row * ROW_BYTES, (row + 1) * ROW_BYTES)));
  });
  return { skipped: first * PAGE_ROWS, rows };
}

/**
 * The positions of a key's rows, if no other row of the run can be one of them.
 *
 * @param {{ skipped: number, rows: string[] }} shown
 * @param {Span} run
 * @param {Uint8Array} keyHash
 * @param {Span} wanted
 */
function matchingRows({ skipped, rows }, { start, end }, keyHash, wanted) {
  const prefix = toHex(keyHash.subarray(0, PREFIX_BYTES));
  const [low, high] = [wanted.start, wanted.end].map((seq) => prefix + seq.toString(16).padStart(2 * POSITION_BYTES, '0'));
  if (rows.some((row, at) => at > 0 && rows[at - 1] >= row)) throw new VerificationError(`the rows of the run from ${start} are not sorted`);
  if ((skipped > 0 && rows[0] >= low) || (skipped + rows.length < end - start && rows[rows.length - 1] < high)) {
    throw new VerificationError(`the pages of the run from ${start} may omit records of the key`);
  }
  const positions = rows.filter((row) => low <= row && row < high).map((row) => Number.parseInt(row.slice(prefix.length), 16));
  if (positions.some((seq) => seq < start || seq >= end)) throw new VerificationError(`the run from ${start} has a row of another run`);
  return positions;
}

/**
 * @param {any} document
 * @param {string} name
 * @returns {number}
 */
function numberIn(document, name) {
  const value = document?.[name];
  if (Number.isInteger(value) && value >= 0 && value < 256 ** POSITION_BYTES) return value;
  throw new VerificationError(`the key proof has no valid ${name}`);
}

/**
 * @param {any} document
 * @param {string} name
 * @returns {any[]}
 */
function listIn(document, name) {
  if (Array.isArray(document?.[name])) return document[name];
  throw new VerificationError(`the key proof has no list of ${name}`);
}

/** @param {unknown} text */
function toHash(text) {
  if (typeof text !== 'string' || !/^[0-9a-f]{64}$/.test(text)) throw new VerificationError('the key proof has a hash that is not 64 hex digits');
  return Uint8Array.from({ length: 32 }, (_, at) => Number.parseInt(text.slice(2 * at, 2 * at + 2), 16));
}
