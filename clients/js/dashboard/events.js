/**
 * The search view: the events that the address selects with their histogram, the events around one, or the values of a metric query.
 *
 * @module
 */

import { ScribeError, ServerError } from '../src/errors.js';
import { readJson } from '../src/records.js';
import { durationMs, toMs } from '../src/times.js';
import { histogram, showBars } from './bars.js';
import { beginCompletion } from './completion.js';
import { untilOutage } from './connection.js';
import { findLinesBy } from './content.js';
import { beginDownloads, offerDownload } from './download.js';
import { fill, part, say } from './elements.js';
import { explainEmpty } from './empty.js';
import { EventRows, moveInTable } from './event-rows.js';
import { FieldList } from './field-list.js';
import { showFilters } from './filter-controls.js';
import { compile } from './filters.js';
import { groupingByField } from './groups.js';
import { inOneHistory, isHistoryLost, lostHistoryNotice } from './history.js';
import { patiently, pauseAfter, pollSignal, sleepVisibly } from './live.js';
import { showMetric } from './metric.js';
import { mayNotRead, Notices } from './notices.js';
import { linkTo } from './place.js';
import { kindOf, namedStreamsOf } from './query.js';
import { beginForm, fillForm, FIRST_PAGE, offerTimes, searchOfAddress, suggestStreams } from './search-form.js';
import { endingAt } from './snapshot.js';
import { hasTimeField } from './stream-settings.js';
import { findEvents, joined, ROWS_MAX } from './tail.js';
import { cheapColumns } from './top-values.js';
import { count, counted, moment, timeZone, utc } from './units.js';

/** @import { Additions } from './notices.js' */
/** @import { Search } from './search-form.js' */
/** @import { Server } from './server.js' */
/** @import { Get, Preview, Progress, Question, Range, Tail } from './tail.js' */

/**
 * @typedef {object} Run One search, from its start until it is stopped or the user navigates away.
 * @property {Search} search
 * @property {Question} question
 * @property {Additions} additions
 * @property {{ sinceMs?: number, untilMs?: number }} times
 * @property {number} clockMs The time from which the search's durations count back.
 * @property {Get} get Has no timeout, and waits out an outage: the user stops what takes too long.
 * @property {Get} getOptional As `get`, but fails if a running node cannot answer now.
 * @property {AbortSignal} signal
 * @property {EventRows} rows
 * @property {FieldList} fields
 * @property {Notices} notices
 * @property {Promise<string[] | undefined>} streams Those that the user may read.
 *
 * @typedef {Tail & { bound: number, resultEnd: number }} Page `bound` is where the search ends: the start of the selected range, or its
 *   end if the oldest are first. All pages, the counts and the download end before `resultEnd`.
 */

const POLL_PAUSE_MS = 1_000;
/** A live tail waits so many times as long as a count took before it counts again. */
const RECOUNT_PAUSE_FACTOR = 20;
/** New rows wait up to so long for the next count, to appear together with it. */
const ROWS_WAIT_MS_MAX = 5_000;
/** A live tail by time waits so many times as long as it took to read its page again. */
const REREAD_PAUSE_FACTOR = 5;
const TAIL = { 'scribe-purpose': 'tail' };
const AROUND = 20;

let stopper = new AbortController();
/** The search without its page. */
let shownSearch = '';
/**
 * What the histogram covers if it is that of `shownSearch`, so that turning a page does not count again.
 *
 * @type {{ startMs: number, endMs: number, end: number } | undefined}
 */
let countedRange;
/** @type {Pick<Run, 'rows' | 'fields'> | undefined} */
let current;
/** The position before which the shown result ends. */
let shownEnd = 0;

