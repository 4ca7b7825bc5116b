/**
 * How columns and filters name each value of an event: by its path, or in an OTLP event by the label that `| json` gives it.
 * The rules are those of `src/query/fields`.
 *
 * @module
 */

import { isContainer, memberOf, nameOf } from './json.js';
import { EACH, formatPath, isName, valuesAt, valueText } from './paths.js';

/** @import { Json } from './json.js' */
/** @import { Steps } from './paths.js' */

/**
 * @typedef {object} Field
 * @property {string} name As a column has it: a path, or else a label.
 * @property {string} [label] What `| json` calls it.
 * @property {string} value
 * @property {boolean} [isElement] Of an array in an OTLP event.
 *
 * @typedef {Generator<[name: string, scalar: Json]>} Named Values in the order in which `| json` sets them.
 */

/** Before a name, this means the label or the wrapper's field even where the line has a field of that name. No path has a colon. */
export const OUTER = 'outer:';
/** A whole query has 16 KiB at most. */
const FIELD_CHARACTERS_MAX = 1_000;
const LABEL_CHARACTERS_MAX = 256;
const OTLP_DEPTH_MAX = 24;
const OTLP_FIELDS = ['severity_text', 'trace_id', 'span_id'];
/** These are no fields where they are zero. */
const OTLP_NUMBERS = ['severity_number', 'flags', 'dropped_attributes_count'];
const OTLP_SCOPE_FIELDS = ['name', 'version', 'dropped_attributes_count'];
const OTLP_SCALARS = ['string_value', 'int_value', 'bool_value', 'double_value', 'bytes_value'];
const DOTTED = /^[\w@-]+(?:\.[\w@-]+)+$/;
const RESERVED = ['stream', 'seq', 'sender', '__error__'];

/**
 * The values that a filter can select. Nulls, long values and overridden duplicates are not among them.
 *
 * @param {Json} root
 * @param {Field[]} [taken] The labels and metadata of a pushed line.
 * @returns {Map<Json, Field>}
 */
export function fieldsOf(root, taken = []) {
  const labels = new Map([...labelsOf(root, taken)].map(([label, node]) => [node, label]));
  /** @type {Map<Json, Field>} */
  const fields = new Map();
  for (const [steps, node] of reachable(root, [])) {
    const [label, path] = [labels.get(node), pathOf(root, steps, node)];
    // Within an array, only OTLP's values have labels.
    let name = (steps.includes(EACH) ? (label ?? path) : (path ?? label)) ?? '';
    const value = valueText(node);
    // A column prefers the line's field to a label of the same name, unless the field is empty.
    const hidesLabel = label === `${name}_extracted` && !RESERVED.includes(name) && value !== '';
    if (isName(name) && ((name !== label && !hidesLabel) || name === 'arrived')) name = `["${name}"]`;
    const field = { name, label, value };
    if (node.token !== 'null' && isSelectable(field)) fields.set(node, field);
  }
  return fields;
}

/**
 * A key with dots is written without brackets, unless that path leads to another value.
 *
 * @param {Json} root
 * @param {Steps} steps
 * @param {Json} node
 */
function pathOf(root, steps, node) {
  const split = steps.flatMap((step) => /** @type {Steps} */ (typeof step === 'string' && DOTTED.test(step) ? step.split('.') : [step]));
  return (split.length > steps.length && !steps.includes(EACH) && valuesAt(root, split)[0] === node && formatPath(split)) || formatPath(steps);
}

/**
 * The labels that `| json` sets.
 *
 * @param {Json} root
 * @param {Field[]} taken
 */
export function labelsOf(root, taken) {
  const named = [...(root.token === '{' ? flattened(root, '') : [])]
    .filter(([name, node]) => name !== '' && name.length <= LABEL_CHARACTERS_MAX && !isContainer(node) && node.token !== 'null');
  return new Map(named.map(([name, node]) => [labelOf(name, taken), node]));
}

/**
 * The elements of the attributes that are arrays, if this is an OTLP event.
 *
 * @param {Json} root
 * @returns {Field[]}
 */
export function otlpElementsOf(root) {
  const logs = memberOf(root, 'resourceLogs');
  return [...new Map(logs ? otlpEvent(logs) : [])].filter(([name]) => !/^body(?:_|$)/.test(name)).flatMap(([name, node]) => listed(node, 'values').flatMap((value) => {
    const [label, content] = [labelOf(name, []), otlpContentOf(value)];
    return content && !isContainer(content) ? [{ name: label, label, value: valueText(content), isElement: true }] : [];
  }));
}

/**
 * The scalars that a path leads to: of duplicate keys only the last.
 *
 * @param {Json} node
 * @param {Steps} steps
 * @returns {Generator<[Steps, Json]>}
 */
function* reachable(node, steps) {
  if (!isContainer(node)) yield [steps, node];
  const children = new Map(node.children.map((child, at) => [node.token === '{' ? nameOf(child) : at, child]));
  for (const [step, child] of children) yield* reachable(child, [...steps, typeof step === 'number' ? EACH : step]);
}

/**
 * @param {Json} object
 * @param {string} prefix
 * @returns {Named}
 */
function* flattened(object, prefix) {
  if (prefix.length > LABEL_CHARACTERS_MAX) return;
  for (const child of object.children) {
    if (prefix === '' && child.key === '"resourceLogs"' && child.token === '[') yield* otlpEvent(child);
    else if (child.token === '{') yield* flattened(child, `${prefix}${nameOf(child)}_`);
    else yield [prefix + nameOf(child), child];
  }
}

