/**
 * Signed checkpoints: C2SP's signed-note and tlog-checkpoint.
 *
 * ```text
 * <origin>                                   the log's identity, and the name that its members sign under
 * <size>
 * <base64 root>
 * (an empty line)
 * — <name> <base64 of key id ‖ signature>    a line for each member that agrees
 * ```
 *
 * Everything is read as strictly as it is written, so that a note with a flipped bit is never the same note.
 *
 * @module
 */

import { ScribeError, UnknownSigner, VerificationError } from '../errors.js';
import { fromBase64, fromDecimal, fromHash, quote, sha256, subtle, toBase64, toHex, toUtf8 } from './hash.js';

const NOTE_BYTES_MAX = 1 << 20;
const SIGNATURES_MAX = 100;
const NAMED_SIGNERS_MAX = 7;
const ED25519 = 1;

/**
 * Points of small order, without the bit of their sign: under such a key anyone can sign, and a signature that begins with
 * one may hold for several texts. Verifiers that refuse them agree with each other.
 */
const SMALL_ORDER = new Set([
  '0000000000000000000000000000000000000000000000000000000000000000',
  '0100000000000000000000000000000000000000000000000000000000000000',
  '26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc05',
  'c7176a703d4dd84fba3c0b760d10670f2a2053fa2c39ccc64ec7fd7792ac037a',
  'ecffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f',
  'edffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f',
  'eeffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f',
]);

/** @param {Uint8Array} point */
function isOfSmallOrder(point) {
  const unsigned = point.slice();
  unsigned[31] &= 0x7f;
  return SMALL_ORDER.has(toHex(unsigned));
}

/**
 * Leaves out the lines of witnesses, unless there are no others.
 *
 * @param {string} origin
 * @param {{ name: string, id: string }[]} signatures
 */
function unknownSigner(origin, signatures) {
  const own = signatures.filter(({ name }) => name === origin);
  const signers = (own.length > 0 ? own : signatures).slice(0, NAMED_SIGNERS_MAX).map(({ name, id }) => `${name}+${id}`);
  const named = signers.map((signer) => signer.slice(-200).replace(/\p{C}/gu, '?')).join(', ');
  const why = `no known key has signed the checkpoint, only the unknown key${signers.length > 1 ? 's' : ''} ${named}. `
    + "A ledger gets a new key when a member is replaced, a signing key is lost, or the ledger is restored, but a forger's key looks the same. "
    + "GET /api/v1/keys lists the ledger's keys: confirm the new key with a source you trust, then pass it in keys beside your other keys";
  return Object.assign(new UnknownSigner(why), { signers });
}

/** @param {string} name */
function checkName(name) {
  if (!/^[^\p{White_Space}\p{Surrogate}\0-\x1f+]+$/u.test(name)) {
    throw new VerificationError(`${quote(name)} is not the name of a key`);
  }
}

/**
 * Reads `name+id+base64`, the key for signatures of this type: name, id and point.
 *
 * @param {string} text
 * @param {number} type
 * @param {string} kind
 * @returns {[string, string, Uint8Array]}
 */
export function parseKey(text, type, kind) {
  const [, name, id, coded] = /^([^+]*)\+([^+]*)\+(.*)$/s.exec(text) ?? [];
  const typed = fromBase64(coded ?? '');
  if (typed.length !== 33 || typed[0] !== type || isOfSmallOrder(typed.subarray(1))) {
    throw new VerificationError(`${quote(text)} is not ${kind}, name+id+base64`);
  }
  checkName(name);
  const expected = toHex(sha256(toUtf8(`${name}\n`), typed).subarray(0, 4));
  if (id !== expected) throw new VerificationError(`the id of the key ${quote(text)} should be ${expected}`);
  return [name, id, typed.slice(1)];
}

/**
 * What {@link parseKey} reads.
 *
 * @param {{ name: string, id: string, point: Uint8Array }} key
 * @param {number} type
 */
export function formatKey({ name, id, point }, type) {
  return `${name}+${id}+${toBase64(Uint8Array.of(type, ...point))}`;
}

/** Tells whether a key has signed something. */
export class Signed {
  /** @type {Promise<CryptoKey> | undefined} */
  #imported;
  #point;

  /** @param {Uint8Array} point */
  constructor(point) {
    this.#point = point;
  }

  /**
   * @param {string} text
   * @param {Uint8Array} signature
   * @returns {Promise<boolean>}
   */
  async accepts(text, signature) {
    if (signature.length !== 64 || isOfSmallOrder(signature.subarray(0, 32))) return false;
    this.#imported ??= importKey(this.#point);
    const [signed, made] = /** @type {BufferSource[]} */ ([toUtf8(text), signature]);
    return subtle().verify('Ed25519', await this.#imported, made, signed);
  }
}

/** A public key under a name: `name+id+base64`. */
export class VerifierKey {
  #signed;