/** Listens to the view's controls. @param {Server} server */
export function beginEvents(server) {
  beginForm();
  beginCompletion(() => current?.fields.known ?? new Map());
  beginDownloads(server);
  // On a narrow screen, the open list of fields would stand above the events and push them out of sight.
  const wide = matchMedia('(width > 60rem)');
  const fitFields = () => part('fields').toggleAttribute('open', wide.matches);
  wide.addEventListener('change', fitFields);
  fitFields();
  say(part('events-zone'), `Time zone: ${timeZone()}`);
  part('fields').addEventListener('toggle', () => current?.fields.showOpen());
  part('fields-find').addEventListener('input', () => current?.fields.draw());
  part('columns-reset').addEventListener('click', () => current?.rows.choose([]));
  part('events-rows').addEventListener('keydown', moveInTable);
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
  const isMetric = search.around === undefined && kindOf(search.q) === 'metric';
  reset(search, !isMetric && search.around === undefined);
  const rows = new EventRows(search, () => current?.fields.draw());
  const notices = new Notices((q) => (kindOf(search.q) === 'text' ? linkTo('search', { ...search, ...FIRST_PAGE, q }) : undefined));
  const get = patiently((path) => server.get(path, {}, signal), signal, { waiting: (error) => notices.showError(error) });
  const optionalUntil = (/** @type {AbortSignal} */ ended) => patiently((path) => server.get(path, {}, ended), ended, { isOptional: true });
  const fields = new FieldList(rows, (closed) => optionalUntil(AbortSignal.any([signal, closed])));
  current = { rows, fields };
  const getOptional = optionalUntil(signal);
  const streams = listStreams(getOptional);
  try {
    fillForm(search, {});
    const clockMs = search.now ?? Date.now();
    const [sinceMs, untilMs] = [search.since, search.until].map((text) => readTime(text, clockMs));
    fillForm(search, { sinceMs, untilMs });
    // A search by arrival works even if the settings cannot be read.
    const needsSettings = search.by !== 'arrival' && search.around === undefined;
    rows.settings = await (needsSettings ? get : getOptional)('/api/v1/streams?consistency=stale').then(({ body }) => readJson(body).settings, (error) => {
      if (needsSettings || signal.aborted) throw error;
      return [];
    });
    findLinesBy(rows.settings);
    /** @type {Run} */
    const run = { search, ...questionOf(search, rows.settings), times: { sinceMs, untilMs }, clockMs, get, getOptional, signal, rows, fields, notices, streams };
    if (search.around !== undefined) await showAround(run, search.around);
    else if (isMetric) await showMetric(run, server);
    else await showMatches(run, server);
  } catch (error) {
    if (left.aborted) return;
    if (signal.aborted) {
      notices.clearError();
      say(part('events-said'), part('events-said').textContent.replace(/^(?:Searching|Live tail)(?:…$|(?=:))/, 'Stopped'));
      if (!countedRange) histogram.clear('Stopped before the events were counted.');
    } else if (isHistoryLost(error)) {
      fill(part('events-error'), ...lostHistoryNotice());
      part('events-error').hidden = false;
      say(part('events-said'), `Stopped: ${counted(rows.events.length, 'event')}`);
      for (const name of ['pause', 'older']) link(name, false);
    } else {
      notices.showError(error);
      say(part('events-said'), '');
      part('histogram').hidden = true;
    }
  }
  if (left.aborted) return;
  part('events-running').hidden = true;
  if (signal.aborted || search.around !== undefined) {
    fields.sample(rows.events);
    await fields.count();
  }
}

/**
 * The page can do without the list.
 *
 * @param {Get} get
 * @returns {Promise<string[] | undefined>}
 */
const listStreams = (get) => get('/api/v1/events?limit=1000&consistency=stale').then(({ body }) => {
  const names = readJson(body).streams.map((/** @type {{ stream: string }} */ { stream }) => stream);
  suggestStreams(names);
  return names;
}).catch(() => undefined);

/**
 * @param {Search} search
 * @param {import('./stream-settings.js').Settings[]} settings
 * @returns {Pick<Run, 'question' | 'additions'>}
 */
