/**
 * The search view: the events that the address selects with their histogram, the events around one, or a table of counts.
 *
 * @module
 */

import { readCounts } from '../src/counts.js';
import { ScribeError, ServerError } from '../src/errors.js';
import { readJson } from '../src/records.js';
import { toMs } from '../src/times.js';
import { countInto, cut } from './buckets.js';
import { element, fill, part, say } from './elements.js';
import { whyEmpty } from './empty.js';
import { EventRows } from './event-rows.js';
import { Histogram } from './histogram.js';
import { pauseAfter, sleepVisibly } from './live.js';
import { linkTo } from './place.js';
import { containing, kindOf, toLogQl } from './query.js';
import { readableText } from './readable.js';
import { beginForm, fillForm, goTo, offerTimes, searchOfAddress, suggestStreams } from './search-form.js';
import { findEdgeMs, findEvents, joined, ROWS_MAX } from './tail.js';
import { hasTimeField } from './time-fields.js';
import { count, counted, moment } from './units.js';

/** @import { Search } from './search-form.js' */
/** @import { Server } from './server.js' */
/** @import { Get, Question, Tail } from './tail.js' */

/**
 * @typedef {object} Run One search, from its start until it is stopped or the user navigates away.
 * @property {Search} search
 * @property {Question} question
 * @property {{ sinceMs?: number, untilMs?: number }} times
 * @property {Get} get Has no timeout: the user stops what takes too long.
 * @property {AbortSignal} signal
 * @property {EventRows} rows
 */

const POLL_PAUSE_MS = 1_000;
const RECOUNT_PAUSE_MS = 5_000;
/** A live tail waits so many times as long as a count took before it counts again. */
const RECOUNT_PAUSE_FACTOR = 20;
/** A live tail by time waits so many times as long as it took to read its page again. */
const REREAD_PAUSE_FACTOR = 5;
const FIRST_PAGE = { to: undefined, cursor: undefined };
const AROUND = 20;
const GROUPS_MAX = 1_000;

const histogram = new Histogram((startMs, endMs) => goTo({ ...searchOfAddress(), since: utc(startMs), until: utc(endMs), ...FIRST_PAGE }));
let stopper = new AbortController();
/** The search without its page. */
let shownSearch = '';
/** Whether the histogram is that of `shownSearch`, so that turning a page does not count again. */
let isCounted = false;

/** Listens to the form and to Stop. */
export function beginEvents() {
  beginForm();
  part('events-stop').addEventListener('click', () => stopper.abort());
}

/**
 * Runs the search of the address, and follows it unless its range has an end.
 *
 * @param {Server} server
 * @param {AbortSignal} left Aborted when the user navigates away.
 */
export async function showEvents(server, left) {
  const search = searchOfAddress();
  stopper = new AbortController();
  const signal = AbortSignal.any([left, stopper.signal]);
  const query = search.around === undefined ? toLogQl(search.q, search.stream) : containing('', search.stream);
  const isMetric = kindOf(query) === 'metric';
  reset(search, !isMetric && search.around === undefined);
  const rows = new EventRows(search, query);
  server.json('/api/v1/events?limit=1000&consistency=stale').then(
    ({ streams }) => suggestStreams(streams.map((/** @type {{ stream: string }} */ { stream }) => stream)),
    () => suggestStreams([]),
  );
  try {
    fillForm(search, {});
    const [sinceMs, untilMs] = [search.since, search.until].map(readTime);
    fillForm(search, { sinceMs, untilMs });
    /** @type {Get} */
    const get = (path) => server.get(path, {}, signal);
    /** @type {Run} */
    const run = { search, question: await questionOf(get, search, query), times: { sinceMs, untilMs }, get, signal, rows };
    if (search.around !== undefined) await showAround(run, search.around);
    else if (isMetric) await showCounts(run);
    else await showMatches(run, server);
  } catch (error) {
    if (left.aborted) return;
    if (signal.aborted) {
      say(part('events-said'), part('events-said').textContent.replace(/^(?:Searching|Live tail)(?:…$|(?=:))/, 'Stopped'));
      if (!isCounted) histogram.clear('Stopped before the events were counted.');
    } else {
      showError(error);
      say(part('events-said'), '');
      part('histogram').hidden = true;
    }
  }
  if (!left.aborted) part('events-running').hidden = true;
}

/**
 * @param {Get} get
 * @param {Search} search
 * @param {string} query
 * @returns {Promise<Question>}
 */
async function questionOf(get, { q, by, around }, query) {
  // A search by arrival needs no settings, and so works even if they cannot be read.
  const hasChoice = around === undefined && (by === 'arrival' || (await hasTimeField(get, query)));
  offerTimes(hasChoice);
  // Plain text also has to find an id in the labels and metadata of a push.
  return { query, view: kindOf(q) === 'text' ? 'stored' : 'line', by: by ?? (hasChoice ? 'time' : 'arrival') };
}

