/**
 * Draws JSON with one value on each line. Only the white space between tokens differs from what is stored.
 *
 * @module
 */

import { element } from './elements.js';
import { isContainer } from './json.js';
import { readableText, readableToken } from './readable.js';

/** @import { Json } from './json.js' */

/**
 * @param {Json} root
 * @param {(scalar: Json, shown: Node) => Node[]} [decorated] Gives a value as it is shown, and what follows its comma.
 */
export function indented(root, decorated = (_, shown) => [shown]) {
  const lines = element('pre', { class: 'json', tabindex: '0' });
  /** @type {(depth: number, ...parts: (Node | string)[]) => void} */
  const line = (depth, ...parts) => {
    const made = element('span', { class: 'line' }, '  '.repeat(depth), ...parts, '\n');
    // The style sheet aligns the wrapped rest of a long line by this.
    made.style.setProperty('--depth', `${depth}`);
    lines.append(made);
  };
  /** @type {(node: Json, depth: number, comma: string) => void} */
  const draw = (node, depth, comma) => {
    const { token, key, children } = node;
    const name = key === undefined ? [] : [element('span', { class: 'quiet' }, readableText(key)), ': '];
    const close = token === '{' ? '}' : ']';
    if (!isContainer(node)) {
      const [value, ...after] = decorated(node, readableToken(token));
      line(depth, ...name, value, comma, ...after);
    } else if (children.length === 0) {
      line(depth, ...name, token + close + comma);
    } else {
      line(depth, ...name, token);
      children.forEach((child, at) => draw(child, depth + 1, at + 1 < children.length ? ',' : ''));
      line(depth, close + comma);
    }
  };
  draw(root, 0, '');
  return lines;
}
