/**
 * What goes to a server and what comes back, as values of JavaScript. No I/O.
 *
 * Under `/api/v1/kv` a plain `value` is base64, elsewhere it is text; `key_b64` and `value_b64` stand where bytes are not
 * text.
 *
 * @module
 */

import { REMOVALS, ScribeError } from './errors.js';
import { fromBase64, isSame, quote, toBase64, toUtf8 } from './proof/hash.js';
import { Leaf } from './proof/leaf.js';

/** @import { Removed } from './errors.js' */

const fromUtf8 = new TextDecoder('utf-8', { ignoreBOM: true });

const [PUT, DELETE] = [1, 2];
const KEY_BYTES_MAX = 1024;
export const VALUE_BYTES_MAX = 64 << 20;

/** The media type of {@link frames}, and the bytes that each has before its key. */
export const FRAMES = 'application/vnd.scribe.batch';
export const FRAME_HEAD_BYTES = 8;

/** The key whose versions hold the policies and the requests to erase. */
export const RETENTION_KEY = '\0scribe\0retention';

/**
 * The mark that stands in for an erased value. With `verify`, the hash is proven.
 *
 * @typedef {object} Erasure
 * @property {number} request The position of the request.
 * @property {Uint8Array} valueSha256
 * @property {boolean} isProven Whether the ledger's retention records show that the request named the record, waited for its notice
 *   and met no hold. Otherwise the erasure is the server's word, and the value may be withheld.
 */

/** One record of the ledger: a version of a key. */
export class Record {
  #erased;
  #claimedSender;
  #isSenderTrusted;

  /**
   * @param {number} seq
   * @param {Uint8Array} key
   * @param {Uint8Array | null} value
   * @param {number} timestampMs
   * @param {{ claimedSender?: string | null, isSenderTrusted?: boolean, erased?: Erasure | null }} [more]
   */
  constructor(seq, key, value, timestampMs, { claimedSender = null, isSenderTrusted = false, erased = null } = {}) {
    this.#erased = erased;
    this.#claimedSender = claimedSender;
    this.#isSenderTrusted = isSenderTrusted;
    /** Its position in the ledger. */
    this.seq = seq;
    this.key = key;
    /** Null for a delete, and for a value that is `erased`. */
    this.value = value;
    /** The leader's clock when it was written. */
    this.timestampMs = timestampMs;
  }

  /**
   * Who sent this event, as trustworthy as the rest of the record: the server's word without `verify`, proven with
   * `digests`, and null with `verify` alone. Also null if the ledger has recorded no sender.
   */
  get sender() {
    return this.#isSenderTrusted ? this.#claimedSender : null;
  }

  /** Who sent this event according to the server, proven or not. */
  get claimedSender() {
    return this.#claimedSender;
  }

  /** The mark, if the record is a put whose value was erased. */
  get erased() {
    return this.#erased;
  }

  /** The key as text. */
  get keyText() {
    return fromUtf8.decode(this.key);
  }

  /** The value as text. */
  get text() {
    return fromUtf8.decode(this.value ?? new Uint8Array());
  }
}

/**
 * The same event with its `sender` set.
 *
 * @param {Record} event
 */
export const withSender = ({ seq, key, value, timestampMs, claimedSender, erased }) =>
  new Record(seq, key, value, timestampMs, { claimedSender, isSenderTrusted: true, erased });

/**
 * The leaf that the ledger has to have for a record.
 *
 * @param {Record} record
 */
export async function leafOf({ seq, timestampMs, key, value, erased }) {
  const leaf = await Leaf.of(seq, timestampMs, key, value);
  return erased ? new Leaf(seq, timestampMs, leaf.keyCommit, erased.valueSha256) : leaf;
}

/**
 * Whether a leaf is that of this record.
 *
 * @param {Leaf | undefined} leaf
 * @param {Record} record
 */