function questionOf(search, settings) {
  const { by, around, stream } = search;
  const { query, view, needless, paths } = compile(around === undefined ? search : { q: '', stream }, { settings });
  const hasChoice = around === undefined && (by === 'arrival' || hasTimeField(settings, query));
  offerTimes(hasChoice);
  return { question: { query, view, by: by ?? (hasChoice ? 'time' : 'arrival') }, additions: { needless, paths } };
}

/**
 * @param {Run} run
 * @param {Server} server
 */
async function showMatches(run, server) {
  const { search, question, times, rows, fields, notices, signal } = run;
  const getInHistory = inOneHistory(server);
  const isAscending = search.order === 'asc';
  /** @type {Range} */
  const range = { ...question, order: search.order ?? 'desc', since: utc(times.sinceMs), until: utc(times.untilMs) };
  const pageOf = (/** @type {Tail & Progress} */ found) => {
    const bound = isAscending ? found.end + found.left : found.start - found.left;
    return { ...found, bound, resultEnd: search.end ?? (isAscending ? bound : found.end) };
  };
  const get = patiently((path) => getInHistory(path, {}, signal), signal, { waiting: (error) => notices.showError(error) });
  const place = { from: search.from, to: search.to ?? search.end, cursor: question.by === 'time' ? search.cursor : undefined };
  const first = pageOf(await findEvents(get, { ...range, ...place }, ROWS_MAX, (found) => {
    const searched = found.end - found.start;
    part('events-progress').setAttribute('value', `${searched / (searched + found.left || 1)}`);
    draw(run, pageOf(found), 'Searching: ');
  }));
  // The audit log has each request for a forbidden stream as refused, so that is not followed.
  const forbidden = namedStreamsOf(question.query).filter((stream) => !server.access.mayRead(`${stream}/`));
  notices.warn('events', [...forbidden.map(mayNotRead), ...first.warnings], run.additions);
  const isLive = search.until === undefined && search.end === undefined && isFirstPage(search) && !isAscending && forbidden.length === 0;
  draw(run, first, isLive ? 'Live tail: ' : '');
  if (forbidden.length > 0 && first.events.length === 0) {
    part('histogram').hidden = true;
    return;
  }
  const streams = await run.streams;
  signal.throwIfAborted();
  fields.openAtOnce(cheapColumns(rows.settings, search, streams ?? []));
  fields.sample(first.events);
  offerDownload({ range: () => ({ ...range, to: shownEnd }), columns: () => rows.columns });
  part('events-progress').removeAttribute('value');
  if (first.events.length === 0) {
    say(part('events-hint'), `No ${isFirstPage(search) ? '' : 'further '}event matches.`);
    if (isFirstPage(search)) await explainEmpty(server, signal, { search, question, times, settings: rows.settings, streams });
  }
  const recountAt = await recount(run, first.resultEnd, first.nowMs);
  const farEvents = first.cursor || first.left > 0 ? await sampleFarEnd(run, { ...range, to: first.resultEnd }) : [];
  fields.sample([...first.events, ...farEvents]);
  part('events-running').hidden = true;
  if (isLive) await follow(run, server, getInHistory, { first, farEvents, recountAt });
}

/**
 * The live tail. Ends only by an error.
 *
 * @param {Run} run
 * @param {Server} server
 * @param {Server['get']} get
 * @param {{ first: Page, farEvents: Preview[], recountAt: number }} begun
 */
