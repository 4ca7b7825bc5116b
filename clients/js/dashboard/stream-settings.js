/**
 * Which of the streams' settings count for a search.
 *
 * @module
 */

import { onlyStreamOf } from './query.js';

/** @typedef {{ pattern: string, time_field: string | null, columns: string[] }} Settings */

/**
 * A name wins over a prefix, and a longer prefix over a shorter one.
 *
 * @param {Settings[]} settings
 * @param {string} stream
 */
export function settingsOf(settings, stream) {
  const prefixes = settings.filter(({ pattern }) => pattern.endsWith('*') && stream.startsWith(pattern.slice(0, -1)));
  return settings.find(({ pattern }) => pattern === stream) ?? prefixes.sort((one, other) => one.pattern.length - other.pattern.length).at(-1);
}

/**
 * Whether a stream of the query may have a time field. A needless yes costs only speed: other streams' events take their arrival.
 *
 * @param {Settings[]} settings
 * @param {string} query
 */
export function hasTimeField(settings, query) {
  const stream = onlyStreamOf(query);
  return stream === undefined ? settings.some((each) => each.time_field) : Boolean(settingsOf(settings, stream)?.time_field);
}
