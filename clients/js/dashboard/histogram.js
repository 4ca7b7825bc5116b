/**
 * The bars above a search's events. A click, a drag or the keyboard selects buckets to zoom into.
 *
 * @module
 */

import { element, fill, part, say } from './elements.js';
import { count, counted, duration, moment, preciseMoment } from './units.js';

/** @import { Bucket } from './buckets.js' */

/** @typedef {{ events: number, link: string }} Future The matches behind the last bar, and where they are shown. */

const BAR_PIXELS_MIN = 9;

/** Draws counts, and reports the range that the user selects. */
export class Histogram {
  #bars = part('histogram-bars');
  #reading = part('histogram-reading');
  /** @type {Bucket[]} */
  #buckets = [];
  #stepMs = 0;
  #summary = '';
  /** @type {{ anchor: number, cursor: number } | undefined} The ends of the selection, in either order. */
  #selection;
  #isDragging = false;
  #zoom;

  /** @param {(startMs: number, endMs: number) => void} zoom */
  constructor(zoom) {
    this.#zoom = zoom;
    this.#bars.addEventListener('pointerdown', (event) => {
      if (event.button !== 0) return;
      this.#bars.setPointerCapture(event.pointerId);
      this.#select(this.#bucketAt(event), false);
      this.#isDragging = true;
    });
    this.#bars.addEventListener('pointermove', (event) => this.#select(this.#bucketAt(event), this.#isDragging));
    this.#bars.addEventListener('pointerup', () => this.#isDragging && this.#zoomIn());
    for (const name of ['pointerleave', 'pointercancel', 'blur']) this.#bars.addEventListener(name, () => this.#deselect());
    this.#bars.addEventListener('keydown', (event) => this.#press(event));
  }

  /** How many bars fit. */
  get bucketsMax() {
    return Math.max(Math.floor(this.#bars.clientWidth / BAR_PIXELS_MIN), 20);
  }

  /** Whether new counts would move the bars under the user's selection. */
  get isInUse() {
    return this.#selection !== undefined;
  }

  /**
   * Shows a text instead of bars.
   *
   * @param {string} text
   */
  clear(text) {
    part('histogram-future').hidden = true;
    this.#draw([], text);
  }

  /**
   * @param {Bucket[]} buckets
   * @param {number} stepMs
   * @param {Future} future
   */
  show(buckets, stepMs, future) {
    this.#stepMs = stepMs;
    const link = part('histogram-future');
    link.hidden = future.events === 0;
    link.setAttribute('href', future.link);
    say(link, `${count(future.events)} dated in the future ${future.events === 1 ? 'is' : 'are'} not in the chart`);
    const total = buckets.reduce((sum, { count }) => sum + count, future.events);
    this.#draw(buckets, `${counted(total, 'matching event')}${total > 0 ? `, ${duration(stepMs)} per bar` : ''}`);
  }

  /**
   * @param {Bucket[]} buckets
   * @param {string} summary
   */
  #draw(buckets, summary) {
    [this.#buckets, this.#summary] = [buckets, summary];
    const most = Math.max(...buckets.map(({ count }) => count), 1);
    fill(this.#bars, ...buckets.map(({ count }) => {
      const bar = element('span');
      // A single match stays visible beside a million.
      bar.style.setProperty('--height', count > 0 ? `max(${(100 * count) / most}%, 2px)` : '0');
      return bar;
    }));
    const edges = buckets.length > 0 ? [buckets[0].startMs, buckets[buckets.length - 1].endMs] : [];
    fill(part('histogram-axis'), ...edges.map((ms) => element('span', {}, this.#format(ms))));
    part('histogram-help').hidden = buckets.every(({ count }) => count === 0);
    this.#deselect();
  }

  /** @param {KeyboardEvent} event */
  #press(event) {
    if (event.altKey || event.ctrlKey || event.metaKey) return;
    const last = this.#buckets.length - 1;
    const cursor = this.#selection?.cursor;
    const target = { ArrowLeft: (cursor ?? last + 1) - 1, ArrowRight: (cursor ?? -1) + 1, Home: 0, End: last }[event.key];
    if (target !== undefined) this.#select(target, event.shiftKey);
    else if (event.key === 'Enter') this.#zoomIn();
    else if (event.key === 'Escape') this.#deselect();
    else return;
    event.preventDefault();
  }

  /** @param {PointerEvent} event */
  #bucketAt({ clientX }) {
    const { left, width } = this.#bars.getBoundingClientRect();
    return Math.floor(((clientX - left) / width) * this.#buckets.length);
  }

  /**
   * @param {number} at
   * @param {boolean} isExtending
   */
  #select(at, isExtending) {
    if (this.#buckets.length === 0) return;
    const cursor = Math.min(Math.max(at, 0), this.#buckets.length - 1);
    this.#selection = { anchor: isExtending ? (this.#selection?.anchor ?? cursor) : cursor, cursor };
    this.#showSelection();
  }

  #deselect() {
    [this.#selection, this.#isDragging] = [undefined, false];
    this.#showSelection();
  }

  #selected() {
    if (!this.#selection) return [];
    const { anchor, cursor } = this.#selection;
    return this.#buckets.slice(Math.min(anchor, cursor), Math.max(anchor, cursor) + 1);
  }

  #showSelection() {
    const selected = this.#selected();
    this.#buckets.forEach((bucket, at) => this.#bars.children[at].classList.toggle('selected', selected.includes(bucket)));
    if (selected.length === 0) {
      say(this.#reading, this.#summary);
      return;
    }
    const [start, end] = [selected[0].startMs, selected[selected.length - 1].endMs].map((ms) => this.#format(ms));
    const total = selected.reduce((sum, { count }) => sum + count, 0);
    say(this.#reading, `${counted(total, 'event')}, ${start} to ${end.replace(start.slice(0, 11), '')}`);
  }

  #zoomIn() {
    const selected = this.#selected();
    this.#deselect();
    if (selected.length > 0) this.#zoom(selected[0].startMs, selected[selected.length - 1].endMs);
  }

  /** @param {number} ms */
  #format(ms) {
    return this.#stepMs < 1_000 ? preciseMoment(ms) : moment(ms);
  }
}
