/**
 * Tells the caller why an answer may not be the one that was meant.
 *
 * The server makes the warnings about a query. This module passes them on, and adds those that only a client can know: its
 * defaults are arrival and the stored event, where `scribe search` follows the settings of the stream.
 *
 * @module
 */

import { ScribeError, ServerError } from './errors.js';
import { readJson } from './records.js';

/** @typedef {{ pattern: string, time_field?: unknown, line_field?: unknown }} Settings Of a stream, or of a prefix and `*`. */

const SETTINGS_KEPT_MS = 10_000;
/** So many warnings are remembered, so that the console shows each only once. */
const SHOWN_MAX = 100;

const STRING_OR_COMMENT = /"(?:[^"\\]|\\.)*"|`[^`]*`|#.*/g;
// The next five apply to an outline, in which each string is `"`, and its number among the strings.
const SELECTOR = /\{[^{}]*\}/g;
const STREAM_MATCHER = /[{,]\s*stream\s*(=~?)\s*"(\d+)/g;
const SHIPPERS_LABEL = /\{(?:[^{}]*,)?\s*(?!stream\b|sender\b)\w+\s*[=!]/;
const LEDGER_FILTER = /\b(?:stream|seq|sender)\s*[=!<>~]+\s*"?\d+/g;
const FILTER = /[|!][=~]\s*(?:"|ip\b)|(?:\|[\s(]*|\b(?:and|or)\b[\s(]*)\w+\s*[=!<>]/;
const NAME_OR_PREFIX = /^[\w-]*(?:\.[*+])?$/;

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

/** Finds the defaults of a call that its streams' settings contradict. */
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
   * The warnings for a query that goes `byArrival`, or sees events `asStored`, only by default.
   *
   * @param {string} query
   * @param {{ byArrival: boolean, asStored: boolean, isCount?: boolean }} defaults
   */
  async ofQuery(query, { byArrival, asStored, isCount = false }) {
    /** @type {string[]} */
    const strings = [];
    const outline = query.replace(STRING_OR_COMMENT, (found) => (found.startsWith('#') ? ' ' : `"${strings.push(found.slice(1, -1)) - 1} `));
    const streams = (outline.match(SELECTOR) ?? []).flatMap((selector) => streamsOf(selector, strings));
    const stages = outline.replace(SELECTOR, '').replace(LEDGER_FILTER, '');
    const readsLines = FILTER.test(stages) || (isCount && /\|\s*\w|\bbytes_/.test(stages));
    const timed = byArrival && (await this.#having('time_field', streams));
    const line = asStored && readsLines && (await this.#lineOf(outline, streams));
    const warnings = [];
    if (timed) {
      warnings.push(`this call goes by arrival, but scribe search uses the time field of stream ${timed}. `
        + "Pass by: 'time' to match the search, or by: 'arrival' to silence this warning");
    }
    if (line) {
      warnings.push(`this query sees the stored JSON, but scribe search sees only ${line}. `
        + "Pass view: 'line' to match the search, or view: 'stored' to silence this warning");
    }
    return warnings;
  }

  /**
   * The warnings for a read of a stream's events between two times.
   *
   * @param {string} stream
   */
  async ofRange(stream) {
    if (!(await this.#having('time_field', [stream]))) return [];
    return [`events() applies since and until to the arrival, but scribe search uses the time field of stream ${stream}. `
      + "Call search() with by: 'time' to match it, or pass by: 'arrival' to silence this warning"];
  }

  /**
   * Where the events of a query have their log line, if that is not the whole event.
   *
   * @param {string} outline
   * @param {string[]} streams
   */
  async #lineOf(outline, streams) {
    if (SHIPPERS_LABEL.test(outline)) return "the log line of entries from Loki's push";
    const stream = await this.#having('line_field', streams);
    return stream && `the line field of stream ${stream}`;
  }

  /**
   * The first name or pattern that gives one of these streams the setting.
   *
   * @param {'time_field' | 'line_field'} setting
   * @param {string[]} streams
   */
  async #having(setting, streams) {
    if (streams.length > 0 && performance.now() >= this.#expiry) {
      this.#expiry = performance.now() + SETTINGS_KEPT_MS;
      this.#settings = this.#read();
    }
    const settings = await this.#settings;
    return streams.flatMap((each) => settingsOf(settings, each)).find((own) => own[setting])?.pattern;
  }

  /**
   * A server that cannot tell costs only the warnings.
   *
   * @returns {Promise<Settings[]>}
   */
  async #read() {
    try {
      const { settings } = readJson(await this.#get('/api/v1/streams?consistency=stale'));
      return Array.isArray(settings) ? settings.filter((each) => typeof each?.pattern === 'string') : [];
    } catch (error) {
      if (!(error instanceof ScribeError)) throw error;
      // Each refusal would be another record in the audit log.
      if (error instanceof ServerError && error.status === 403) this.#expiry = Infinity;
      return [];
    }
  }
}

/**
 * Names, and prefixes with `*`, that cover all streams of a selector. No regular expression of a query is run.
 *
 * @param {string} selector
 * @param {string[]} strings
 */
function streamsOf(selector, strings) {
  const matchers = [...selector.matchAll(STREAM_MATCHER)].map(([, operator, number]) => ({ operator, text: strings[Number(number)] }));
  const exact = matchers.find(({ operator }) => operator === '=');
  if (exact) return [exact.text];
  const choices = (matchers[0]?.text ?? '.*').split('|');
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
