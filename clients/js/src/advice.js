/**
 * Tells the caller why an answer may not be the one that was meant.
 *
 * The server makes the warnings about a query. This module passes them on, and finds out whether the streams of a call have a
 * time field.
 *
 * @module
 */

import { ScribeError, ServerError } from './errors.js';
import { readJson } from './records.js';

/** @typedef {{ pattern: string, time_field?: unknown }} Settings Of a stream, or of a prefix and `*`. */

const SETTINGS_KEPT_MS = 10_000;
/** So many warnings are remembered, so that the console shows each only once. */
const SHOWN_MAX = 100;

const STRING_OR_COMMENT = /"(?:[^"\\]|\\.)*"|`[^`]*`|#.*/g;
// The next two apply to an outline, in which each string is `"`, and its number among the strings.
const SELECTOR = /\{[^{}]*\}/;
const STREAM_MATCHER = /[{,]\s*stream\s*(=~?)\s*"(\d+)/g;
const NAME_OR_PREFIX = /^[\w-]*(?:\.[*+])?$/;
/** These values of `stream` also select a pushed label, in any stream. */
const OUTPUTS = ['stdout', 'stderr'];

/** A warning without its example, which changes from page to page. @param {string} warning */
export const kindOf = (warning) => warning.split(':')[0];

/** A message can quote an event, whose sender must not steer a terminal. @param {string} text */
export const printable = (text) => text.replace(/[\p{Cc}\p{Cf}]/gu, (character) => `\\u{${character.codePointAt(0)?.toString(16)}}`);

/** The default of `onWarning`: writes each warning to the console once. */
export function toConsole() {
  /** @type {Set<string>} */
  const shown = new Set();
  return (/** @type {string} */ warning) => {
    if (shown.has(warning)) return;
    if (shown.size === SHOWN_MAX) shown.clear();
    shown.add(warning);
    console.warn(`scribe-ledger: ${printable(warning)}`);
  };
}

/**
 * A stream or pattern with a time field that the query may select. An answer depends on it, so nothing is cached.
 *
 * @param {(path: string) => Promise<Uint8Array>} get
 * @param {string} query
 */
export async function findTimedStream(get, query) {
  /** @type {string[]} */
  const strings = [];
  const outline = query.replace(STRING_OR_COMMENT, (found) => (found.startsWith('#') ? ' ' : `"${strings.push(found.slice(1, -1)) - 1} `));
  const settings = readSettings(await get('/api/v1/streams?consistency=linearizable'));
  return firstTimed(settings, streamsOf(SELECTOR.exec(outline)?.[0] ?? '', strings));
}

/** Warns of a read by arrival in a stream that has a time field. */
export class Defaults {
  #get;
  /** @type {Promise<Settings[]>} */
  #settings = Promise.resolve([]);
  #expiry = -Infinity;

  /** @param {(path: string) => Promise<Uint8Array>} get Reads a path in one short attempt. */
  constructor(get) {
    this.#get = get;
  }

  /**
   * The warnings for a read of a stream's events between two times.
   *
   * @param {string} stream
   */
  async ofRange(stream) {
    if (performance.now() >= this.#expiry) {
      this.#expiry = performance.now() + SETTINGS_KEPT_MS;
      this.#settings = this.#read();
    }
    if (!firstTimed(await this.#settings, [stream])) return [];
    return [`events() applies since and until to the arrival, but scribe search uses the time field of stream ${stream}. `
      + "Call search() with by: 'time' to match it, or pass by: 'arrival' to silence this warning"];
  }

  /**
   * A server that cannot tell costs only the warnings.
   *
   * @returns {Promise<Settings[]>}
   */
  async #read() {
    try {
      return readSettings(await this.#get('/api/v1/streams?consistency=stale'));
    } catch (error) {
      if (!(error instanceof ScribeError)) throw error;
      // Each refusal would be another record in the audit log.
      if (error instanceof ServerError && error.status === 403) this.#expiry = Infinity;
      return [];
    }
  }
}

/**
 * @param {Uint8Array} body
 * @returns {Settings[]}
 */
function readSettings(body) {
  const { settings } = readJson(body);
  if (!Array.isArray(settings) || settings.some((each) => typeof each?.pattern !== 'string')) throw new ScribeError('the response has invalid settings of streams');
  return settings;
}

/**
 * The first name or pattern that gives one of these streams a time field.
 *
 * @param {Settings[]} settings
 * @param {string[]} streams
 */
const firstTimed = (settings, streams) => streams.flatMap((each) => settingsOf(settings, each)).find((own) => own.time_field)?.pattern;

/**
 * Names, and prefixes with `*`, that cover all streams of a selector. No regular expression of a query is run.
 *
 * @param {string} selector
 * @param {string[]} strings
 */
function streamsOf(selector, strings) {
  const matchers = [...selector.matchAll(STREAM_MATCHER)].map(([, operator, number]) => ({ operator, text: strings[Number(number)] }));
  const exact = matchers.find(({ operator }) => operator === '=');
  const text = (exact ?? matchers[0])?.text ?? '.*';
  const choices = text.split('|');
  if (text.includes('\\') || choices.some((choice) => OUTPUTS.includes(choice))) return ['*'];
  if (exact) return [text];
  return choices.every((choice) => NAME_OR_PREFIX.test(choice)) ? choices.map((choice) => choice.replace(/\..$/, '*')) : ['*'];
}

/**
 * The settings that can count for a name or a prefix. A name wins over a prefix, and a longer prefix over a shorter one.
 *
 * @param {Settings[]} settings
 * @param {string} streams
 * @returns {Settings[]}
 */
function settingsOf(settings, streams) {
  const start = streams.replace(/\*$/, '');
  const around = settings.filter(({ pattern }) => pattern.endsWith('*') && start.startsWith(pattern.slice(0, -1)));
  const winner = settings.find(({ pattern }) => pattern === streams) ?? around.sort((one, other) => other.pattern.length - one.pattern.length)[0];
  if (streams === start) return winner ? [{ ...winner, pattern: streams }] : [];
  return [...settings.filter(({ pattern }) => pattern.startsWith(start)), ...(winner ? [winner] : [])];
}

/**
 * A number with its noun.
 *
 * @param {number} count
 * @param {string} one
 */
export const counted = (count, one, many = `${one}s`) => `${count} ${count === 1 ? one : many}`;

/**
 * One word of a shell command.
 *
 * @param {string} text
 */
export const forShell = (text) => `'${text.replaceAll("'", "'\\''")}'`;