async function follow(run, server, get, { first, farEvents, recountAt }) {
  const { question, rows, fields, notices, signal } = run;
  /** @type {Range} */
  const range = { ...question, order: 'desc', since: utc(run.times.sinceMs) };
  const show = (/** @type {string} */ state) => draw(run, { ...tail, bound: first.bound, resultEnd: tail.end }, state);
  /** @type {Tail} */
  let tail = first;
  let hasNews = false;
  let rereadMs = 0;
  for (;;) {
    const untilCountMs = recountAt - performance.now();
    await sleepVisibly(Math.max(POLL_PAUSE_MS, REREAD_PAUSE_FACTOR * rereadMs, untilCountMs <= ROWS_WAIT_MS_MAX ? untilCountMs + 1 : 0));
    rereadMs = 0;
    signal.throwIfAborted();
    // New rows would push away the event that is being read.
    if (rows.hasOpenEvent) {
      show('Live tail is paused while an event is open: ');
      continue;
    }
    try {
      const newer = await findEvents((path) => get(path, TAIL, pollSignal(server, signal)), { ...range, from: tail.end }, question.by === 'time' ? 1 : ROWS_MAX);
      if (question.by === 'arrival') {
        // The advice was about an empty result.
        if (tail.events.length === 0 && newer.events.length > 0) notices.warn('events', []);
        // A range that begins in the future moves its start, and nothing lies between.
        tail = joined(newer.left === 0 ? { ...newer, start: tail.end } : newer, tail);
      } else if (newer.events.length === 0) {
        tail = { ...tail, end: newer.end };
      } else {
        // New events can belong anywhere in the page, and only the server can give the cursor of its new end.
        const began = performance.now();
        const page = await findEvents((path) => get(path, TAIL, AbortSignal.any([signal, untilOutage()])), { ...range, to: newer.end }, ROWS_MAX);
        [tail, rereadMs] = [page, performance.now() - began];
        notices.warn('events', page.warnings, run.additions);
      }
      notices.clearError();
      hasNews ||= newer.events.length > 0;
      if (hasNews && performance.now() >= recountAt && !histogram.isInUse && !fields.isInUse) {
        const showRows = () => {
          show('Live tail: ');
          fields.sample([...tail.events, ...farEvents]);
        };
        [recountAt, hasNews] = [await recount(run, tail.end, newer.nowMs, showRows), false];
        continue;
      }
      show('Live tail: ');
      if (hasNews) histogram.markBehind();
      // No event has matched since, so the count holds for this position too.
      else if (countedRange) countedRange.end = tail.end;
    } catch (error) {
      if (signal.aborted || !(error instanceof ScribeError) || isHistoryLost(error)) throw error;
      // Asking again would only add to the audit log.
      if (error instanceof ServerError && [401, 403].includes(error.status)) throw error;
      notices.showError(error);
      show('Live tail is interrupted: ');
      await sleepVisibly(pauseAfter(error));
    }
  }
}

/**
 * Events from the other end of the result, which often have other fields. The page can do without them.
 *
 * @param {Run} run
 * @param {Range} range
 */
async function sampleFarEnd({ getOptional, signal }, range) {
  try {
    return (await findEvents(getOptional, { ...range, order: range.order === 'asc' ? 'desc' : 'asc' }, ROWS_MAX)).events;
  } catch (error) {
    if (signal.aborted || !(error instanceof ScribeError)) throw error;
    return [];
  }
}

/**
 * Counts the histogram and the open fields.
 *
 * @param {Run} run
 * @param {number} end The position before which the result ends.
 * @param {number} nowMs
 * @param {() => void} [withBars] Draws what has to appear together with the bars.
 * @returns {Promise<number>} When a live tail may count again, as `performance.now()`.
 */
