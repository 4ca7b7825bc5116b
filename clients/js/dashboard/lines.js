/**
 * The series of a metric query as lines, with their scale and legend. The frame, the time axis and the selection are the histogram's.
 *
 * @module
 */

import { element, shape } from './elements.js';
import { labelOf } from './groups.js';
import { readableText } from './readable.js';
import { count, counted, duration, rounded, UNKNOWN } from './units.js';

/** @import { Plan, Series } from './steps.js' */

/** As many as the style sheet has colours. */
const COLOURS = 7;
/** With more steps, only a value without neighbours gets a dot. */
const DOTTED_STEPS_MAX = 50;
/** More grey lines than this would only fill the picture. */
const GREY_MAX = 100;
/** Both sides of the drawing, which is stretched to its frame. */
const SIZE = 1_000;

/** One answer, ready to be drawn. */
export class Lines {
  #plan;
  /** The highest first. */
  #series;
  /** The labels that tell the series apart. */
  #names;
  #scale;

  /**
   * @param {Plan} plan
   * @param {Series[]} series
   */
  constructor(plan, series) {
    this.#plan = plan;
    const extents = series.map((own) => ({ own, ...extentOf(own.values.values()) }));
    const size = (/** @type {{ least: number, most: number }} */ { least, most }) => Math.max(most, -least, -1);
    this.#series = extents.sort((one, other) => size(other) - size(one)).map(({ own }) => own);
    const names = [...new Set(series.flatMap(({ labels }) => Object.keys(labels)))].sort();
    this.#names = names.filter((name) => series.length === 1 || series.some(({ labels }) => labelOf(labels, name) !== labelOf(series[0].labels, name)));
    const { least, most } = extentOf(extents.flatMap((extent) => [extent.least, extent.most]));
    this.#scale = scaleOf(least, most);
  }

  /** What the graph shows, and what it cannot. */
  get summary() {
    const { steps, stepMs } = this.#plan;
    const odd = this.#series.reduce((sum, { values }) => sum + [...values.values()].filter((value) => !Number.isFinite(value)).length, 0);
    const by = this.#names.length > 0 ? `, by ${this.#names.join(', ')}` : '';
    const undrawn = odd > 0 ? `; ${counted(odd, 'value')} ${odd === 1 ? 'is' : 'are'} NaN or infinite, and only in the table` : '';
    return `${count(this.#series.length)} series in ${counted(steps.length, 'step')} of ${duration(stepMs)}${by}${undrawn}`;
  }

  /** The labels of the scale, from the top. */
  get marks() {
    const largest = Math.max(...this.#scale.map(Math.abs));
    const notation = largest >= 1e15 || largest < 1e-4 ? 'scientific' : 'compact';
    const format = new Intl.NumberFormat('en', { notation, maximumSignificantDigits: 3 });
    return this.#scale.map((value) => (value === 0 ? '0' : format.format(value))).reverse();
  }

  /** Where a time lies in the frame, from 0 to 1. @param {number} ms */
  shareOf(ms) {
    const { steps } = this.#plan;
    return (ms - steps[0].startMs) / (steps[steps.length - 1].endMs - steps[0].startMs);
  }

  draw() {
    const { steps } = this.#plan;
    const isDense = steps.length > DOTTED_STEPS_MAX;
    const drawing = shape('svg', { class: isDense ? 'dense' : '', viewBox: `0 0 ${SIZE} ${SIZE}`, preserveAspectRatio: 'none', 'aria-hidden': 'true' });
    for (const value of this.#scale) drawing.append(shape('path', { class: value === 0 ? 'zero' : 'grid', d: `M0 ${this.#yOf(value)}H${SIZE}` }));
    // The coloured lines lie on top.
    for (const [index, { values }] of [...this.#series.slice(0, COLOURS + GREY_MAX).entries()].reverse()) {
      let [line, dots] = ['', ''];
      const has = (/** @type {number} */ at) => Number.isFinite(values.get(at));
      for (const [at, value] of values) {
        if (!has(at)) continue;
        const { startMs, endMs } = steps[at];
        const point = `${(SIZE * this.shareOf((startMs + endMs) / 2)).toFixed(2)} ${this.#yOf(value)}`;
        // The value of an only step is a level line over the range.
        line += steps.length === 1 ? `M0 ${this.#yOf(value)}H${SIZE}` : `${has(at - 1) ? 'L' : 'M'}${point}`;
        if ((index < COLOURS && !isDense) || !(has(at - 1) || has(at + 1))) dots += `M${point}h0`;
      }
      const group = shape('g', { class: index < COLOURS ? 'series' : 'series other' });
      group.style.setProperty('--fill', colourOf(index));
      group.append(shape('path', { class: 'line', d: line }), shape('path', { class: 'dots', d: dots }));
      drawing.append(group);
    }
    return drawing;
  }

  /**
   * Each coloured series with its value in one step, or its lowest and highest in several.
   *
   * @param {number} first The index of a step.
   * @param {number} last
   */
  legend(first, last) {
    const items = this.#series.slice(0, COLOURS).map(({ labels, values }) => {
      const selected = [...values].filter(([at]) => at >= first && at <= last).map(([, value]) => value);
      const { least, most } = extentOf(selected);
      const ends = least <= most ? [least, most] : selected.slice(0, 1);
      const name = this.#names.map((label) => labelOf(labels, label) || '(none)').join(', ');
      return element('li', {}, name ? readableText(name.slice(0, 200)) : 'Value', ' ', element('strong', {}, [...new Set(ends.map(rounded))].join(' to ') || UNKNOWN));
    });
    const others = this.#series.length - COLOURS;
    if (others > 0) items.push(element('li', {}, element('em', {}, `${count(others)} more${others > GREY_MAX ? `, of which ${GREY_MAX} are drawn` : ''}`)));
    items.forEach((item, index) => item.style.setProperty('--fill', colourOf(index)));
    return items;
  }

  /** @param {number} value */
  #yOf(value) {
    const [bottom, top] = [this.#scale[0], this.#scale[this.#scale.length - 1]];
    // The difference of two huge values may be infinite, but not that of their halves.
    return (SIZE * ((top / 2 - value / 2) / (top / 2 - bottom / 2))).toFixed(1);
  }
}

/** The lowest and the highest finite value. Without any, `least` is above `most`. @param {Iterable<number>} values */
function extentOf(values) {
  let [least, most] = [Infinity, -Infinity];
  for (const value of values) {
    if (Number.isFinite(value)) [least, most] = [Math.min(least, value), Math.max(most, value)];
  }
  return { least, most };
}

/**
 * Evenly spaced round numbers, rising, that include 0 and enclose the values.
 *
 * @param {number} least
 * @param {number} most
 * @returns {number[]}
 */
export function scaleOf(least, most) {
  const [low, high] = [Math.min(least, 0), Math.max(most, 0)];
  if (low === high) return [0, 1];
  const rough = high / 4 - low / 4;
  const gap = [1, 2, 2.5, 5, 10].map((times) => times * 10 ** Math.floor(Math.log10(rough))).find((round) => round >= rough) ?? rough;
  const [first, last] = [Math.floor(low / gap), Math.ceil(high / gap)];
  // Next to the largest and the smallest floats there are no round numbers.
  if (!Number.isFinite(first * gap) || !Number.isFinite(last * gap)) return [low, high];
  return Array.from({ length: last - first + 1 }, (_, at) => (first + at) * gap);
}

/** @param {number} index */
const colourOf = (index) => `var(--group-${index < COLOURS ? index : 'other'})`;
