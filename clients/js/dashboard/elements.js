/**
 * Parts of the page, made and changed. What is given is text and stays text: there is no way here for markup.
 *
 * @module
 */

import { moment } from './units.js';

/** @typedef {Node | string | number | null | undefined | false} Part Nothing and false are left out. */

/**
 * @param {string} name
 * @param {{ [name: string]: string | boolean | EventListener | undefined }} [attributes] Functions listen to the event of that
 *   name; false and undefined are left out.
 * @param {...Part} parts
 * @returns {HTMLElement}
 */
export function element(name, attributes = {}, ...parts) {
  const made = document.createElement(name);
  for (const [attribute, value] of Object.entries(attributes)) {
    if (typeof value === 'function') made.addEventListener(attribute, value);
    else if (value !== undefined && value !== false) made.setAttribute(attribute, value === true ? '' : value);
  }
  made.append(...there(parts));
  return made;
}

/**
 * An element of SVG.
 *
 * @param {string} name
 * @param {{ [name: string]: string }} [attributes]
 */
export function shape(name, attributes = {}) {
  const made = document.createElementNS('http://www.w3.org/2000/svg', name);
  for (const [attribute, value] of Object.entries(attributes)) made.setAttribute(attribute, value);
  return made;
}

/**
 * A moment by the clock of whoever looks; pointed at, in UTC, as logs have it.
 *
 * @param {number} ms
 * @param {(ms: number) => string} [format]
 */
export function time(ms, format = moment) {
  const at = new Date(ms);
  return element('time', { title: Number.isNaN(at.getTime()) ? undefined : at.toISOString() }, format(ms));
}

/**
 * The element that the page has under this id.
 *
 * @param {string} id
 */
export function part(id) {
  const found = document.getElementById(id);
  if (!found) throw new Error(`the page has no ${id}`);
  return found;
}

/**
 * Puts these parts into an element, and nothing else.
 *
 * @param {Element} into
 * @param {...Part} parts
 */
export const fill = (into, ...parts) => into.replaceChildren(...there(parts));

/**
 * Changes a text if it is another one: whoever has marked it keeps the mark, and nothing is drawn anew.
 *
 * @param {Element} into
 * @param {string} text
 */
export function say(into, text) {
  if (into.textContent !== text) into.textContent = text;
}

/**
 * Changes what an element is, for the style sheet.
 *
 * @param {Element} of
 * @param {string} name
 * @param {string} value
 */
export function mark(of, name, value) {
  if (of.getAttribute(`data-${name}`) !== value) of.setAttribute(`data-${name}`, value);
}

/**
 * A button whose sign is drawn by the style sheet, and so is not copied with the text around it.
 *
 * @param {string} icon
 * @param {string} title
 * @param {() => void} click
 */
export const iconButton = (icon, title, click) => element('button', { type: 'button', 'data-icon': icon, title, 'aria-label': title, click });

/**
 * Has the browser save a file.
 *
 * @param {Blob} blob
 * @param {string} name
 */
export function save(blob, name) {
  const url = URL.createObjectURL(blob);
  element('a', { href: url, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(url), 60_000);
}

/** @param {Part[]} parts */
const there = (parts) =>
  parts.filter((one) => one !== null && one !== undefined && one !== false).map((one) => (typeof one === 'number' ? `${one}` : one));
