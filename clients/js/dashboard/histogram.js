/**
 * The bars above a search's events, or the lines of a metric query. A click, a drag or the keyboard selects buckets to zoom into.
 *
 * @module
 */

import { cut, ticksOf } from './buckets.js';
import { element, fill, part, say } from './elements.js';
import { readableText } from './readable.js';
import { count, counted, duration, moment, preciseMoment } from './units.js';

/** @import { Bucket } from './buckets.js' */
/** @import { Group } from './groups.js' */
/** @import { Lines } from './lines.js' */
/** @import { Plan } from './steps.js' */

/** @typedef {{ events: number, link: string }} Future The matches behind the last bar, and where they are shown. */

const BAR_PIXELS_MIN = 9;
/** The room for a label of the time axis, and for the longer ones at its ends. */
const [TICK_PIXELS, EDGE_PIXELS] = [90, 140];
/** Ticks in a row of their own may stand closer. */
const STACKED_TICK_PIXELS = 70;
const HALF_DAY_MS = 43_200_000;
const compact = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 });

/** Draws counts, and reports the range that the user selects. */
export class Histogram {
  #bars = part('histogram-bars');
  #reading = part('histogram-reading');
  /** @type {Bucket[]} */
  #buckets = [];
  /** @type {Group[]} */
  #groups = [];
  /** @type {Lines | undefined} Drawn instead of bars. The buckets are then the steps, and count nothing. */
  #lines;
  /** Marks the selection among lines. */
  #band = element('div', { class: 'band' });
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
    new ResizeObserver(() => this.#drawTimes()).observe(this.#bars);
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
    for (const name of ['future', 'behind']) part(`histogram-${name}`).hidden = true;
    this.#draw([], text);
  }

  /**
   * @param {Bucket[]} buckets
   * @param {number} stepMs
   * @param {Future} future
   */
  show(buckets, stepMs, future) {
    this.#stepMs = stepMs;
    part('histogram-behind').hidden = true;
    const link = part('histogram-future');
    link.hidden = future.events === 0;
    link.setAttribute('href', future.link);
    say(link, `${count(future.events)} dated in the future ${future.events === 1 ? 'is' : 'are'} not in the chart`);
    const total = buckets.reduce((sum, { count }) => sum + count, future.events);
    this.#draw(buckets, `${counted(total, 'matching event')}${total > 0 ? `, ${duration(stepMs)} per bar` : ''}`);
  }

  /** Says that the rows have events which the bars lack, until the bars are drawn again. */
  markBehind() {
    part('histogram-behind').hidden = false;
  }

