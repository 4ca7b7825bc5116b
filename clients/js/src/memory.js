/**
 * What is remembered of a log: its keys, and the newest checkpoint that held.
 *
 * ```text
 * { "format": 1, "origin": "scribe/…/1", "keys": [vkey, …], "checkpoint": the signed note }
 * PLACE.evidence-<16 hex digits>.json     what did not fit together, once something did not
 * ```
 *
 * `scribe verify` reads and writes the same. Whoever can write it can make this client believe another log, so that it
 * belongs to the one who verifies.
 *
 * @module
 */

import { ScribeError, Undecided } from './errors.js';
import { sha256, toHex, toUtf8 } from './proof/hash.js';
import { Checkpoint, VerifierKey } from './proof/note.js';

/**
 * Where texts are kept: in a browser `localStorage`, with Node.js files.
 *
 * @typedef {object} Storage
 * @property {(name: string) => string} place Where a text of this name belongs unless the user says otherwise.
 * @property {(place: string) => Promise<string | null>} read
 * @property {(place: string, text: string, before?: string | null) => Promise<boolean>} write Replaces a text as a whole or
 *   not at all; with `before`, only if no other text than that is there.
 * @property {(places: string[]) => string} removal The command with which a user removes these texts.
 */

/**
 * The keys that are believed, and a checkpoint that one of them has signed.
 *
 * @typedef {object} Remembered
 * @property {string} text As it is stored.
 * @property {VerifierKey[]} keys
 * @property {Checkpoint} checkpoint
 */

/** Where pages remember. @type {Storage} */
export const inBrowser = {
  place: (name) => `scribe/checkpoints/${name}`,
  read: async (place) => localStorage.getItem(place),
  async write(place, text, before) {
    const there = localStorage.getItem(place);
    if (before !== undefined && there !== null && there !== before) return false;
    localStorage.setItem(place, text);
    return true;
  },
  removal: (places) => places.map((place) => `localStorage.removeItem('${place}')`).join('; '),
};

const FORMAT = 1;
const NAME_BYTES_MAX = 120;

/**
 * The epoch in `scribe/ID/EPOCH`, which a restore raises; 0 for any other origin.
 *
 * @param {string} origin
 */
export const epochOf = (origin) => Number(/^scribe\/[0-9a-f]{32}\/(\d{1,10})$/.exec(origin)?.[1] ?? 0);

/**
 * The origins that the ledger of these keys had before it was restored as `origin`, the newest first.
 *
 * @param {string} origin
 * @param {VerifierKey[]} keys
 */
export function earlierOrigins(origin, keys) {
  const names = [...new Set(keys.map(({ name }) => name))];
  return names.filter((name) => epochOf(name) > 0 && epochOf(name) < epochOf(origin)).sort((one, other) => epochOf(other) - epochOf(one));
}

/**
 * @param {string} place
 * @param {Error} cause
 * @returns {never}
 */
export function unusable(place, cause) {
  throw new ScribeError(`cannot use the state file ${place} (${cause.message}): set state to a writable path`, { cause });
}

/** The state is empty or damaged. */
export class UnreadableState extends Undecided {}

/** The text that remembers one log. What it has only ever grows. */
export class Memory {
  #storage;
  #place;
  /** @type {Remembered | null} */
  #remembered = null;

  /**
   * @param {Storage} storage
   * @param {string} place
   */
  constructor(storage, place) {
    this.#storage = storage;
    this.#place = place;
  }

  /** Where the text is kept. */
  get place() {
    return this.#place;
  }

  /**
   * The name of what remembers a log, whatever characters its origin has.
   *
   * @param {string} origin
   */
  static fileName(origin) {
    const bytes = toUtf8(origin);
    const name = Array.from(bytes, (byte, at) => {
      const character = String.fromCharCode(byte);
      const isPlain = /[\w-]/.test(character) || (character === '.' && at > 0);
      return isPlain ? character : `%${byte.toString(16).toUpperCase().padStart(2, '0')}`;
    }).join('');
    return `${name.length > NAME_BYTES_MAX ? `%${toHex(sha256(bytes))}` : name}.json`;
  }

  /**
   * What is remembered now, by whichever program or page.
   *
   * @returns {Promise<Remembered | null>}
   */
  async newest() {
    const text = await this.#storage.read(this.#place).catch((cause) => unusable(this.#place, cause));
    // What was removed on purpose begins anew with the next client, not in the middle of this one.
    if (text !== null && text !== this.#remembered?.text) this.#remembered = await this.#parse(text);
    return this.#remembered;
  }

  /**
   * Remembers a checkpoint in the place of `known`; not if something else is remembered meanwhile.
   *
   * @param {Remembered | null} known
   * @param {VerifierKey[]} keys
   * @param {Checkpoint} checkpoint
   * @returns {Promise<boolean>}
   */
  async replace(known, keys, checkpoint) {
    const { origin, note } = checkpoint;
    const text = `${JSON.stringify({ format: FORMAT, origin, keys: keys.map(String), checkpoint: note })}\n`;
    const isDone = await this.#storage.write(this.#place, text, known?.text ?? null).catch((cause) => unusable(this.#place, cause));
    if (isDone) this.#remembered = { text, keys, checkpoint };
    return isDone;
  }

  /**
   * Trusts one more key, and keeps the checkpoint.
   *
   * @param {VerifierKey} key
   */
  async addKey(key) {
    for (;;) {
      const known = await this.newest();
      if (!known || (await this.replace(known, [...known.keys, key], known.checkpoint))) return;
    }
  }

  /**
   * Keeps what a server has answered beside what is remembered; the same evidence is kept once.
   *
   * @param {string} found
   * @param {{ [path: string]: unknown }} answers
   * @returns {Promise<string>} Where.
   */
  async keepEvidence(found, answers) {
    const evidence = { found, remembered: this.#remembered?.checkpoint.note ?? null, answers };
    const text = JSON.stringify(evidence, null, 2);
    const place = `${this.#place}.evidence-${toHex(sha256(toUtf8(text))).slice(0, 16)}.json`;
    await this.#storage.write(place, `${text}\n`);
    return place;
  }

  /**
   * @param {string} text
   * @returns {Promise<Remembered>}
   */
  async #parse(text) {
    try {
      const stored = JSON.parse(text);
      if (stored.format !== FORMAT) throw new TypeError(`unsupported format ${stored.format}, expected ${FORMAT}`);
      const keys = stored.keys.map(VerifierKey.parse);
      // `scribe` lists retired keys if only those have signed this checkpoint. They verify no other.
      const retired = (stored.retired ?? []).map(VerifierKey.parse);
      return { text, keys, checkpoint: await Checkpoint.open(stored.checkpoint, [...keys, ...retired]) };
    } catch (cause) {
      const why = cause instanceof Error ? cause.message : cause;
      const advice = 'restore it, or remove it to trust the server as on first use';
      throw Object.assign(new UnreadableState(`${this.#place} is not a valid state file (${why}): ${advice}`), { cause });
    }
  }
}