/**
 * @param {Run} run
 * @param {Server} server
 */
async function showMatches(run, server) {
  const { search, question, times, get, rows } = run;
  const since = utc(times.sinceMs);
  const cursor = question.by === 'time' ? search.cursor : undefined;
  const first = await findEvents(get, { ...question, order: 'desc', since, until: utc(times.untilMs), to: search.to, cursor }, ROWS_MAX, (found) => {
    const searched = found.end - found.start;
    part('events-progress').setAttribute('value', `${searched / (searched + found.left || 1)}`);
    draw(run, found, found.start - found.left, 'Searching: ');
  });
  showWarnings(first.warnings);
  const floor = first.start - first.left;
  const isLive = search.until === undefined && search.to === undefined;
  draw(run, first, floor, isLive ? 'Live tail: ' : '');
  part('events-progress').removeAttribute('value');
  if (first.events.length === 0) say(part('events-hint'), search.to === undefined ? await whyEmpty(get, question, times) : 'No earlier event matches.');
  let recountAt = isCounted && !isLive ? 0 : await showHistogram(run, first.nowMs);
  part('events-running').hidden = true;
  /** @type {Tail} */
  let tail = first;
  let hasNews = false;
  let rereadMs = 0;
  while (isLive) {
    await sleepVisibly(Math.max(POLL_PAUSE_MS, REREAD_PAUSE_FACTOR * rereadMs));
    rereadMs = 0;
    run.signal.throwIfAborted();
    // New rows would push away the event that is being read.
    if (rows.hasOpenEvent) {
      draw(run, tail, floor, 'Live tail waits while an event is open: ');
      continue;
    }
    try {
      const poll = (/** @type {string} */ path) => server.get(path, {}, AbortSignal.any([run.signal, server.timeout()]));
      const newer = await findEvents(poll, { ...question, order: 'desc', since, from: tail.end }, question.by === 'time' ? 1 : ROWS_MAX);
      if (question.by === 'arrival') {
        // The advice was about an empty result.
        if (tail.events.length === 0 && newer.events.length > 0) showWarnings([]);
        // A range that begins in the future moves its start, and nothing lies between.
        tail = joined(newer.left === 0 ? { ...newer, start: tail.end } : newer, tail);
      } else if (newer.events.length === 0) {
        tail = { ...tail, end: newer.end };
      } else {
        // New events can belong anywhere in the page, and only the server can give the cursor of its new end.
        const began = performance.now();
        const page = await findEvents(get, { ...question, order: 'desc', since }, ROWS_MAX);
        [tail, rereadMs] = [page, performance.now() - began];
        showWarnings(page.warnings);
      }
      part('events-error').hidden = true;
      draw(run, tail, floor, 'Live tail: ');
      hasNews ||= newer.events.length > 0;
      if (hasNews && performance.now() >= recountAt && !histogram.isInUse) [recountAt, hasNews] = [await showHistogram(run, newer.nowMs), false];
    } catch (error) {
      if (run.signal.aborted || !(error instanceof ScribeError)) throw error;
      showError(error);
      await sleepVisibly(pauseAfter(error));
    }
  }
}

/**
 * A count that fails leaves the events in place.
 *
 * @param {Run} run
 * @param {number} nowMs
 * @returns {Promise<number>} When a live tail may count again, as `performance.now()`.
 */
async function showHistogram({ question, times, get, signal }, nowMs) {
  const began = performance.now();
  try {
    const startMs = times.sinceMs ?? (await findEdgeMs(get, question, 'asc'));
    // Own times can end years ago, or in the future.
    const lastMs = (question.by === 'time' && times.untilMs === undefined ? await findEdgeMs(get, question, 'desc') : undefined) ?? nowMs;
    const endMs = times.untilMs ?? (times.sinceMs === undefined ? lastMs : Math.max(lastMs, nowMs)) + 1;
    const { buckets, stepMs } = cut(startMs ?? Infinity, endMs, histogram.bucketsMax);
    await countInto(get, question, buckets);
    histogram.show(buckets, stepMs);
    isCounted = true;
  } catch (error) {
    if (signal.aborted || !(error instanceof ScribeError)) throw error;
    histogram.clear(`The events cannot be counted: ${error.message}`);
  }
  return performance.now() + Math.max(RECOUNT_PAUSE_MS, RECOUNT_PAUSE_FACTOR * (performance.now() - began));
}

/**
 * @param {Run} run
 * @param {number} seq
 */
async function showAround({ search, question, get, rows }, seq) {
  const before = await findEvents(get, { ...question, order: 'desc', to: seq }, AROUND);
  const after = await findEvents(get, { ...question, order: 'asc', from: seq }, AROUND + 1);
  const events = [...after.events, ...before.events];
  rows.show(events);
  say(part('events-said'), `${counted(events.length, 'event')} around record ${count(seq)}`);
  link('live', { q: '', stream: search.stream, by: search.by });
  link('newer', after.left > 0 && { ...search, around: after.events[0].seq });
  link('older', before.left > 0 && { ...search, around: before.events[before.events.length - 1].seq });
  part('events-rows').querySelector('[aria-current]')?.scrollIntoView({ block: 'center' });
}

