/**
 * Times and durations as callers write them. No I/O.
 *
 * @module
 */

import { quote } from './proof/hash.js';

/**
 * A `Date`, or text: RFC 3339 with or without seconds, a date alone (midnight UTC), a duration such as `1h30m` (so long ago,
 * by this machine's clock), or `now`.
 *
 * @typedef {Date | string} Time
 */

const ABSOLUTE = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d)(?::(\d\d)(?:\.(\d+))?)?(Z|[+-]\d\d:\d\d))?$/;
const DURATION = /^(?:\d{1,15}(?:ms|[smhdwy]))+$/;
/** @type {{ [unit: string]: number }} */
const UNIT_MS = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000, w: 604_800_000, y: 31_536_000_000 };

/**
 * Milliseconds of text such as `90s` or `7d`; nothing for other text.
 *
 * @param {string} text
 */
export function durationMs(text) {
  if (!DURATION.test(text)) return undefined;
  return [...text.matchAll(/(\d+)(\D+)/g)].reduce((sum, [, number, unit]) => sum + Number(number) * UNIT_MS[unit], 0);
}

/**
 * Milliseconds since 1970. Rounding up keeps `since` inclusive and `until` exclusive.
 *
 * @param {Time} time
 */
export function toMs(time) {
  const [ms, finer] = parse(time);
  return ms + (finer ? 1 : 0);
}

/**
 * RFC 3339 in UTC with up to nanoseconds, which an event's own time can have.
 *
 * @param {Time} time
 */
export function formatTime(time) {
  const [ms, finer] = parse(time);
  return new Date(ms).toISOString().replace('Z', `${finer.slice(0, 6)}Z`);
}

/**
 * RFC 3339 of the last nanosecond before a time.
 *
 * @param {Time} time
 */
export function formatJustBefore(time) {
  const [ms, finer] = parse(time);
  const ns = Number(finer.slice(0, 6).padEnd(6, '0'));
  const [lastMs, lastNs] = ns > 0 ? [ms, ns - 1] : [Math.max(ms - 1, 0), 999_999];
  return new Date(lastMs).toISOString().replace('Z', `${`${lastNs}`.padStart(6, '0')}Z`);
}

/**
 * @param {Time} time
 * @returns {[ms: number, finer: string]} `finer` has the digits beyond the millisecond.
 */
function parse(time) {
  const [ms, finer] = time instanceof Date ? [time.getTime(), ''] : parseText(String(time));
  if (Number.isNaN(ms)) throw new TypeError(`a time must be a Date, or text like 2026-03-01T12:00Z, 2026-03-01 or 1h (ago), not ${quote(String(time))}`);
  return ms < 0 ? [0, ''] : [ms, finer];
}

/**
 * `Date.parse` alone would guess a time zone, and take February 30.
 *
 * @param {string} text
 * @returns {[ms: number, finer: string]}
 */
function parseText(text) {
  const ago = text === 'now' ? 0 : durationMs(text);
  if (ago !== undefined) return [Date.now() - ago, ''];
  const [, day, clock = '00:00', seconds = '00', fraction = '', zone = 'Z'] = ABSOLUTE.exec(text.toUpperCase()) ?? [];
  if (!day || !new Date(day).toJSON()?.startsWith(day)) return [Number.NaN, ''];
  const finer = fraction.slice(3);
  return [Date.parse(`${day}T${clock}:${seconds}.${fraction.slice(0, 3).padEnd(3, '0')}${zone}`), /[1-9]/.test(finer) ? finer : ''];
}
