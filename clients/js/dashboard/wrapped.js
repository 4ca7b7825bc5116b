/**
 * Takes the line out of an event whose stream has a line field, as the server's `query/fields/line.rs` does.
 *
 * @module
 */

import { fieldsOf, otlpBodyOf } from './fields.js';
import { isContainer } from './json.js';
import { parsePath, valuesAt, valueText } from './paths.js';

/** @import { Field } from './fields.js' */
/** @import { Json } from './json.js' */
/** @import { Settings } from './stream-settings.js' */

/**
 * @typedef {object} Wrapped
 * @property {string} line
 * @property {Field[]} pairs The event's other fields, without its time.
 * @property {boolean} isListed Whether `pairs` has the line's fields, too. Those of an OTLP map have no path in the stored event.
 */

/** In an OpenTelemetry event, this line field stands for the record's body. */
export const OTLP_BODY = 'body';
/** Docker leaves the line's end in the field of this name. */
const DOCKER_LOG = 'log';

/**
 * @param {Json | undefined} event
 * @param {Pick<Settings, 'line_field' | 'time_field'>} settings
 * @returns {Wrapped | undefined} Nothing for an event without the field.
 */
export function unwrap(event, { line_field: lineField, time_field: timeField }) {
  if (!event || !lineField) return undefined;
  const body = lineField === OTLP_BODY ? otlpBodyOf(event) : undefined;
  const node = body?.node ?? memberAt(event, lineField);
  if (!node) return undefined;
  const text = body?.text ?? valueText(node);
  const isListed = body !== undefined && isContainer(node);
  const hidden = new Set([...(isListed ? [] : within(node)), memberAt(event, timeField ?? '')]);
  const pairs = [...fieldsOf(event)].filter(([value, { name }]) => !hidden.has(value) && !name.startsWith('resourceLogs[')).map(([, field]) => field);
  return { line: lineField === DOCKER_LOG ? text.replace(/\n$/, '') : text, pairs, isListed };
}

/**
 * Nothing for a path that leads into an array or a string.
 *
 * @param {Json} event
 * @param {string} path
 */
function memberAt(event, path) {
  const steps = parsePath(path);
  return steps?.every((step) => typeof step === 'string') ? valuesAt(event, steps, 0).at(0) : undefined;
}

/** A value and all that it holds. @type {(node: Json) => Json[]} */
const within = (node) => [node, ...node.children.flatMap(within)];