/** @param {Run} run */
async function showCounts({ question: { query, view, by }, times, get }) {
  /** @type {Get} */
  const getAndWarn = async (path) => {
    const answer = await get(path);
    showWarnings(readJson(answer.body).warnings ?? []);
    return answer;
  };
  const counts = await readCounts(getAndWarn, query, { time: utc(times.untilMs), view, by });
  const rank = (/** @type {number} */ value) => (Number.isNaN(value) ? -Infinity : value);
  const shown = counts.sort((one, other) => rank(other.value) - rank(one.value)).slice(0, GROUPS_MAX);
  const names = [...new Set(shown.flatMap(({ labels }) => Object.keys(labels)))].sort();
  fill(part('events-counts'),
    element('thead', {}, element('tr', {}, ...names.map((name) => element('th', {}, name)), element('th', { class: 'number' }, 'Value'))),
    element('tbody', {}, ...shown.map(({ labels, value }) => element('tr', {},
      ...names.map((name) => element('td', {}, readableText(Object.hasOwn(labels, name) ? labels[name] : ''))),
      element('td', { class: 'number' }, Number.isInteger(value) ? count(value) : `${value}`),
    ))),
  );
  part('events-counts').hidden = counts.length === 0;
  const groups = `${shown.length < counts.length ? `The largest ${count(shown.length)} of ` : ''}${counted(counts.length, 'group')}`;
  say(part('events-said'), `${groups}, over the query’s [range] up to ${moment(times.untilMs ?? Date.now())}`);
}

/**
 * @param {Search} search
 * @param {boolean} hasHistogram
 */
function reset(search, hasHistogram) {
  const whole = linkTo('search', { ...search, ...FIRST_PAGE });
  if (whole !== shownSearch) {
    [shownSearch, isCounted] = [whole, false];
    EventRows.forgetOpened();
  }
  // The first page counts anew: its range may have moved since.
  isCounted &&= search.to !== undefined;
  if (!isCounted) histogram.clear('Counting…');
  part('histogram').hidden = !hasHistogram;
  for (const name of ['pause', 'live', 'newest', 'newer', 'older']) link(name, false);
  for (const name of ['error', 'counts']) part(`events-${name}`).hidden = true;
  part('events-running').hidden = false;
  part('events-progress').removeAttribute('value');
  say(part('events-hint'), '');
  showWarnings([]);
  say(part('events-said'), 'Searching…');
}

/**
 * @param {Run} run
 * @param {Tail} tail
 * @param {number} floor Where the selected range starts.
 * @param {string} state
 */
function draw({ search, rows }, { events, start, end, cursor }, floor, state) {
  rows.show(events);
  if (events.length > 0) say(part('events-hint'), '');
  const reach = cursor && events.length > 0 ? moment(events[events.length - 1].timeMs) : start > floor && `record ${count(start)}`;
  say(part('events-said'), `${state}${counted(events.length, 'event')}${reach ? `, back to ${reach}` : ''}`);
  link('pause', search.until === undefined && search.to === undefined && { ...search, to: end });
  link('live', (search.until ?? search.to) !== undefined && { ...search, until: undefined, ...FIRST_PAGE });
  link('newest', search.until !== undefined && search.to !== undefined && { ...search, ...FIRST_PAGE });
  link('older', cursor ? { ...search, to: end, cursor } : start > floor && { ...search, to: start });
}

/** @param {string[]} warnings */
function showWarnings(warnings) {
  const shown = part('events-warnings');
  // A screen reader would repeat warnings that are drawn again.
  if (shown.textContent !== warnings.join('')) fill(shown, ...warnings.map((warning) => element('p', {}, readableText(warning))));
}

/** @param {unknown} error */
function showError(error) {
  if (!(error instanceof ScribeError)) throw error;
  fill(part('events-error'), readableText(error instanceof ServerError ? `${error.detail} (HTTP ${error.status})` : error.message));
  part('events-error').hidden = false;
}

/**
 * Shows a link above and below the events.
 *
 * @param {string} name
 * @param {Search | false} target False hides the link.
 */
function link(name, target) {
  for (const anchor of part('events').querySelectorAll(`[data-link=${name}]`)) {
    anchor.toggleAttribute('hidden', !target);
    if (target) anchor.setAttribute('href', linkTo('search', target));
  }
}

/** @param {string | undefined} text */
function readTime(text) {
  try {
    return text === undefined ? undefined : toMs(text);
  } catch (cause) {
    throw new ScribeError(`The address has no valid time in "${text}": write 2026-03-01T12:00Z, 2026-03-01 or 1h.`, { cause });
  }
}

/** @param {number | undefined} ms */
const utc = (ms) => (ms === undefined ? undefined : new Date(ms).toISOString());
