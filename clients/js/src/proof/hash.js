/**
 * SHA-256, and the spellings of bytes in proofs: each has one, and no other is read.
 *
 * @module
 */

import { ScribeError, VerificationError } from '../errors.js';

const utf8 = new TextEncoder();

/** The state that a hash begins with, and the constants of its rounds (FIPS 180-4, 5.3.3 and 4.2.2). */
const BEGIN = Int32Array.of(
  0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a, 0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19,
);
const ROUNDS = Int32Array.of(
  0x428a2f98, 0x71374491, 0xb5c0fbcf, 0xe9b5dba5, 0x3956c25b, 0x59f111f1, 0x923f82a4, 0xab1c5ed5,
  0xd807aa98, 0x12835b01, 0x243185be, 0x550c7dc3, 0x72be5d74, 0x80deb1fe, 0x9bdc06a7, 0xc19bf174,
  0xe49b69c1, 0xefbe4786, 0x0fc19dc6, 0x240ca1cc, 0x2de92c6f, 0x4a7484aa, 0x5cb0a9dc, 0x76f988da,
  0x983e5152, 0xa831c66d, 0xb00327c8, 0xbf597fc7, 0xc6e00bf3, 0xd5a79147, 0x06ca6351, 0x14292967,
  0x27b70a85, 0x2e1b2138, 0x4d2c6dfc, 0x53380d13, 0x650a7354, 0x766a0abb, 0x81c2c92e, 0x92722c85,
  0xa2bfe8a1, 0xa81a664b, 0xc24b8b70, 0xc76c51a3, 0xd192e819, 0xd6990624, 0xf40e3585, 0x106aa070,
  0x19a4c116, 0x1e376c08, 0x2748774c, 0x34b0bcb5, 0x391c0cb3, 0x4ed8aa4a, 0x5b9cca4f, 0x682e6ff3,
  0x748f82ee, 0x78a5636f, 0x84c87814, 0x8cc70208, 0x90befffa, 0xa4506ceb, 0xbef9a3f7, 0xc67178f2,
);

/** The message schedule of the block at hand. */
const words = new Int32Array(64);

/** From here on WebCrypto is faster, which hashes in another thread: the way there costs several short hashes. */
const LONG_BYTES = 1024;

/**
 * SHA-256 of all parts, one behind the other, at once and in this thread (FIPS 180-4, 6.2.2).
 *
 * @param {Uint8Array[]} parts
 * @returns {Uint8Array}
 */
export function sha256(...parts) {
  let length = 0;
  for (const part of parts) length += part.length;
  const padded = new Uint8Array(Math.ceil((length + 9) / 64) * 64);
  let end = 0;
  for (const part of parts) {
    padded.set(part, end);
    end += part.length;
  }
  padded[end] = 0x80;
  const view = new DataView(padded.buffer);
  view.setUint32(padded.length - 8, length / 2 ** 29);
  view.setUint32(padded.length - 4, length << 3);
  const state = BEGIN.slice();
  for (let at = 0; at < padded.length; at += 64) {
    for (let i = 0; i < 16; i += 1) words[i] = view.getInt32(at + 4 * i);
    for (let i = 16; i < 64; i += 1) {
      const x = words[i - 15];
      const y = words[i - 2];
      const s0 = turned(x, 7) ^ turned(x, 18) ^ (x >>> 3);
      const s1 = turned(y, 17) ^ turned(y, 19) ^ (y >>> 10);
      words[i] = (words[i - 16] + s0 + words[i - 7] + s1) | 0;
    }
    let [a, b, c, d] = [state[0], state[1], state[2], state[3]];
    let [e, f, g, h] = [state[4], state[5], state[6], state[7]];
    for (let i = 0; i < 64; i += 1) {
      const s1 = turned(e, 6) ^ turned(e, 11) ^ turned(e, 25);
      const one = (h + s1 + ((e & f) ^ (~e & g)) + ROUNDS[i] + words[i]) | 0;
      const s0 = turned(a, 2) ^ turned(a, 13) ^ turned(a, 22);
      const two = (s0 + ((a & b) ^ (a & c) ^ (b & c))) | 0;
      h = g;
      g = f;
      f = e;
      e = (d + one) | 0;
      d = c;
      c = b;
      b = a;
      a = (one + two) | 0;
    }
    [a, b, c, d, e, f, g, h].forEach((word, i) => {
      state[i] += word;
    });
  }
  state.forEach((word, i) => view.setInt32(4 * i, word));
  return padded.slice(0, 32);
}