/**
 * @param {Json} resourceLogs
 * @returns {Named}
 */
function* otlpEvent(resourceLogs) {
  for (const member of resourceLogs.children.flatMap(membersOf)) {
    if (is(member, 'resource')) yield* otlpPairs(listed(member, 'attributes'), '', 0);
    for (const part of is(member, 'scope_logs') ? member.children.flatMap(membersOf) : []) {
      if (is(part, 'scope')) yield* otlpScope(part);
      if (is(part, 'log_records')) for (const record of part.children) yield* otlpRecord(record);
    }
  }
}

/**
 * @param {Json} scope
 * @returns {Named}
 */
function* otlpScope(scope) {
  for (const field of membersOf(scope)) {
    if (is(field, 'attributes')) yield* [...otlpPairs(field.children, '', 0)].filter(([name]) => name !== 'level' && name !== 'detected_level');
    for (const name of OTLP_SCOPE_FIELDS) if (is(field, name) && field.token !== '0') yield [`scope_${name}`, field];
  }
}

/**
 * @param {Json} record
 * @returns {Named}
 */
function* otlpRecord(record) {
  // First, because an attribute `event.name` overrides it.
  for (const field of membersOf(record)) if (is(field, 'event_name') && field.token !== '""') yield ['event_name', field];
  for (const field of membersOf(record)) {
    if (is(field, 'attributes')) yield* otlpPairs(field.children, '', 0);
    if (is(field, 'body')) yield* otlpValue(field, 'body', 0);
    for (const name of OTLP_FIELDS) if (is(field, name)) yield [name, field];
    for (const name of OTLP_NUMBERS) if (is(field, name) && /^"?[1-9]/.test(field.token)) yield [name, field];
  }
}

/**
 * @param {Json[]} pairs
 * @param {string} prefix
 * @param {number} depth
 * @returns {Named}
 */
function* otlpPairs(pairs, prefix, depth) {
  for (const pair of pairs) {
    const [key, value] = [memberOf(pair, 'key'), memberOf(pair, 'value')];
    if (key && value) yield* otlpValue(value, prefix + valueText(key), depth);
  }
}

/**
 * @param {Json} value
 * @param {string} name
 * @param {number} depth
 * @returns {Named}
 */
function* otlpValue(value, name, depth) {
  for (const member of membersOf(value)) {
    if ([...OTLP_SCALARS, 'array_value'].some((type) => is(member, type))) yield [name, member];
    if (is(member, 'kvlist_value') && depth < OTLP_DEPTH_MAX) yield* otlpPairs(listed(member, 'values'), `${name}_`, depth + 1);
  }
}

/**
 * The content of an OTLP event's only body, and its text: a string as it is, and a map or an array as plain JSON.
 *
 * @param {Json} event
 */
export function otlpBodyOf(event) {
  const scopes = (memberOf(event, 'resourceLogs')?.children ?? []).flatMap((resource) => listed(resource, 'scope_logs'));
  const bodies = scopes.flatMap((scope) => listed(scope, 'log_records')).flatMap(membersOf).filter((member) => is(member, 'body'));
  const node = bodies.length === 1 ? otlpContentOf(bodies[0]) : undefined;
  return node && { node, text: isContainer(node) ? plainJson(bodies[0]) : valueText(node) };
}

/** @param {Json | undefined} value */
const otlpContentOf = (value) => (value ? membersOf(value) : [])
  .findLast((member) => member.token !== 'null' && [...OTLP_SCALARS, 'kvlist_value', 'array_value'].some((type) => is(member, type)));

/**
 * @param {Json | undefined} value
 * @returns {string}
 */
function plainJson(value) {
  const content = otlpContentOf(value);
  if (!content) return '""';
  const values = listed(content, 'values');
  if (is(content, 'array_value')) return `[${values.map(plainJson).join(',')}]`;
  if (is(content, 'kvlist_value')) {
    const pairs = values.filter((pair) => memberOf(pair, 'key')?.token.startsWith('"'));
    return `{${pairs.map((pair) => `${memberOf(pair, 'key')?.token}:${plainJson(memberOf(pair, 'value'))}`).join(',')}}`;
  }
  // OTLP quotes its integers.
  return isContainer(content) || (is(content, 'int_value') && /^"-?(?:0|[1-9]\d*)"$/.test(content.token)) ? valueText(content) : content.token;
}

/** @param {Json} node */
const membersOf = ({ token, children }) => (token === '{' ? children : []);

/** OTLP's keys come in camel case or snake case. @type {(member: Json, name: string) => boolean} */
const is = (member, name) => nameOf(member).replaceAll('_', '').toLowerCase() === name.replaceAll('_', '');

/** The elements of an OTLP object's list. @type {(object: Json, name: string) => Json[]} */
const listed = (object, name) => membersOf(object).flatMap((member) => (is(member, name) ? member.children : []));

/** Half a character cannot be written in a query. @param {string} text */
const fits = (text) => text.length <= FIELD_CHARACTERS_MAX && !/\p{Surrogate}/u.test(text);

/** Whether a query can have this name and value. @param {Field} field */
export const isSelectable = ({ name, value }) => name !== '' && fits(name) && fits(value);

/**
 * What a query calls a field of this name.
 *
 * @param {string} name
 * @param {Field[]} taken
 */
export function labelOf(name, taken) {
  const label = name.replace(/\W/gu, '_').replace(/^\d/, '_$&');
  return RESERVED.includes(label) || taken.some((field) => field.label === label) ? `${label}_extracted` : label;
}
