/**
 * Reads the value of a retention record, as `docs/evidence-format.md` specifies it. The names of fields are those of the format.
 *
 * A version has one spelling, so that all verifiers read the same: its fields in their order, ascending names and positions, no spaces.
 * Numbers above 2^53 are rounded. No record has such a position or time, so they only ever mean "never".
 *
 * @module
 */

import { VerificationError } from '../errors.js';
import { toHex, toUtf8 } from './hash.js';

/**
 * @template T
 * @typedef {(value: unknown) => T} Reader
 */

/**
 * @typedef {ReturnType<typeof policy>} Policy
 * @typedef {ReturnType<typeof binding>} Binding
 * @typedef {ReturnType<typeof request>} Request
 * @typedef {ReturnType<typeof horizon>} Horizon
 * @typedef {ReturnType<typeof state>} State
 * @typedef {Partial<{ [Kind in keyof typeof CHANGES]: ReturnType<(typeof CHANGES)[Kind]> }>} Change Has one field, or none for a tick.
 */

const NUMBER_MAX = 2n ** 64n - 1n;
const TOKEN = /("[^"\\]*(?:\\.[^"\\]*)*")(:)?|[-\d][-+.\deE]*/g;
/** The most rules of a policy, and the most holds. */
const ENTRIES_MAX = 256;

/** @returns {never} */
function unreadable() {
  throw new VerificationError('its value cannot be read');
}

/** @type {Reader<number>} */
const number = (value) => (typeof value === 'number' ? value : unreadable());

/** @type {Reader<string>} */
const text = (value) => (typeof value === 'string' && !/\p{Surrogate}/u.test(value) ? value : unreadable());

/** @type {Reader<string>} */
const pattern = (value) => (/^(?:[\w.-]{1,128}\*?|\*)$/.test(text(value)) ? text(value) : unreadable());

/** @type {Reader<[string, unknown][]>} Without the dot that {@link parse} puts before each name. */
const entries = (value) =>
  typeof value === 'object' && value !== null && !Array.isArray(value) ? Object.entries(value).map(([name, item]) => [name.slice(1), item]) : unreadable();

/** @type {<T>(read: Reader<T>, holds: (value: T) => boolean) => Reader<T>} */
const where = (read, holds) => (value) => {
  const result = read(value);
  return holds(result) ? result : unreadable();
};

/** @param {(string | number)[]} items */
const ascend = (items) => items.every((item, at) => at === 0 || items[at - 1] < item);

/** @type {<T>(read: Reader<T>) => Reader<T | null>} */
const nullable = (read) => (value) => (value === null ? null : read(value));

/** @type {<T>(read: Reader<T>) => Reader<T[]>} */
const list = (read) => (value) => (Array.isArray(value) ? value.map((item) => read(item)) : unreadable());

/** @type {<K extends string | number, T>(name: (name: string) => K, read: Reader<T>) => Reader<Map<K, T>>} */
const map = (name, read) => where((value) => new Map(entries(value).map(([key, item]) => [name(key), read(item)])), (all) => ascend([...all.keys()]));

/** @param {string} name */
const position = (name) => (/^(?:0|[1-9]\d*)$/.test(name) && BigInt(name) <= NUMBER_MAX ? Number(name) : unreadable());

/**
 * An unknown field is refused: it could be a rule that this client does not check.
 *
 * @template {{ [name: string]: Reader<unknown> }} Fields
 * @param {Fields} fields
 * @returns {Reader<{ [Name in keyof Fields]: ReturnType<Fields[Name]> }>}
 */
const object = (fields) => (value) => {
  const given = new Map(entries(value));
  if (JSON.stringify([...given.keys()]) !== JSON.stringify(Object.keys(fields))) unreadable();
  return Object(Object.fromEntries(Object.entries(fields).map(([name, read]) => [name, read(given.get(name))])));
};

const origin = object({ by: nullable(text), reason: text, notice_secs: number });
const rule = object({ streams: pattern, keep_secs: nullable(where(number, (secs) => secs > 0)) });
const policy = where(
  object({ rules: list(rule), holds: list(object({ name: text, streams: pattern })), origin }),
  ({ rules, holds }) => Math.max(rules.length, holds.length) <= ENTRIES_MAX && new Set(rules.map(({ streams }) => streams)).size === rules.length,
);
const binding = object({ seq: nullable(number), time_ms: number, until_ms: nullable(number), policy });
const request = object({
  seqs: (value) => new Set(where(list(number), ascend)(value)),
  streams: where(list(text), (names) => ascend(names.map((name) => toHex(toUtf8(name))))),
  origin,
});
const horizon = object({ before: number, time_ms: number });
const done = object({ removal: number, epoch: where(number, (epoch) => epoch < 2 ** 32) });

const state = object({
  seq: nullable(number),
  time_ms: number,
  paused_until_ms: number,
  policies: list(binding),
  requests: map(position, object({ time_ms: number, notice_secs: number })),
  expired: map(pattern, horizon),
  expired_by: map(pattern, number),
  last_erasure: nullable(number),
  last_removal: nullable(number),
  pending_since_ms: nullable(number),
  done: nullable(done),
});

const CHANGES = { policy, request, cancel: number, erase: number, expire: map(pattern, horizon), done };

/** @type {Reader<Change>} */
function change(value) {
  if (value === 'tick') return {};
  const [[kind, content] = [''], ...more] = entries(value);
  const read = new Map(Object.entries(CHANGES)).get(kind);
  return read && more.length === 0 ? { [kind]: read(content) } : unreadable();
}

/**
 * The state after the version before, and one change. Throws a {@link VerificationError} for anything else.
 *
 * @param {Uint8Array} value
 * @returns {{ before: State, change: Change }}
 */
export const parseVersion = (value) => object({ before: state, change })(parse(value));

/**
 * JSON that is spelled as `JSON.stringify` does it, and has no numbers but unsigned 64-bit integers. Each name gets a dot before it,
 * because objects would put names that are numbers first.
 *
 * @param {Uint8Array} value
 * @returns {unknown}
 */
function parse(value) {
  try {
    let json = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(value);
    // The pattern below is linear only on valid JSON.
    JSON.parse(json);
    json = json.replace(TOKEN, (token, string, isName) => (isName ? `".${token.slice(1)}` : (string ?? `${position(token)}`)));
    const document = JSON.parse(json);
    return JSON.stringify(document) === json ? document : unreadable();
  } catch {
    return unreadable();
  }
}