  /**
   * @param {string} name
   * @param {string} id
   * @param {Uint8Array} point
   */
  constructor(name, id, point) {
    /** The name that it signs under: for a log, the log's origin. */
    this.name = name;
    /** Its short identifier, 8 hex digits. */
    this.id = id;
    /** Its 32 bytes. */
    this.point = point;
    this.#signed = new Signed(point);
  }

  /**
   * Reads a key as `GET /api/v1/keys` gives it.
   *
   * @param {string} text
   * @returns {VerifierKey}
   */
  static parse(text) {
    return new VerifierKey(...parseKey(text, ED25519, 'the Ed25519 key of a log'));
  }

  toString() {
    return formatKey(this, ED25519);
  }

  /**
   * Whether this key has signed the text.
   *
   * @param {string} text
   * @param {Uint8Array} signature
   * @returns {Promise<boolean>}
   */
  accepts(text, signature) {
    return this.#signed.accepts(text, signature);
  }
}

/** @param {Uint8Array} point */
async function importKey(point) {
  try {
    return await subtle().importKey('raw', /** @type {BufferSource} */ (point), 'Ed25519', true, ['verify']);
  } catch (error) {
    if (error instanceof ScribeError) throw error;
    if (error instanceof Error && error.name === 'DataError') throw new VerificationError('the key is not a point of the curve');
    throw new ScribeError('this browser cannot check Ed25519 signatures: use Chrome 137, Firefox 129, Safari 17.4 or newer');
  }
}

/** The tree that a log vouches for. */
export class Checkpoint {
  /**
   * @param {string} origin
   * @param {number} size
   * @param {Uint8Array} root
   * @param {string} note
   */
  constructor(origin, size, root, note) {
    /** The log's identity. */
    this.origin = origin;
    /** How many records it covers. */
    this.size = size;
    /** The root of their tree. */
    this.root = root;
    /** The signed text. */
    this.note = note;
  }

  /**
   * Reads a note that one of these keys has signed, under the log's own name.
   *
   * @param {string} note
   * @param {VerifierKey[]} keys
   * @returns {Promise<Checkpoint>}
   */
  static async open(note, keys) {
    const { text, signatures } = parseNote(note);
    const signers = [];
    for (const { name, id, signature } of signatures) {
      // The id is short: two keys of one name may share it.
      const named = keys.filter((key) => key.name === name && key.id === id);
      const accepted = await Promise.all(named.map((key) => key.accepts(text, signature)));
      if (accepted.includes(true)) signers.push(name);
      else if (named.length > 0) throw new VerificationError(`the signature of ${name}+${id} does not match the signed text`);
    }
    const checkpoint = Checkpoint.#read(text, note);
    if (signers.includes(checkpoint.origin)) return checkpoint;
    throw unknownSigner(checkpoint.origin, signatures);
  }

  /**
   * What a note says, whoever signed it.
   *
   * @param {string} note
   * @returns {Checkpoint}
   */
  static hearsay(note) {
    return Checkpoint.#read(parseNote(note).text, note);
  }

  /**
   * @param {string} text
   * @param {string} note
   */
  static #read(text, note) {
    const lines = text.split('\n').slice(0, -1);
    if (lines.length < 3 || lines.includes('')) throw new VerificationError('invalid checkpoint: expected an origin, a size and a root');
    return new Checkpoint(lines[0], fromDecimal(lines[1]), fromHash(lines[2]), note);
  }
}

/**
 * The text of a note, and its signatures.
 *
 * @param {string} note
 */
export function parseNote(note) {
  const refuse = (/** @type {string} */ what) => new VerificationError(`not a signed note: ${what}`);
  if (note.length > NOTE_BYTES_MAX || toUtf8(note).length > NOTE_BYTES_MAX) {
    throw refuse(`it is longer than ${NOTE_BYTES_MAX} bytes`);
  }
  if (/[\0-\x09\x0b-\x1f\p{Surrogate}]/u.test(note)) throw refuse('it has control characters');
  const end = note.lastIndexOf('\n\n');
  if (end < 0 || !note.endsWith('\n')) throw refuse('it has no signatures after an empty line');
  const signatures = note.slice(end + 2, -1).split('\n').map((line) => {
    const [, name, coded] = /^— ([^ ]*) (.*)$/.exec(line) ?? [];
    const bytes = fromBase64(coded ?? '');
    if (bytes.length < 5) throw refuse(`${quote(line)} is not a signature`);
    checkName(name);
    return { name, id: toHex(bytes.subarray(0, 4)), signature: bytes.slice(4) };
  });
  if (signatures.length > SIGNATURES_MAX) throw refuse(`it has more than ${SIGNATURES_MAX} signatures`);
  return { text: note.slice(0, end + 1), signatures };
}
