/**
 * The hashes that chain a stream's events and their senders, and the digest that records them in the ledger.
 *
 * ```text
 * page     = H(0x10 ‖ for each event: [0x02 ‖ u16 length ‖ sender] 0x01 ‖ leaf hash)
 * root     = H(0x11 ‖ the pages of a piece)
 * link     = u64 events so far ‖ u64 last seq ‖ u64 last ms ‖ root ‖ previous
 * previous = H(0x12 ‖ the link before), or 32 zeros
 * ```
 *
 * A piece is the stream's events in one segment. The sender stands at the start of a page and wherever it changes.
 *
 * @module
 */

import { VerificationError } from '../errors.js';
import { fromBase64, quote, sha256, toUtf8 } from './hash.js';

/** @import { Leaf } from './leaf.js' */

/**
 * An event as a page has it. The sender is empty without authentication.
 *
 * @typedef {{ leaf: Leaf, sender: string }} Entry
 */

/** Events in a page; the last page of a piece may have fewer. */
export const PAGE_EVENTS = 256;

const LINK_BYTES = 88;
const SENDER_BYTES_MAX = 0xffff;
const [LEAF, SENDER, PAGE, ROOT, LINK] = [0x01, 0x02, 0x10, 0x11, 0x12].map((tag) => Uint8Array.of(tag));

/**
 * @param {Entry[]} entries
 * @returns {Uint8Array}
 */
export function pageHash(entries) {
  /** @type {Uint8Array[]} */
  const parts = [PAGE];
  for (const [at, { leaf, sender }] of entries.entries()) {
    if (sender !== entries[at - 1]?.sender) parts.push(SENDER, ...withLength(sender));
    parts.push(LEAF, leaf.hash());
  }
  return sha256(...parts);
}

/** @param {string} sender */
function withLength(sender) {
  const name = toUtf8(sender);
  // Half a character would be hashed as U+FFFD, so two names would have one hash.
  if (name.length > SENDER_BYTES_MAX || /\p{Surrogate}/u.test(sender)) throw new VerificationError(`${quote(sender)} is not the name of a sender`);
  return [Uint8Array.of(name.length >> 8, name.length & 0xff), name];
}

/**
 * The root of a piece.
 *
 * @param {Uint8Array[]} pages Page hashes, single or joined.
 * @returns {Uint8Array}
 */
export const pieceRoot = (...pages) => sha256(ROOT, ...pages);

/**
 * What the next link has as `previous`.
 *
 * @param {StreamLink | null} link Null before the first event.
 * @returns {Uint8Array}
 */
export const linkHash = (link) => (link ? sha256(LINK, link.encode()) : new Uint8Array(32));

/** A commitment to the first `count` events of a stream. */
export class StreamLink {
  /**
   * @param {number} count
   * @param {number} lastSeq
   * @param {number} lastMs
   * @param {Uint8Array} root
   * @param {Uint8Array} previous
   */
  constructor(count, lastSeq, lastMs, root, previous) {
    this.count = count;
    this.lastSeq = lastSeq;
    this.lastMs = lastMs;
    this.root = root;
    this.previous = previous;
  }

  /** Its bytes, as drawn above. */
  encode() {
    const bytes = new Uint8Array(LINK_BYTES);
    const view = new DataView(bytes.buffer);
    [this.count, this.lastSeq, this.lastMs].forEach((number, at) => view.setBigUint64(8 * at, BigInt(number)));
    bytes.set(this.root, 24);
    bytes.set(this.previous, 56);
    return bytes;
  }

  /**
   * Reads a link as JSON has it: base64, or null.
   *
   * @param {unknown} text
   * @returns {StreamLink | null}
   */
  static parse(text) {
    if (text === null) return null;
    const bytes = fromBase64(String(text));
    if (bytes.length !== LINK_BYTES) throw new VerificationError(`a link must have ${LINK_BYTES} bytes, not ${bytes.length}`);
    const view = new DataView(bytes.buffer);
    const [count, lastSeq, lastMs] = [0, 8, 16].map((at) => Number(view.getBigUint64(at)));
    if (count === 0 || ![count, lastSeq, lastMs].every(Number.isSafeInteger)) throw new VerificationError('a link has an invalid count, position or time');
    return new StreamLink(count, lastSeq, lastMs, bytes.slice(24, 56), bytes.slice(56));
  }
}

/**
 * What the ledger has recorded about a stream.
 *
 * @typedef {object} Digest
 * @property {string} stream
 * @property {number} size The digest covers the events below this position.
 * @property {number} timeMs No later event is older.
 * @property {number} start The first position that links cover.
 * @property {number} startMs No event before `start` is so new.
 * @property {StreamLink | null} link
 */

/**
 * Reads the value of a digest's record.
 *
 * @param {string} text
 * @returns {Digest}
 */
export function parseDigest(text) {
  let fields;
  try {
    fields = Object(JSON.parse(text));
  } catch {
    fields = {};
  }
  const { stream, size, time_ms: timeMs, start, start_ms: startMs, link } = fields;
  const hasNumbers = [size, timeMs, start, startMs].every((number) => Number.isSafeInteger(number) && number >= 0);
  if (typeof stream !== 'string' || !hasNumbers) throw new VerificationError(`${quote(text)} is not a digest`);
  return { stream, size, timeMs, start, startMs, link: StreamLink.parse(link) };
}

/**
 * The key of a digest's record.
 *
 * @param {Digest} digest
 */
export const digestKey = ({ stream, size }) => toUtf8(`\0scribe\0digest/${stream}/${`${size}`.padStart(20, '0')}`);