  /**
   * @param {Plan} plan
   * @param {Lines} lines
   */
  plot({ steps, stepMs }, lines) {
    [this.#buckets, this.#stepMs, this.#summary, this.#lines] = [steps.map((step) => ({ ...step, count: 0 })), stepMs, lines.summary, lines];
    fill(part('histogram-scale'), ...lines.marks.map((mark) => element('span', {}, mark)));
    fill(this.#bars, this.#band, lines.draw());
    this.#bars.setAttribute('aria-label', 'Values over time');
    this.#drawTimes();
    part('histogram-help').hidden = false;
    this.#deselect();
  }

  /**
   * Splits the bars, and shows a legend.
   *
   * @param {string} title
   * @param {Group[]} groups
   */
  split(title, groups) {
    this.#groups = groups;
    this.#summary += `, by ${title}`;
    [...this.#bars.children].forEach((bar, at) => {
      const total = groups.reduce((sum, { counts }) => sum + counts[at], 0) || 1;
      let below = 0;
      const stops = groups.map((group, index) => {
        below += group.counts[at];
        return `${colourOf(group, index)} 0 ${(100 * below) / total}%`;
      });
      /** @type {HTMLElement} */ (bar).style.setProperty('--fill', `linear-gradient(to top, ${stops})`);
    });
    this.#showSelection();
  }

  /** The legend counts the selected buckets, or else all. @param {Bucket[]} selected */
  #drawLegend(selected) {
    fill(part('histogram-legend'), ...this.#groups.map((group, index) => {
      const { name, counts } = group;
      const events = counts.reduce((sum, own, at) => (selected.length === 0 || selected.includes(this.#buckets[at]) ? sum + own : sum), 0);
      const shown = name ? readableText(name.slice(0, 200)) : element('em', {}, name === '' ? '(none)' : 'Other');
      const item = element('li', {}, shown, ' ', element('strong', {}, count(events)));
      item.style.setProperty('--fill', colourOf(group, index));
      return item;
    }));
  }

  /**
   * @param {Bucket[]} buckets
   * @param {string} summary
   */
  #draw(buckets, summary) {
    [this.#buckets, this.#summary, this.#groups, this.#lines] = [buckets, summary, [], undefined];
    this.#bars.setAttribute('aria-label', 'Matching events over time');
    const most = Math.max(...buckets.map(({ count }) => count), 0);
    const top = scaleTop(most);
    fill(part('histogram-scale'), ...(most > 0 ? [top, top / 2, 0] : []).map((events) => element('span', {}, compact.format(events))));
    fill(this.#bars, ...buckets.map(({ count }) => {
      const bar = element('span');
      // A single match stays visible beside a million.
      bar.style.setProperty('--height', count > 0 ? `max(${(100 * count) / top}%, 2px)` : '0');
      return bar;
    }));
    this.#drawTimes();
    part('histogram-help').hidden = most === 0;
    this.#deselect();
  }

  /** The ends of the range in full, and as many round times between them as fit. */
  #drawTimes() {
    const [buckets, width] = [this.#buckets, this.#bars.clientWidth];
    if (buckets.length === 0 || width === 0) {
      fill(part('histogram-axis'));
      return;
    }
    // Steps begin with the range, and so at no round times.
    const { buckets: round, stepMs } = this.#lines ? cut(buckets[0].startMs, buckets[buckets.length - 1].endMs, this.bucketsMax) : { buckets, stepMs: this.#stepMs };
    // On a phone, the two ends would leave no room for ticks, so they get a row of their own below lines.
    const isStacked = Boolean(this.#lines) && width < 2 * (EDGE_PIXELS + TICK_PIXELS);
    part('histogram-axis').classList.toggle('stacked', isStacked);
    const ticks = ticksOf(round, stepMs, ((isStacked ? STACKED_TICK_PIXELS : TICK_PIXELS) * round.length) / width)
      .map(({ at, ms, isDay }) => ({ share: this.#lines?.shareOf(ms) ?? at / buckets.length, ms, isDay }))
      .filter(({ share }) => Math.min(share, 1 - share) * width >= (isStacked ? STACKED_TICK_PIXELS / 2 : EDGE_PIXELS + TICK_PIXELS / 2))
      .map(({ share, ms, isDay }) => {
        // Once the clocks have changed, a day's bar begins an hour before or after midnight.
        const label = isDay ? moment(ms + HALF_DAY_MS).slice(0, 10) : (stepMs < 1_000 ? preciseMoment : moment)(ms).slice(11).replace(stepMs >= 10_000 ? /:00$/ : /\.000$/, '');
        const tick = element('span', { class: 'tick' }, label);
        tick.style.setProperty('left', `${100 * share}%`);
        return tick;
      });
    const [start, end] = [buckets[0].startMs, buckets[buckets.length - 1].endMs].map((ms) => element('span', {}, this.#format(ms)));
    fill(part('histogram-axis'), start, ...ticks, end);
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
    const [share, buckets] = [(clientX - left) / width, this.#buckets];
    // A short last step is drawn narrower, and a short bar is not.
    return Math.floor(share * (this.#lines ? (buckets[buckets.length - 1].endMs - buckets[0].startMs) / this.#stepMs : buckets.length));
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
    if (this.#lines) {
      this.#markSteps(this.#lines, selected);
    } else {
      this.#buckets.forEach((bucket, at) => this.#bars.children[at].classList.toggle('selected', selected.includes(bucket)));
      this.#drawLegend(selected);
    }
    if (selected.length === 0) {
      say(this.#reading, this.#summary);
      return;
    }
    const [start, end] = [selected[0].startMs, selected[selected.length - 1].endMs].map((ms) => this.#format(ms));
    const total = selected.reduce((sum, { count }) => sum + count, 0);
    say(this.#reading, `${this.#lines ? '' : `${counted(total, 'event')}, `}${start} to ${end.replace(start.slice(0, 11), '')}`);
  }

  /**
   * @param {Lines} lines
   * @param {Bucket[]} selected
   */
  #markSteps(lines, selected) {
    const steps = selected.length > 0 ? selected : this.#buckets;
    const first = this.#buckets.indexOf(steps[0]);
    fill(part('histogram-legend'), ...lines.legend(first, first + steps.length - 1));
    this.#band.hidden = selected.length === 0;
    this.#band.style.setProperty('left', `${100 * lines.shareOf(steps[0].startMs)}%`);
    this.#band.style.setProperty('right', `${100 * (1 - lines.shareOf(steps[steps.length - 1].endMs))}%`);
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

/** A round number that no bar exceeds, and whose half is whole. @param {number} most */
function scaleTop(most) {
  const unit = 10 ** Math.floor(Math.log10(Math.max(most, 1)));
  return [1, 1.2, 1.6, 2, 3, 4, 5, 6, 8, 10].map((times) => Math.round(times * unit)).find((top) => top >= most && top % 2 === 0) ?? most;
}

/** @type {(group: Group, index: number) => string} */
const colourOf = ({ name }, index) => `var(--group-${name === undefined ? 'other' : index})`;
