/**
 * Cosignatures: that witnesses have seen a log grow to a checkpoint, and no other history of it (C2SP tlog-cosignature).
 *
 * ```text
 * — <name> <base64 of key id ‖ time, 8 bytes ‖ signature>    a line of the checkpoint, beside the log's own
 * ```
 *
 * @module
 */

import { Undecided, VerificationError } from '../errors.js';
import { toHex } from './hash.js';
import { formatKey, parseKey, parseNote, Signed } from './note.js';

const COSIGNATURE_V1 = 4;
const TIME_MAX = 2n ** 63n - 1n;
const WITNESSES_MAX = 64;

/** Not enough witnesses have cosigned a checkpoint: others, or these a little later, may have. */
export class TooFewWitnesses extends Undecided {}

/** The public key of a witness: `name+id+base64`, as `scribe witness --print-key` gives it. */
export class WitnessKey {
  #signed;

  /**
   * @param {string} name
   * @param {string} id
   * @param {Uint8Array} point
   */
  constructor(name, id, point) {
    /** The name that it signs under. */
    this.name = name;
    /** Its short identifier, 8 hex digits. */
    this.id = id;
    /** Its 32 bytes. */
    this.point = point;
    this.#signed = new Signed(point);
  }

  /**
   * Reads a key.
   *
   * @param {string} text
   * @returns {WitnessKey}
   */
  static parse(text) {
    return new WitnessKey(...parseKey(text, COSIGNATURE_V1, 'the Ed25519 key of a witness'));
  }

  toString() {
    return formatKey(this, COSIGNATURE_V1);
  }

  /**
   * When this witness has cosigned a text, in seconds since 1970; null if the signature is not its.
   *
   * @param {string} text
   * @param {Uint8Array} signature
   * @returns {Promise<number | null>}
   */
  async timeOf(text, signature) {
    if (signature.length !== 72) return null;
    const time = new DataView(signature.buffer, signature.byteOffset).getBigUint64(0);
    const message = `cosignature/v1\ntime ${time}\n${text}`;
    return time <= TIME_MAX && (await this.#signed.accepts(message, signature.slice(8))) ? Number(time) : null;
  }
}

/** Which witnesses are believed, and how many of them have to have cosigned a checkpoint. */
export class Quorum {
  /**
   * @param {WitnessKey[]} witnesses
   * @param {number} [count] All of them unless it is given.
   */
  constructor(witnesses, count = witnesses.length) {
    if (!(Number.isInteger(count) && count >= 1 && count <= witnesses.length && witnesses.length <= WITNESSES_MAX)) {
      throw new TypeError(`invalid quorum: ${count} of ${witnesses.length} witnesses`);
    }
    if (new Set(witnesses.map(({ point }) => toHex(point))).size < witnesses.length) {
      throw new TypeError('the key of a witness is given twice');
    }
    this.witnesses = witnesses;
    this.count = count;
  }

  /**
   * Which of the witnesses have cosigned a signed checkpoint, and when, in seconds since 1970. Throws a
   * {@link VerificationError} if they are too few, or too few have done so at `since` or later. The log's own signature is
   * another matter: {@link Checkpoint.open}.
   *
   * @param {string} note
   * @param {{ since?: number }} [options]
   * @returns {Promise<Map<WitnessKey, number>>}
   */
  async check(note, { since = 0 } = {}) {
    const { text, signatures } = parseNote(note);
    /** @type {Map<WitnessKey, number>} */
    const times = new Map();
    for (const { name, id, signature } of signatures) {
      // The id is short: two keys of one name may share it.
      const named = this.witnesses.filter((witness) => witness.name === name && witness.id === id);
      let isTheirs = named.length === 0;
      for (const witness of named) {
        const time = await witness.timeOf(text, signature);
        if (time === null) continue;
        isTheirs = true;
        if (!times.has(witness)) times.set(witness, time);
      }
      if (!isTheirs) throw new VerificationError(`the cosignature of ${name}+${id} does not match the signed text`);
    }
    if (times.size < this.count) {
      throw new TooFewWitnesses(
        `${times.size} of ${this.witnesses.length} witnesses have cosigned the checkpoint, and ${this.count} are needed`,
      );
    }
    const cosignedAt = [...times.values()].sort((one, other) => other - one)[this.count - 1];
    if (cosignedAt < since) throw new TooFewWitnesses(`the checkpoint's cosignatures are ${Math.ceil(since - cosignedAt)} s too old`);
    return times;
  }
}

/** @import { Checkpoint } from './note.js' */
