/**
 * One number as a line over the time that has data, an hour at most.
 *
 * @module
 */

import { element, say, shape } from './elements.js';
import { duration, moment, UNKNOWN } from './units.js';

const [WIDTH, HEIGHT] = [360, 60];

/**
 * @typedef {object} Line
 * @property {number[]} values Oldest first; the last one is of now.
 * @property {number} everyMs
 * @property {number} ageMs Of the last one.
 */

/** A chart with its heading and what it reads at one moment. */
export class Chart {
  #format;
  #reading = element('output', {}, UNKNOWN);
  #most = element('p', { class: 'most' });
  #ticks = [element('span'), element('span'), element('span')];
  #path = shape('path');
  #cursor = shape('path', { class: 'cursor' });
  /** @type {Line} */
  #line = { values: [], everyMs: 0, ageMs: 0 };
  /** @type {number | undefined} Which value is looked at, counted from the last. */
  #back;
  element;

  /**
   * @param {string} name
   * @param {'cluster' | 'this node'} scope What the number covers.
   * @param {(value: number) => string} format
   */
  constructor(name, scope, format) {
    this.#format = format;
    const drawing = shape('svg', { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: 'none', 'aria-hidden': 'true' });
    drawing.append(this.#path, this.#cursor);
    const caption = element('figcaption', {}, name, element('span', { class: 'scope' }, scope));
    const axis = element('p', { class: 'axis' }, ...this.#ticks);
    this.element = element('figure', { tabindex: '0' }, caption, this.#reading, this.#most, drawing, axis);
    drawing.addEventListener('pointermove', (event) => {
      const { left, width } = drawing.getBoundingClientRect();
      this.#look(Math.round((1 - (event.clientX - left) / width) * (this.#line.values.length - 1)));
    });
    this.element.addEventListener('keydown', ({ key }) => {
      const step = { ArrowLeft: 1, ArrowRight: -1 }[key];
      if (step) this.#look((this.#back ?? 0) + step);
    });
    for (const leaving of ['pointerleave', 'blur']) this.element.addEventListener(leaving, () => this.#look(undefined));
  }

  /** @param {Line} line */
  show(line) {
    this.#line = line;
    const { values, everyMs, ageMs } = line;
    const most = Math.max(...values, 0);
    const points = values.map((value, at) => `${this.#xOf(values.length - 1 - at)} ${(HEIGHT - 1 - (value / (most || 1)) * (HEIGHT - 3)).toFixed(1)}`);
    // A single sample is a level line over its interval.
    this.#path.setAttribute('d', points.length > 0 ? `M${points.join('L')}${points.length === 1 ? 'H0' : ''}` : '');
    const spanMs = Math.max(values.length - 1, 1) * everyMs;
    this.#ticks.forEach((tick, at) => {
      const [, clock] = moment(Date.now() - ageMs - spanMs * (1 - at / 2)).split(' ');
      say(tick, values.length > 0 ? clock : '');
    });
    say(this.#most, most > 0 ? `peak ${this.#format(most)}` : '');
    this.#read();
  }

  /** @param {number} back Samples before the last one. */
  #xOf(back) {
    return (WIDTH * (1 - back / Math.max(this.#line.values.length - 1, 1))).toFixed(1);
  }

  /** @param {number | undefined} back */
  #look(back) {
    this.#back = back === undefined ? undefined : Math.max(Math.min(back, this.#line.values.length - 1), 0);
    this.#cursor.setAttribute('d', this.#back === undefined ? '' : `M${this.#xOf(this.#back)} 0V${HEIGHT}`);
    this.#read();
  }

  #read() {
    const { values, everyMs, ageMs } = this.#line;
    const value = values[values.length - 1 - (this.#back ?? 0)];
    if (value === undefined) return;
    const age = (this.#back ?? 0) * everyMs + ageMs;
    say(this.#reading, this.#back === undefined ? this.#format(value) : `${this.#format(value)}, ${duration(age)} ago`);
  }
}