/**
 * @param {number} word
 * @param {number} bits
 */
const turned = (word, bits) => (word >>> bits) | (word << (32 - bits));

/**
 * SHA-256 of a key or a value, which may be long.
 *
 * @param {Uint8Array} bytes
 * @returns {Promise<Uint8Array>}
 */
export async function commit(bytes) {
  if (bytes.length < LONG_BYTES) return sha256(bytes);
  return new Uint8Array(await subtle().digest('SHA-256', /** @type {BufferSource} */ (bytes)));
}

/** @returns {SubtleCrypto} */
export function subtle() {
  if (globalThis.crypto?.subtle) return crypto.subtle;
  throw new ScribeError('verification needs WebCrypto, which browsers provide only over HTTPS or on localhost');
}

/**
 * @param {Uint8Array} one
 * @param {Uint8Array} other
 */
export const isSame = (one, other) => one.length === other.length && one.every((byte, at) => byte === other[at]);

/**
 * The UTF-8 bytes of a text.
 *
 * @param {string} text
 * @returns {Uint8Array}
 */
export const toUtf8 = (text) => utf8.encode(text);

/**
 * Base64 with padding.
 *
 * @param {Uint8Array} bytes
 * @returns {string}
 */
export function toBase64(bytes) {
  const parts = [];
  // A call takes only so many arguments; three bytes are four characters, so that the parts fit together.
  for (let at = 0; at < bytes.length; at += 3 << 12) {
    const some = /** @type {any} */ (bytes.subarray(at, at + (3 << 12)));
    parts.push(btoa(String.fromCharCode.apply(null, some)));
  }
  return parts.join('');
}

/**
 * Reads base64 in its one spelling.
 *
 * @param {string} text
 * @returns {Uint8Array}
 */
export function fromBase64(text) {
  let binary;
  try {
    binary = atob(text);
  } catch {
    // Said below.
  }
  // `atob` forgives spaces, missing padding and bits that are left over.
  if (binary === undefined || btoa(binary) !== text) throw new VerificationError(`${quote(text)} is not base64`);
  const bytes = new Uint8Array(binary.length);
  for (let at = 0; at < bytes.length; at += 1) bytes[at] = binary.charCodeAt(at);
  return bytes;
}

/**
 * Reads a hash in base64.
 *
 * @param {string} text
 * @returns {Uint8Array}
 */
export function fromHash(text) {
  const bytes = fromBase64(text);
  if (bytes.length !== 32) throw new VerificationError(`a hash must be 32 bytes, not ${bytes.length}`);
  return bytes;
}

/**
 * Lower-case hex.
 *
 * @param {Uint8Array} bytes
 * @returns {string}
 */
export const toHex = (bytes) => Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('');

/**
 * Reads a whole number in its one spelling.
 *
 * @param {string} text
 * @returns {number}
 */
export function fromDecimal(text) {
  if (!/^(?:0|[1-9][0-9]{0,15})$/.test(text) || !Number.isSafeInteger(Number(text))) {
    throw new VerificationError(`${quote(text)} is not a decimal number within the safe integer range`);
  }
  return Number(text);
}

/**
 * The beginning of what was read, for a message.
 *
 * @param {unknown} text
 */
export const quote = (text) => JSON.stringify(String(text).slice(0, 64));
