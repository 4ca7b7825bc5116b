/**
 * Recognises an entry of Loki's push in its exact stored form, as the server's `query/pushed.rs` does.
 *
 * @module
 */

import { labelOf } from './fields.js';
import { formatPath } from './paths.js';

/** @import { Field } from './fields.js' */

/**
 * @typedef {object} Pushed
 * @property {string} time
 * @property {string} line
 * @property {Field[]} pairs Its labels and metadata.
 * @property {Field[]} derived The label `service_name`, if the server adds it.
 */

export const SERVICE_NAME = 'service_name';
/** The labels that stand in for a missing `service_name`, best first. */
export const SERVICE_LABELS = [
  'service', 'app', 'application', 'app_name', 'name', 'app_kubernetes_io_name', 'container', 'container_name', 'k8s_container_name',
  'component', 'workload', 'job', 'k8s_job_name',
];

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
  const derived = derivedFrom(labels);
  return { time: entry.time, line: entry.line, pairs: [...labels, ...named(entry.metadata ?? {}, 'metadata', [...labels, ...derived])], derived };
}

/**
 * @param {Field[]} labels
 * @returns {Field[]}
 */
function derivedFrom(labels) {
  const valueOf = (/** @type {string} */ name) => labels.findLast(({ label }) => label === name)?.value;
  if (labels.length === 0 || valueOf(SERVICE_NAME)) return [];
  return [{ name: SERVICE_NAME, label: SERVICE_NAME, value: SERVICE_LABELS.map(valueOf).find(Boolean) ?? 'unknown_service' }];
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
