/**
 * The table of a metric query's groups.
 *
 * @module
 */

import { offerDownload } from './download.js';
import { element, fill, part } from './elements.js';
import { labelOf } from './groups.js';
import { readableText } from './readable.js';
import { count, counted } from './units.js';

const GROUPS_MAX = 1_000;

/**
 * Shows the largest groups, and offers all for download.
 *
 * @param {{ labels: { [name: string]: string }, value: number }[]} counts
 * @returns {string} How many are shown.
 */
export function showCountTable(counts) {
  const rank = (/** @type {number} */ value) => (Number.isNaN(value) ? -Infinity : value);
  const shown = counts.sort((one, other) => rank(other.value) - rank(one.value)).slice(0, GROUPS_MAX);
  const names = [...new Set(counts.flatMap(({ labels }) => Object.keys(labels)))].sort();
  fill(part('events-counts'),
    element('thead', {}, element('tr', {}, ...names.map((name) => element('th', {}, name)), element('th', { class: 'number' }, 'Value'))),
    element('tbody', {}, ...shown.map(({ labels, value }) => element('tr', {},
      ...names.map((name) => element('td', {}, readableText(labelOf(labels, name)))),
      element('td', { class: 'number' }, Number.isInteger(value) ? count(value) : `${value}`),
    ))),
  );
  offerDownload({ table: [[...names, 'value'], ...counts.map(({ labels, value }) => [...names.map((name) => labelOf(labels, name)), `${value}`])] });
  part('events-counts').hidden = counts.length === 0;
  return `${shown.length < counts.length ? `The largest ${count(shown.length)} of ` : ''}${counted(counts.length, 'group')}`;
}
