/**
 * Tells from the streams' settings whether a search can go by the events' own times.
 *
 * @module
 */

import { readJson } from '../src/records.js';
import { onlyStreamOf } from './query.js';

/** @import { Get } from './tail.js' */

/**
 * Whether a stream of the query may have a time field. A needless yes costs only speed: other streams' events take their arrival.
 *
 * @param {Get} get
 * @param {string} query
 */
export async function hasTimeField(get, query) {
  /** @type {{ pattern: string, time_field: string | null }[]} */
  const settings = readJson((await get('/api/v1/streams?consistency=stale')).body).settings;
  const stream = onlyStreamOf(query);
  if (stream === undefined) return settings.some((each) => each.time_field);
  const prefixes = settings.filter(({ pattern }) => pattern.endsWith('*') && stream.startsWith(pattern.slice(0, -1)));
  const longest = prefixes.sort((one, other) => one.pattern.length - other.pattern.length).at(-1);
  return Boolean((settings.find(({ pattern }) => pattern === stream) ?? longest)?.time_field);
}
