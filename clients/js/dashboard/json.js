/**
 * JSON as it was written. `JSON.parse` alone would round large numbers, reorder numeric keys and drop duplicate ones.
 *
 * @module
 */

/** Deeper JSON is shown as plain text: its indentation would grow quadratically. */
const DEPTH_MAX = 64;
const TOKEN = /"(?:[^"\\]|\\.)*"|[[\]{}]|[^\s"[\]{},:]+/g;

/**
 * @typedef {object} Json
 * @property {string} token A scalar exactly as written, or `{` or `[`.
 * @property {string} [key] In an object, the member's name exactly as written, with its quotes.
 * @property {Json[]} children
 */

/**
 * The tree of a JSON object or array; nothing for other text.
 *
 * @param {string} text
 * @returns {Json | undefined}
 */
export function parseJson(text) {
  try {
    if (!(JSON.parse(text) instanceof Object)) return undefined;
  } catch {
    return undefined;
  }
  /** @type {Json[]} */
  const open = [{ token: '[', children: [] }];
  /** @type {string | undefined} */
  let key;
  for (const [token] of text.matchAll(TOKEN)) {
    const parent = open[open.length - 1];
    if (token === '}' || token === ']') {
      open.pop();
    } else if (parent.token === '{' && key === undefined) {
      key = token;
    } else {
      const node = { token, key, children: [] };
      key = undefined;
      parent.children.push(node);
      if (isContainer(node) && open.push(node) > DEPTH_MAX) return undefined;
    }
  }
  return open[0].children[0];
}

/** @param {Json} node */
export const isContainer = ({ token }) => token === '{' || token === '[';

/**
 * A member's name with its escapes decoded.
 *
 * @param {Json} node
 * @returns {string}
 */
export const nameOf = ({ key = '""' }) => (key.includes('\\') ? JSON.parse(key) : key.slice(1, -1));

/**
 * An object's member of this name. Of duplicates it is the last one, as in queries.
 *
 * @param {Json | undefined} node
 * @param {string} name
 */
export const memberOf = (node, name) => (node?.token === '{' ? node.children.findLast((child) => nameOf(child) === name) : undefined);
