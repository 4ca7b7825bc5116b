/**
 * Receipts: all that shows, years later and offline, that a record is in a ledger (C2SP tlog-proof).
 *
 * ```text
 * c2sp.org/tlog-proof@v1
 * extra <base64 of the record's leaf>
 * index <its position>
 * <base64 hash> …                         the inclusion proof
 * (an empty line)
 * <the signed checkpoint>
 * ```
 *
 * @module
 */

import { VerificationError } from '../errors.js';
import { fromBase64, fromDecimal, fromHash } from './hash.js';
import { Leaf } from './leaf.js';
import { Checkpoint } from './note.js';
import { verifyInclusion } from './tree.js';

/** @import { Quorum } from './cosignature.js' */
/** @import { VerifierKey } from './note.js' */

const HASHES_MAX = 63;

/** A record's leaf, the proof of its place, and the signed checkpoint that it leads to. Only {@link Receipt.verify} proves. */
export class Receipt {
  /**
   * @param {Leaf} leaf
   * @param {Uint8Array[]} hashes
   * @param {string} note
   */
  constructor(leaf, hashes, note) {
    this.leaf = leaf;
    this.hashes = hashes;
    this.note = note;
  }

  /**
   * Reads a receipt as a server gives it.
   *
   * @param {string} text
   * @returns {Receipt}
   */
  static parse(text) {
    const end = text.indexOf('\n\n');
    const lines = text.slice(0, Math.max(end, 0)).split('\n');
    const isReceipt =
      lines.length <= 3 + HASHES_MAX &&
      lines[0] === 'c2sp.org/tlog-proof@v1' &&
      lines[1]?.startsWith('extra ') &&
      lines[2]?.startsWith('index ');
    if (!isReceipt) throw new VerificationError('this is not a receipt');
    const leaf = Leaf.decode(fromBase64(lines[1].slice(6)));
    if (leaf.seq !== fromDecimal(lines[2].slice(6))) {
      throw new VerificationError(`the leaf of record ${leaf.seq} cannot be at ${lines[2]}`);
    }
    return new Receipt(leaf, lines.slice(3).map(fromHash), text.slice(end + 2));
  }

  /**
   * Checks that the record put `value` to `key`, or deleted it, in a log that one of `keys` signs for, and that the
   * witnesses of `quorum` have cosigned.
   *
   * @param {VerifierKey[]} keys
   * @param {Uint8Array} key
   * @param {Uint8Array | null} value
   * @param {Quorum} [quorum]
   * @returns {Promise<Checkpoint>} The checkpoint of the log that the record is in.
   */
  async verify(keys, key, value, quorum) {
    // Hashes come first, so that an unknown signer cannot hide a contradiction.
    const checkpoint = Checkpoint.hearsay(this.note);
    verifyInclusion(this.leaf.hash(), this.leaf.seq, checkpoint.size, this.hashes, checkpoint.root);
    if (!(await this.leaf.commitsTo(key, value))) {
      throw new VerificationError(`record ${this.leaf.seq} in the receipt does not match the given data`);
    }
    await Checkpoint.open(this.note, keys);
    await quorum?.check(this.note);
    return checkpoint;
  }
}