async function recount(run, end, nowMs, withBars) {
  const { search, question, rows, fields } = run;
  const began = performance.now();
  if (countedRange?.end !== end) {
    const grouping = search.group ? groupingByField(search, rows.settings, search.group) : undefined;
    const span = await showBars({ ...run, get: endingAt(run.getOptional, end) }, nowMs, { grouping });
    countedRange = span && { ...span, end };
  }
  withBars?.();
  await fields.count(countedRange && { search, settings: rows.settings, by: question.by, ...countedRange });
  run.signal.throwIfAborted();
  return performance.now() + RECOUNT_PAUSE_FACTOR * (performance.now() - began);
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

/**
 * @param {Search} search
 * @param {boolean} hasHistogram
 */
function reset(search, hasHistogram) {
  const whole = linkTo('search', { ...search, ...FIRST_PAGE, columns: undefined, top: [] });
  if (whole !== shownSearch) {
    [shownSearch, countedRange] = [whole, undefined];
    EventRows.forgetOpened();
  }
  if (search.end !== countedRange?.end) countedRange = undefined;
  if (!countedRange) histogram.clear('Counting…');
  part('histogram').hidden = !hasHistogram;
  for (const name of ['pause', 'live', 'newest', 'oldest', 'newer', 'older']) link(name, false);
  link('ungroup', hasHistogram && search.group !== undefined && { ...search, ...FIRST_PAGE, group: undefined });
  for (const name of ['counts', 'steps', 'steps-said']) part(`events-${name}`).hidden = true;
  part('events-running').hidden = false;
  part('events-progress').removeAttribute('value');
  say(part('events-hint'), '');
  showFilters(search, () => current?.rows.settings ?? []);
  offerDownload();
  say(part('events-said'), 'Searching…');
}

/**
 * @param {Run} run
 * @param {Page} page
 * @param {string} state
 */
function draw({ search, question, clockMs, rows }, { events, start, end, cursor, bound, resultEnd }, state) {
  const isRelative = [search.since, search.until].some((text) => durationMs(text ?? '') !== undefined);
  const same = { ...search, ...FIRST_PAGE, end: resultEnd, now: isRelative ? clockMs : undefined };
  // Each page of a search by time covers all positions, so only its cursor tells whether there is another.
  const isByTime = question.by === 'time';
  shownEnd = resultEnd;
  rows.show(search.order === 'asc' ? events.toReversed() : events);
  if (events.length > 0) say(part('events-hint'), '');
  if (search.order === 'asc') {
    const hasMore = isByTime ? cursor !== undefined : end < bound;
    say(part('events-said'), `${state}${counted(events.length, 'event')}${hasMore && events.length > 0 ? `, up to ${moment(events[0].timeMs)}` : ''}`);
    link('oldest', !isFirstPage(search) && same);
    link('newer', hasMore && { ...same, ...(isByTime ? { cursor } : { from: end }) });
    return;
  }
  const hasMore = isByTime ? cursor !== undefined : start > bound;
  const reach = hasMore && (isByTime ? events.length > 0 && moment(events[events.length - 1].timeMs) : `record ${count(start)}`);
  say(part('events-said'), `${state}${counted(events.length, 'event')}${reach ? `, back to ${reach}` : ''}`);
  const isHeld = (search.until ?? search.end ?? search.to) !== undefined;
  link('pause', !isHeld && same);
  link('live', isHeld && { ...search, until: undefined, ...FIRST_PAGE });
  link('newest', !isFirstPage(search) && same);
  link('older', hasMore && { ...same, ...(isByTime ? { cursor } : { to: start }) });
}

/**
 * Shows a link above and below the events.
 *
 * @param {string} name
 * @param {Search | false} target False hides the link.
 */
function link(name, target) {
  const { columns, top } = searchOfAddress();
  for (const anchor of part('events').querySelectorAll(`[data-link=${name}]`)) {
    anchor.toggleAttribute('hidden', !target);
    if (target) anchor.setAttribute('href', linkTo('search', { ...target, columns, top }));
  }
}

/**
 * @param {string | undefined} text
 * @param {number} clockMs
 */
function readTime(text, clockMs) {
  const agoMs = durationMs(text ?? '');
  if (agoMs !== undefined) return Math.max(clockMs - agoMs, 0);
  try {
    return text === undefined ? undefined : toMs(text);
  } catch (cause) {
    throw new ScribeError(`Invalid time "${text}" in the URL: use a format like 2026-03-01T12:00Z, 2026-03-01 or 1h.`, { cause });
  }
}

/** @param {Search} search */
const isFirstPage = ({ from, to, cursor }) => (from ?? to ?? cursor) === undefined;
