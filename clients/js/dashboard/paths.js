/**
 * Paths into JSON, as the server's `query/fields/path.rs` reads them: `a[0].b`, `a[*].b`, `["a b"]`.
 *
 * @module
 */

import { isContainer, memberOf, nameOf, parseJson } from './json.js';

/** @import { Json } from './json.js' */

/** @typedef {(string | number)[]} Steps Keys and indexes. */

/** The index that stands for `[*]`. */
export const EACH = -1;
const STEPS_MAX = 32;
/** How many strings within each other a path steps into. */
const STRINGS_MAX = 3;
const STEP = /\["(.*?)"\]|\[(\d+|\*)\]|(?:^|(?!^)\.)([^.[\]",*:=!\p{Cc}]+)/gsuy;
/** A key that is written without brackets. The server trims a path, so a space cannot be at its end. */
const PLAIN_KEY = /^(?! )[\p{L}\p{N}_@#%/() -]+(?<! )$/u;

/**
 * @param {string} path
 * @returns {Steps | undefined} Nothing for an invalid path.
 */
export function parsePath(path) {
  const found = [...path.matchAll(STEP)];
  if (found.length === 0 || found.length > STEPS_MAX || found.map(([text]) => text).join('') !== path) return undefined;
  return found.map(([, quoted, index, key]) => quoted ?? key ?? (index === '*' ? EACH : Number(index)));
}

/**
 * Keys in brackets have no escapes, so some values have no path.
 *
 * @param {Steps} steps
 */
export function formatPath(steps) {
  if (steps.length > STEPS_MAX || steps.some((step) => `${step}`.includes('"]'))) return undefined;
  const parts = steps.map((step) => {
    if (typeof step === 'number') return `[${step === EACH ? '*' : step}]`;
    return PLAIN_KEY.test(step) ? `.${step}` : `["${step}"]`;
  });
  return parts.join('').replace(/^\./, '');
}

/** A column as a heading: one key needs no brackets there, unless they tell it from another column. @param {string} column */
export const titleOf = (column) => column.replace(/^\["((?:(?!"\]).)+)"\]$/s, (path, key) => (/^[\w.@-]+$/.test(key) ? path : key));

/** Splits a list of paths at its commas. @param {string} text */
export const splitPaths = (text) => (text.match(/(?:\[".*?"\]|[^,])+/gs) ?? []).map((path) => path.trim()).filter(Boolean);

/** Whether a query can use this as the name of a label. @param {string} text */
export const isName = (text) => /^[A-Za-z_]\w*$/.test(text);

/**
 * The values at a path, without nulls. A path that goes on at a string steps into the JSON that it holds. Where no nested field
 * has a value, a key with dots stands for several steps: `user.name` finds `{"user.name":…}`. Of several such keys the last counts.
 *
 * @param {Json | undefined} node
 * @param {Steps} steps
 * @param {number} [stringsLeft]
 */
export function valuesAt(node, steps, stringsLeft = STRINGS_MAX) {
  // Each element of an array can have its own form.
  if (steps.includes(EACH)) return reached(node, steps, stringsLeft, true);
  const nested = reached(node, steps, stringsLeft, false);
  return nested.length > 0 || steps.length < 2 ? nested : reached(node, steps, stringsLeft, true).slice(-1);
}

/**
 * @param {Json | undefined} node
 * @param {Steps} steps
 * @param {number} stringsLeft
 * @param {boolean} takesFlatKeys
 * @returns {Json[]}
 */
function reached(node, steps, stringsLeft, takesFlatKeys) {
  if (!node || node.token === 'null') return [];
  if (steps.length === 0) return [node];
  if (node.token.startsWith('"')) return stringsLeft > 0 ? reached(parseJson(valueText(node)), steps, stringsLeft - 1, takesFlatKeys) : [];
  const [step] = steps;
  const within = (/** @type {Json | undefined} */ child, taken = 1) => reached(child, steps.slice(taken), stringsLeft, takesFlatKeys);
  if (typeof step === 'number') return node.token === '[' ? (step === EACH ? node.children : node.children.slice(step, step + 1)).flatMap((child) => within(child)) : [];
  const own = memberOf(node, step);
  if (!takesFlatKeys || node.token !== '{') return within(own);
  return node.children.flatMap((child) => {
    if (child === own) return within(child);
    const parts = child.key?.includes('.') ? nameOf(child).split('.') : [];
    return parts.length > 1 && parts.every((part, at) => part === steps[at]) ? within(child, parts.length) : [];
  });
}

/** A string without its escapes, or any other value as JSON. @type {(node: Json) => string} */
export const valueText = (node) => (node.token.startsWith('"') ? JSON.parse(node.token) : compact(node));

/**
 * @param {Json} node
 * @returns {string}
 */
function compact(node) {
  if (!isContainer(node)) return node.token;
  const members = node.children.map((child) => (child.key === undefined ? '' : `${child.key}:`) + compact(child));
  return `${node.token}${members.join(',')}${node.token === '{' ? '}' : ']'}`;
}