export const isLeafOf = async (leaf, record) => leaf !== undefined && isSame(leaf.encode(), (await leafOf(record)).encode());

/**
 * The same request, with marks in place of erased values.
 *
 * @param {string} path
 */
export const marked = (path) => `${path}${path.includes('?') ? '&' : '?'}erased=mark`;

/**
 * An accepted write.
 *
 * @typedef {object} Written
 * @property {number} seq Position of the record; of a batch, of its first one.
 * @property {number} count How many records it made, which follow each other.
 * @property {boolean} replayed The write had happened before, and the first answer was given again.
 * @property {string[]} receipts With `verify`: what shows offline that the first and the last record are in the ledger.
 */

/**
 * Text stands for its UTF-8 bytes.
 *
 * @typedef {string | Uint8Array} Bytes
 */

/**
 * UTF-8 of text, and bytes as they are.
 *
 * @param {Bytes} text
 * @returns {Uint8Array}
 */
export const asBytes = (text) => bytesOf(text, 'a key or value');

/**
 * As {@link asBytes}, for an event.
 *
 * @param {Bytes} event
 */
export const eventBytes = (event) => bytesOf(event, 'an event');

/**
 * @param {Bytes} text
 * @param {string} what
 * @returns {Uint8Array}
 */
function bytesOf(text, what) {
  checkBytes(text, what);
  return typeof text === 'string' ? toUtf8(text) : text;
}

/**
 * @param {Bytes} text
 * @param {string} what Names it in the error.
 */
export function checkBytes(text, what) {
  if (text instanceof Uint8Array) return;
  if (typeof text !== 'string') throw new TypeError(`${what} must be text or a Uint8Array, not ${quote(text)}: use JSON.stringify() for an object`);
  // Half a character would become another text.
  if (!text.isWellFormed()) throw new TypeError(`the text that begins with ${quote(text)} has a lone surrogate: use toWellFormed() or JSON.stringify()`);
}

/**
 * Bytes as they may stand in a path or in a query.
 *
 * @param {Uint8Array} bytes
 */
const escaped = (bytes) =>
  Array.from(bytes, (byte) => {
    const character = String.fromCharCode(byte);
    return /[\w.~-]/.test(character) ? character : `%${byte.toString(16).toUpperCase().padStart(2, '0')}`;
  }).join('');

/**
 * Where a key is reached: any key, also one that begins as a path of the server's own.
 *
 * @param {Uint8Array} key
 */
export function keyPath(key) {
  if (key.length < 1 || key.length > KEY_BYTES_MAX) throw new TypeError(`a key must be 1 to ${KEY_BYTES_MAX} bytes, not ${key.length}`);
  const segment = escaped(key);
  // However they are escaped, `fetch` takes them for directories.
  if (segment === '.' || segment === '..') {
    throw new TypeError(`a URL cannot contain the key "${segment}": use batch() to write it and scan() to read it`);
  }
  return `/api/v1/kv/${segment}`;
}

/**
 * A path with what there is of the query.
 *
 * @param {string} path
 * @param {{ [name: string]: Bytes | number | null | undefined }} query
 */
export function withQuery(path, query) {
  const given = Object.entries(query).filter(([, value]) => value !== null && value !== undefined);
  const pairs = given.map(([name, value]) => `${name}=${escaped(asBytes(typeof value === 'number' ? `${value}` : (value ?? '')))}`);
  return pairs.length > 0 ? `${path}?${pairs.join('&')}` : path;
}

/**
 * The body of a batch: `u8 op, u8 0, u16 key length, u32 value length, key, value` of each, little-endian.
 *
 * @param {[Uint8Array, Uint8Array | null][]} operations
 * @param {number} [keyBytesMin] 0 for events, whose keys the ledger assigns.
 * @returns {Uint8Array}
 */
