/**
 * A record's leaf: the 91 bytes that the tree commits to.
 *
 * ```text
 * offset  0        1     2        3    11            19            27               59
 *         version  op    flags=0  seq  timestamp_ms  0 (reserved)  SHA-256(key)     SHA-256(value)
 *         u8 = 1   u8    u8       u64  u64           u64           32 bytes         32 bytes
 * ```
 *
 * @module
 */

import { VerificationError } from '../errors.js';
import { commit, isSame } from './hash.js';
import { leafHash } from './tree.js';

/** Size of a leaf, in bytes. */
export const LEAF_BYTES = 91;

const [PUT, DELETE] = [1, 2];
const NO_VALUE = new Uint8Array(32);

/** What a leaf says about a record. */
export class Leaf {
  /**
   * @param {number} seq
   * @param {number} timestampMs
   * @param {Uint8Array} keyCommit
   * @param {Uint8Array | null} valueCommit
   */
  constructor(seq, timestampMs, keyCommit, valueCommit) {
    /** The record's position, which is the leaf's index. */
    this.seq = seq;
    /** The leader's clock when it was written. */
    this.timestampMs = timestampMs;
    /** SHA-256 of the key. */
    this.keyCommit = keyCommit;
    /** SHA-256 of the value; null for a delete. */
    this.valueCommit = valueCommit;
  }

  /**
   * The leaf of a record; without a value, of a delete.
   *
   * @param {number} seq
   * @param {number} timestampMs
   * @param {Uint8Array} key
   * @param {Uint8Array | null} value
   * @returns {Promise<Leaf>}
   */
  static async of(seq, timestampMs, key, value) {
    return new Leaf(seq, timestampMs, await commit(key), value && (await commit(value)));
  }

  /** Its bytes, as drawn above. */
  encode() {
    const leaf = new Uint8Array(LEAF_BYTES);
    const view = new DataView(leaf.buffer);
    leaf.set([1, this.valueCommit ? PUT : DELETE]);
    view.setBigUint64(3, BigInt(this.seq));
    view.setBigUint64(11, BigInt(this.timestampMs));
    leaf.set(this.keyCommit, 27);
    leaf.set(this.valueCommit ?? NO_VALUE, 59);
    return leaf;
  }

  /**
   * Reads what {@link Leaf.encode} gives, and nothing else.
   *
   * @param {Uint8Array} bytes
   * @returns {Leaf}
   */
  static decode(bytes) {
    if (bytes.length !== LEAF_BYTES) throw new VerificationError(`a leaf must be ${LEAF_BYTES} bytes, not ${bytes.length}`);
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    const [seq, timestampMs] = [Number(view.getBigUint64(3)), Number(view.getBigUint64(11))];
    const leaf = new Leaf(seq, timestampMs, bytes.slice(27, 59), bytes[1] === PUT ? bytes.slice(59) : null);
    // What is written differently is of another version, or has numbers that this language cannot hold.
    if (Number.isSafeInteger(seq) && Number.isSafeInteger(timestampMs) && isSame(leaf.encode(), bytes)) return leaf;
    throw new VerificationError('invalid or unsupported leaf format');
  }

  /** Its hash in the tree. */
  hash() {
    return leafHash(this.encode());
  }

  /**
   * Whether the record put this value to this key, or, without a value, deleted the key.
   *
   * @param {Uint8Array} key
   * @param {Uint8Array | null} value
   * @returns {Promise<boolean>}
   */
  async commitsTo(key, value) {
    return isSame(this.encode(), (await Leaf.of(this.seq, this.timestampMs, key, value)).encode());
  }
}
