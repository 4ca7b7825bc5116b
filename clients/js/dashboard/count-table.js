/**
 * The tables of a metric query: a row for each group, or for each group and step.
 *
 * @module
 */

import { element, fill, part, time } from './elements.js';
import { labelOf } from './groups.js';
import { readableText } from './readable.js';
import { count, counted, precise, timeZone } from './units.js';

/** @import { Plan, Series } from './steps.js' */

/**
 * @typedef {object} Shown
 * @property {string} said How many rows are shown.
 * @property {() => string[][]} table All rows, with their heading, for a download.
 */

const ROWS_MAX = 1_000;

/**
 * Shows the largest groups.
 *
 * @param {{ labels: { [name: string]: string }, value: number }[]} counts
 * @returns {Shown}
 */
export function showCountTable(counts) {
  const shown = counts.sort(largestFirst).slice(0, ROWS_MAX);
  const names = namesOf(counts);
  fill(part('events-counts'),
    element('thead', {}, element('tr', {}, ...labelHeadings(names), valueHeading())),
    element('tbody', {}, ...shown.map(({ labels, value }) => element('tr', {}, ...labelCells(names, labels), valueCell(value)))),
  );
  part('events-counts').hidden = counts.length === 0;
  return {
    said: `${shown.length < counts.length ? `The largest ${count(shown.length)} of ` : ''}${counted(counts.length, 'group')}`,
    table: () => [[...names, 'value'], ...counts.map(({ labels, value }) => [...names.map((name) => labelOf(labels, name)), `${value}`])],
  };
}

/**
 * Shows the values of the newest or the oldest steps, in the columns of `scribe search`.
 *
 * @param {Plan} plan
 * @param {Series[]} series
 * @param {'asc' | 'desc'} order
 * @returns {Shown}
 */
export function showStepTable({ steps }, series, order) {
  const rows = series.flatMap(({ labels, values }) => [...values].map(([at, value]) => ({ startMs: steps[at].startMs, labels, value })));
  rows.sort((one, other) => (order === 'asc' ? 1 : -1) * (one.startMs - other.startMs) || largestFirst(one, other));
  const [shown, names] = [rows.slice(0, ROWS_MAX), namesOf(series)];
  fill(part('events-steps'),
    element('thead', {}, element('tr', {}, element('th', {}, `Start (${timeZone()})`), valueHeading(), ...labelHeadings(names))),
    element('tbody', {}, ...shown.map(({ startMs, labels, value }) => element('tr', {}, element('td', {}, time(startMs)), valueCell(value), ...labelCells(names, labels)))),
  );
  part('events-steps').hidden = rows.length === 0;
  return {
    said: `${shown.length < rows.length ? `The ${order === 'asc' ? 'oldest' : 'newest'} ${count(shown.length)} of ` : ''}${counted(rows.length, 'value')}`,
    table: () => [
      ['start', 'value', ...names],
      ...rows.map(({ startMs, labels, value }) => [new Date(startMs).toISOString(), `${value}`, ...names.map((name) => labelOf(labels, name))]),
    ],
  };
}

/** @param {number} value */
const rank = (value) => (Number.isNaN(value) ? -Infinity : value);

/** @type {(one: { value: number }, other: { value: number }) => number} */
const largestFirst = (one, other) => rank(other.value) - rank(one.value) || 0;

/** @param {Pick<Series, 'labels'>[]} groups */
const namesOf = (groups) => [...new Set(groups.flatMap(({ labels }) => Object.keys(labels)))].sort();

/** @param {string[]} names */
const labelHeadings = (names) => names.map((name) => element('th', {}, name));

/** @type {(names: string[], labels: Series['labels']) => HTMLElement[]} */
const labelCells = (names, labels) => names.map((name) => element('td', {}, readableText(labelOf(labels, name))));

const valueHeading = () => element('th', { class: 'number' }, 'Value');

/** The title has every digit, as the download has. @param {number} value */
const valueCell = (value) => element('td', { class: 'number', title: `${value}` }, precise(value));