export function frames(operations, keyBytesMin = 1) {
  const body = new Uint8Array(operations.reduce((sum, [key, value]) => sum + 8 + key.length + (value?.length ?? 0), 0));
  const view = new DataView(body.buffer);
  let at = 0;
  for (const [index, [key, value]] of operations.entries()) {
    const length = value?.length ?? 0;
    if (key.length < keyBytesMin || key.length > KEY_BYTES_MAX || length > VALUE_BYTES_MAX) {
      throw new TypeError(`operation ${index}: a key must be 1 to ${KEY_BYTES_MAX} bytes, a value 64 MiB at most`);
    }
    view.setUint8(at, value ? PUT : DELETE);
    view.setUint16(at + 2, key.length, true);
    view.setUint32(at + 4, length, true);
    body.set(key, at + 8);
    if (value) body.set(value, at + 8 + key.length);
    at += 8 + key.length + length;
  }
  return body;
}

/**
 * Writes what stands before an event in {@link frames}.
 *
 * @param {DataView} body
 * @param {number} at
 * @param {number} length Of the event.
 */
export function putEventHead(body, at, length) {
  body.setUint32(at, PUT, true);
  body.setUint32(at + 4, length, true);
}

/**
 * The events in {@link frames} that this client has made.
 *
 * @param {Uint8Array} body
 */
export function eventsIn(body) {
  const view = new DataView(body.buffer, body.byteOffset, body.length);
  const events = [];
  for (let at = 0; at < body.length; ) {
    const start = at + FRAME_HEAD_BYTES;
    at = start + view.getUint32(at + 4, true);
    events.push(body.subarray(start, at));
  }
  return events;
}

/**
 * An object that a server answers with.
 *
 * @param {Uint8Array | string} body
 * @returns {any}
 */
export function readJson(body) {
  const text = typeof body === 'string' ? body : fromUtf8.decode(body);
  try {
    const document = JSON.parse(text);
    if (typeof document === 'object' && document !== null) return document;
  } catch {
    // Said below.
  }
  throw new ScribeError(`not a Scribe Ledger response: ${quote(text)}`);
}

/**
 * Whether this can be a position or a time.
 *
 * @param {unknown} value
 */
export const isUnsigned = (value) => Number.isSafeInteger(value) && Number(value) >= 0;

/**
 * Whether a response is about this key, if it names any.
 *
 * @param {{ key?: unknown, key_b64?: unknown }} document
 * @param {Uint8Array} key
 */
export function namesKey(document, key) {
  if ('key_b64' in document) return document.key_b64 === toBase64(key);
  return !('key' in document) || document.key === fromUtf8.decode(key);
}

/**
 * A record as servers give it; `key` where the document does not say it.
 *
 * @param {any} document
 * @param {{ key?: Uint8Array, valueIsText?: boolean }} [how]
 * @returns {Record}
 */
export function readRecord(document, { key, valueIsText = false } = {}) {
  const { seq, op, timestamp_ms: timestampMs, key_b64: keyCoded, value, value_b64: valueCoded, sender = null, erased = null } = Object(document);
  try {
    if (!isUnsigned(seq) || !isUnsigned(timestampMs)) throw new TypeError('it has no position or time');
    if (sender !== null && typeof sender !== 'string') throw new TypeError('its sender is not text');
    const ofKey = key ?? (keyCoded === undefined ? asBytes(document.key) : fromBase64(keyCoded));
    if (erased !== null) {
      if (op === 'delete' || (value ?? valueCoded ?? null) !== null) throw new TypeError('conflicting erasure marker');
      return new Record(seq, ofKey, null, timestampMs, { claimedSender: sender || null, erased: readErasure(erased) });
    }
    const coded = valueCoded ?? (valueIsText ? undefined : value);
    const ofValue = op === 'delete' ? null : coded === undefined ? asBytes(value) : fromBase64(coded);
    return new Record(seq, ofKey, ofValue, timestampMs, { claimedSender: sender || null });
  } catch (error) {
    throw new ScribeError(`the response has an invalid record: ${error}`, { cause: error });
  }
}

