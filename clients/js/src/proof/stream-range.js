/**
 * Checks that some events are all that a stream has in a range, by a proof of `/api/v1/proofs/streams/{stream}`.
 *
 * ```text
 * base ─► piece ─► piece ─► piece ─► the digest's link
 *         [ page │ page ][ page ]
 *          before│ the range │after
 * ```
 *
 * Events are taken one by one and proven page by page, so a range of any length needs the memory of one page. The caller
 * proves that the digest is a record of the ledger.
 *
 * @module
 */

import { VerificationError } from '../errors.js';
import { fromBase64, fromHash, isSame } from './hash.js';
import { Leaf } from './leaf.js';
import { linkHash, PAGE_EVENTS, pageHash, pieceRoot, StreamLink } from './stream.js';

/** @import { Digest, Entry } from './stream.js' */

/**
 * @typedef {object} Range The intersection of `[start, end)` and `[sinceMs, untilMs)`.
 * @property {number} start
 * @property {number} end
 * @property {number} sinceMs
 * @property {number} untilMs
 *
 * @typedef {object} Piece
 * @property {StreamLink | null} previous
 * @property {StreamLink} link
 * @property {Uint8Array} pages Joined; empty if the proof has only the root.
 *
 * @typedef {{ seq: number, timestampMs: number }} Place
 */

/** One range of one stream. Every method throws a {@link VerificationError} for what does not hold. */
export class RangeCheck {
  #range;
  #pieces;
  #after;
  #total;
  /** The piece of the open page. */
  #piece = 0;
  /** The stream's events before the open page. */
  #hashed;
  /** @type {Entry[]} */
  #page = [];
  /** @type {Place | undefined} */
  #last;
  /** The stream's events before the range. */
  #skipped;
  #taken = 0;

  /**
   * @param {any} proof The server's response.
   * @param {Digest} digest
   * @param {Range} range
   */
  constructor(proof, { link }, range) {
    const base = StreamLink.parse(proof.base);
    const before = readEntries(proof.before);
    this.#range = range;
    this.#pieces = readPieces(proof.pieces, base);
    this.#after = readEntries(proof.after);
    this.#total = countOf(link);
    this.#hashed = proof.first;
    this.#skipped = proof.first + before.length;
    this.#last = base ? { seq: base.lastSeq, timestampMs: base.lastMs } : undefined;
    need(isSame(linkHash(this.#pieces.at(-1)?.link ?? base), linkHash(link)), 'the links do not lead to the digest');
    const startsAtBase = proof.first === countOf(base);
    need(startsAtBase || (isCount(proof.first) && proof.first > countOf(base) && before.length > 0), 'the range starts too late: the event before it is omitted');
    for (const entry of before) this.#take(entry);
    const last = this.#last;
    need(!last || last.seq < range.start || last.timestampMs < range.sinceMs, `the range starts too late: event ${last?.seq} is omitted`);
    /** The stream's event before the range, if it has one. Within a page, it is proven only with that page. */
    this.before = last;
  }

  /** How many events of the range are proven so far. */
  get proven() {
    return Math.min(Math.max(this.#hashed - this.#skipped, 0), this.#taken);
  }

  /**
   * Takes the next event of the range.
   *
   * @param {Entry} entry
   */
  push(entry) {
    const { seq, timestampMs } = entry.leaf;
    const { start, end, sinceMs, untilMs } = this.#range;
    need(seq >= start && seq < end && timestampMs >= sinceMs && timestampMs < untilMs, `event ${seq} is outside the requested range`);
    this.#taken += 1;
    this.#take(entry);
  }

  /** Checks that the range ends here. After that all its events are proven. */
  finish() {
    const next = this.#after.at(0)?.leaf;
    if (next) need(next.seq >= this.#range.end || next.timestampMs >= this.#range.untilMs, `the range ends too early: event ${next.seq} is omitted`);
    for (const entry of this.#after) this.#take(entry);
    need(this.#page.length === 0, 'the events do not fill their last page: an event is omitted or added');
    need(next !== undefined || this.#hashed === this.#total, 'the range ends too early: an event is omitted');
  }

  /** @param {Entry} entry */
  #take(entry) {
    const { leaf } = entry;
    const index = this.#hashed + this.#page.length;
    need(index < this.#total, `event ${leaf.seq} is not in the digest`);
    need(!this.#last || (this.#last.seq < leaf.seq && this.#last.timestampMs <= leaf.timestampMs), `event ${leaf.seq} is out of order`);
    this.#last = leaf;
    while (this.#pieces[this.#piece].link.count <= index) this.#piece += 1;
    const piece = this.#pieces[this.#piece];
    this.#page.push(entry);
    if (this.#page.length < PAGE_EVENTS && index + 1 < piece.link.count) return;

    const number = (this.#hashed - countOf(piece.previous)) / PAGE_EVENTS;
    const expected = Number.isInteger(number) ? piece.pages.subarray(32 * number, 32 * number + 32) : new Uint8Array();
    const which = `events ${this.#page[0].leaf.seq} to ${leaf.seq}`;
    need(isSame(pageHash(this.#page), expected), `the page of ${which} differs from the digest: an event is omitted, added or changed, or has another sender`);
    const isLast = leaf.seq === piece.link.lastSeq && leaf.timestampMs === piece.link.lastMs;
    need(index + 1 < piece.link.count || isLast, `a link does not end with event ${leaf.seq}`);
    this.#hashed += this.#page.length;
    this.#page = [];
  }
}

/**
 * @param {unknown} items
 * @param {StreamLink | null} base
 * @returns {Piece[]}
 */
function readPieces(items, base) {
  need(Array.isArray(items), 'the proof has no pieces');
  let link = base;
  return items.map((item) => {
    const { count, last_seq: lastSeq, last_ms: lastMs, pages: joined, root } = Object(item);
    const previous = link;
    need([count, lastSeq, lastMs].every(isCount) && count > countOf(previous), 'a piece has an invalid count, position or time');
    const pages = fromBase64(joined ?? '');
    const bytes = root ? 0 : 32 * Math.ceil((count - countOf(previous)) / PAGE_EVENTS);
    need(pages.length === bytes, `the piece up to event ${lastSeq} needs either its root or all its pages`);
    link = new StreamLink(count, lastSeq, lastMs, root ? fromHash(root) : pieceRoot(pages), linkHash(previous));
    return { previous, link, pages };
  });
}

/**
 * @param {unknown} items
 * @returns {Entry[]}
 */
function readEntries(items) {
  need(Array.isArray(items), 'the proof lacks the neighbours of the range');
  return items.map((item) => {
    need(Array.isArray(item) && item.length === 2 && typeof item[1] === 'string', 'a neighbour of the range must be a leaf and a sender');
    return { leaf: Leaf.decode(fromBase64(item[0])), sender: item[1] };
  });
}

/**
 * @param {boolean} holds
 * @param {string} why
 * @returns {asserts holds}
 */
function need(holds, why) {
  if (!holds) throw new VerificationError(why);
}

/** @param {unknown} value */
const isCount = (value) => Number.isSafeInteger(value) && Number(value) >= 0;

/** @param {StreamLink | null} link */
const countOf = (link) => link?.count ?? 0;
