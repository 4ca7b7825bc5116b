/**
 * Recognises an entry of Loki's push in its exact stored form, as the server's `query/pushed.rs` does.
 *
 * @module
 */

import { labelOf } from './fields.js';
import { formatPath } from './paths.js';

/** @import { Field } from './fields.js' */

/** @typedef {{ time: string, line: string, pairs: Field[] }} Pushed `pairs` are its labels and metadata. */

const STRING = String.raw`"(?:[^"\\\x00-\x1f]|\\["\\nrt]|\\u00[01][\da-fA-F])*"`;
const PAIRS = String.raw`\{(?:${STRING}:${STRING}(?:,${STRING}:${STRING})*)?\}`;
const TIME = String.raw`"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{9}Z"`;
const ENTRY = new RegExp(String.raw`^\{"time":${TIME},"labels":${PAIRS},"line":${STRING}(?:,"metadata":${PAIRS})?\}$`);

/**
 * @param {string} text
 * @returns {Pushed | undefined} Nothing for any other event.
 */
export function parsePushed(text) {
  if (!ENTRY.test(text)) return undefined;
  const entry = JSON.parse(text);
  const labels = named(entry.labels, 'labels', []);
  return { time: entry.time, line: entry.line, pairs: [...labels, ...named(entry.metadata ?? {}, 'metadata', labels)] };
}

/**
 * @param {{ [name: string]: string }} pairs
 * @param {string} origin
 * @param {Field[]} taken
 * @returns {Field[]}
 */
function named(pairs, origin, taken) {
  return Object.entries(pairs).map(([name, value]) => ({ name: formatPath([origin, name]) ?? '', label: labelOf(name, taken), value }));
}