/**
 * @param {{ request: number, value_sha256: unknown }} mark
 * @returns {Erasure}
 */
function readErasure({ request, value_sha256: hash }) {
  if (!isUnsigned(request) || typeof hash !== 'string' || !/^[0-9a-f]{64}$/.test(hash)) throw new TypeError('invalid erasure marker');
  return { request, valueSha256: Uint8Array.from(hash.match(/../g) ?? [], (pair) => Number.parseInt(pair, 16)), isProven: false };
}

/** The server's cursor for all that a reader has seen. With it, the server refuses to go on in another history. */
export class Seen {
  #cursor = 'none';

  /** What each request of the reader has to carry. */
  get headers() {
    return { 'scribe-seen': this.#cursor };
  }

  /** @param {unknown} cursor An answer's, if it has one. */
  advance(cursor) {
    if (cursor === undefined || cursor === null) return;
    if (!isCursor(cursor)) throw new ScribeError(`the response has an invalid cursor: ${quote(cursor)}`);
    this.#cursor = cursor;
  }
}

/**
 * @param {unknown} text
 * @returns {text is string}
 */
export const isCursor = (text) => typeof text === 'string' && /^[\x21-\x7e]+$/.test(text);

/** The records of a watch, from server-sent events, however the stream is cut. */
export class Events {
  /** @type {string[]} What has come of events whose end has not. */
  #rest = [];
  /** @type {Removed | undefined} Set if the stream has ended at a removed record. The records before that one still count. */
  removed;
  seen = new Seen();
  #decoder = new TextDecoder('utf-8', { ignoreBOM: true });

  /** @param {number} [start] */
  constructor(start) {
    /** Where to go on; undefined until that is known. */
    this.next = start;
  }

  /** A new stream begins: what was left of the one before will come again. */
  begin() {
    this.removed = undefined;
    this.#rest = [];
    this.#decoder = new TextDecoder('utf-8', { ignoreBOM: true });
  }

  /**
   * The records that are whole now.
   *
   * @param {Uint8Array} piece
   * @returns {Record[]}
   */
  feed(piece) {
    let fresh = this.#decoder.decode(piece, { stream: true });
    // The end of an event may have been cut in the middle.
    if (this.#rest.at(-1)?.endsWith('\n')) fresh = this.#rest.pop() + fresh;
    const end = fresh.lastIndexOf('\n\n');
    if (end < 0) {
      if (fresh) this.#rest.push(fresh);
      return [];
    }
    const events = [...this.#rest, fresh.slice(0, end)].join('').split('\n\n');
    this.#rest = [fresh.slice(end + 2)];
    return events.flatMap((event) => this.#read(event));
  }

  /** @param {string} event */
  #read(event) {
    const lines = event.split('\n').map((line) => /^([^:]*):? ?(.*)$/s.exec(line) ?? []);
    const { '': comment = '', event: kind, data = '' } = Object.fromEntries(lines.map(([, name, value]) => [name, value]));
    if (comment.startsWith('next ')) {
      if (!/^next \d{1,15}$/.test(comment)) throw new ScribeError(`the watch has an invalid position: ${quote(comment)}`);
      this.next = Number(comment.slice(5));
    }
    if (kind === 'error') {
      const { type, detail } = readJson(data);
      const Kind = REMOVALS.get(type);
      if (!Kind) throw new ScribeError(`the watch ended: ${detail}`);
      this.removed = new Kind(410, type, `the watch ended: ${detail}`);
    }
    if (kind === 'seen') this.seen.advance(readJson(data).seen);
    if (kind !== 'put' && kind !== 'delete') return [];
    const document = readJson(data);
    const record = readRecord(document, { valueIsText: true });
    this.seen.advance(document.seen);
    this.next = record.seq + 1;
    return [record];
  }
}
