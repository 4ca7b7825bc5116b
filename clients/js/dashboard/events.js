/**
 * The search view: the events that the address selects with their histogram, the events around one, or the values of a metric query.
 *
 * @module
 */

import { readCounts } from '../src/counts.js';
import { ScribeError, ServerError } from '../src/errors.js';
import { readJson } from '../src/records.js';
import { durationMs, toMs } from '../src/times.js';
import { countInto, cut, findSpan, lastNanosecond, roundStepMs } from './buckets.js';
import { beginCompletion } from './completion.js';
import { findLinesBy } from './content.js';
import { showCountTable, showStepTable } from './count-table.js';
import { beginDownloads, offerDownload } from './download.js';
import { element, fill, part, say } from './elements.js';
import { whyEmpty } from './empty.js';
import { EventRows, moveInTable } from './event-rows.js';
import { FieldList } from './field-list.js';
import { showFilters } from './filter-controls.js';
import { compile } from './filters.js';
import { countGroups, groupingByField, groupingByLabels } from './groups.js';
import { Histogram } from './histogram.js';
import { inOneHistory, isHistoryLost, lostHistoryNotice } from './history.js';
import { Lines } from './lines.js';
import { pauseAfter, sleepVisibly } from './live.js';
import { linkTo } from './place.js';
import { followedBy, isUngrouped, kindOf, namedStreamsOf, partsOfMetric, rangesOf, selectorOf, withLongerWindows, withWindow } from './query.js';
import { readableText } from './readable.js';
import { beginForm, fillForm, FIRST_PAGE, goTo, offerTimes, searchOfAddress, suggestStreams } from './search-form.js';
import { planSteps, readSteps, STEPS_MAX } from './steps.js';
import { hasTimeField } from './stream-settings.js';
import { findEvents, joined, ROWS_MAX } from './tail.js';
import { cheapColumns } from './top-values.js';
import { count, counted, duration, moment, timeZone } from './units.js';

/** @import { Grouping } from './groups.js' */
/** @import { Search } from './search-form.js' */
/** @import { Server } from './server.js' */
/** @import { Get, Question, Range, Tail } from './tail.js' */

/**
 * @typedef {object} Run One search, from its start until it is stopped or the user navigates away.
 * @property {Search} search
 * @property {Question} question
 * @property {{ sinceMs?: number, untilMs?: number }} times
 * @property {Get} get Has no timeout: the user stops what takes too long.
 * @property {AbortSignal} signal
 * @property {EventRows} rows
 * @property {FieldList} fields
 * @property {Promise<string[]>} streams Those that the user may read.
 */

const POLL_PAUSE_MS = 1_000;
const RECOUNT_PAUSE_MS = 5_000;
/** A live tail waits so many times as long as a count took before it counts again. */
const RECOUNT_PAUSE_FACTOR = 20;
/** A live tail by time waits so many times as long as it took to read its page again. */
const REREAD_PAUSE_FACTOR = 5;
/** All searches for the cause of an empty result may take so long together. */
const EXPLAIN_MS_MAX = 5_000;
const TAIL = { 'scribe-purpose': 'tail' };
const AROUND = 20;

const histogram = new Histogram((startMs, endMs) => goTo({ ...searchOfAddress(), since: utc(startMs), until: utc(endMs), ...FIRST_PAGE }));
let stopper = new AbortController();
/** The search without its page. */
let shownSearch = '';
/**
 * The histogram's range if it is that of `shownSearch`, so that turning a page does not count again.
 *
 * @type {{ startMs: number, endMs: number } | undefined}
 */
let countedRange;
/** @type {Pick<Run, 'rows' | 'fields'> | undefined} */
let current;
/** Warnings with these texts are about stages that the user has not written. @type {string[]} */
let needless = [];

/** Listens to the view's controls. @param {Server} server */
export function beginEvents(server) {
  beginForm();
  beginCompletion(() => current?.fields.known ?? new Map());
  beginDownloads(server);
  part('fields').toggleAttribute('open', matchMedia('(width > 60rem)').matches);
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
  const fields = new FieldList(rows, (path, closed) => server.get(path, {}, AbortSignal.any([signal, closed])));
  current = { rows, fields };
  const streams = listStreams(server);
  streams.then(suggestStreams);
  try {
    fillForm(search, {});
    const [sinceMs, untilMs] = [search.since, search.until].map(readTime);
    fillForm(search, { sinceMs, untilMs });
    /** @type {Get} */
    const get = (path) => server.get(path, {}, signal);
    rows.settings = await get('/api/v1/streams?consistency=stale').then(({ body }) => readJson(body).settings, (error) => {
      // A search by arrival works even if the settings cannot be read.
      if (search.by === 'arrival' || search.around !== undefined) return [];
      throw error;
    });
    findLinesBy(rows.settings);
    /** @type {Run} */
    const run = { search, question: questionOf(search, rows.settings), times: { sinceMs, untilMs }, get, signal, rows, fields, streams };
    if (search.around !== undefined) await showAround(run, search.around);
    else if (isMetric) await showMetric(run, server);
    else await showMatches(run, server);
  } catch (error) {
    if (left.aborted) return;
    if (signal.aborted) {
      say(part('events-said'), part('events-said').textContent.replace(/^(?:Searching|Live tail)(?:…$|(?=:))/, 'Stopped'));
      if (!countedRange) histogram.clear('Stopped before the events were counted.');
    } else if (isHistoryLost(error)) {
      fill(part('events-error'), ...lostHistoryNotice());
      part('events-error').hidden = false;
      say(part('events-said'), `Stopped: ${counted(rows.events.length, 'event')}`);
      for (const name of ['pause', 'older']) link(name, false);
    } else {
      showError(error);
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
 * @param {Server} server
 * @returns {Promise<string[]>}
 */
const listStreams = (server) => server.json('/api/v1/events?limit=1000&consistency=stale').then(
  ({ streams }) => streams.map((/** @type {{ stream: string }} */ { stream }) => stream),
  () => [],
);

/**
 * @param {Search} search
 * @param {import('./stream-settings.js').Settings[]} settings
 * @returns {Question}
 */
function questionOf(search, settings) {
  const { by, around, stream } = search;
  const compiled = compile(around === undefined ? search : { q: '', stream }, { settings });
  const { query, view } = compiled;
  ({ needless } = compiled);
  const hasChoice = around === undefined && (by === 'arrival' || hasTimeField(settings, query));
  offerTimes(hasChoice);
  return { query, view, by: by ?? (hasChoice ? 'time' : 'arrival') };
}

/**
 * @param {Run} run
 * @param {Server} server
 */
async function showMatches(run, server) {
  const { search, question, times, rows, fields } = run;
  const get = inOneHistory(server);
  const since = utc(times.sinceMs);
  const cursor = question.by === 'time' ? search.cursor : undefined;
  /** @type {Range} */
  const range = { ...question, order: search.order ?? 'desc', since, until: utc(times.untilMs) };
  let bound = 0;
  const first = await findEvents((path) => get(path, {}, run.signal), { ...range, from: search.from, to: search.to, cursor }, ROWS_MAX, (found) => {
    const searched = found.end - found.start;
    part('events-progress').setAttribute('value', `${searched / (searched + found.left || 1)}`);
    bound = search.order === 'asc' ? found.end + found.left : found.start - found.left;
    draw(run, found, bound, 'Searching: ');
  });
  // The audit log has each request for a forbidden stream as refused, so that is not followed.
  const forbidden = namedStreamsOf(question.query).filter((stream) => !server.access.mayRead(`${stream}/`));
  showWarnings([...forbidden.map(mayNotRead), ...first.warnings]);
  const isLive = search.until === undefined && isFirstPage(search) && search.order !== 'asc' && forbidden.length === 0;
  draw(run, first, bound, isLive ? 'Live tail: ' : '');
  if (forbidden.length > 0 && first.events.length === 0) {
    part('histogram').hidden = true;
    return;
  }
  fields.openAtOnce(cheapColumns(rows.settings, search, await run.streams));
  run.signal.throwIfAborted();
  fields.sample(first.events);
  offerDownload({ range, columns: () => rows.columns });
  part('events-progress').removeAttribute('value');
  if (first.events.length === 0) await explainEmpty(run, server);
  let recountAt = await recount(run, first.nowMs);
  const farEvents = first.cursor || first.left > 0 ? await sampleFarEnd(run, range) : [];
  fields.sample([...first.events, ...farEvents]);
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
      draw(run, tail, bound, 'Live tail is paused while an event is open: ');
      continue;
    }
    try {
      const poll = (/** @type {string} */ path) => get(path, TAIL, AbortSignal.any([run.signal, server.timeout()]));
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
        const page = await findEvents((path) => get(path, TAIL, run.signal), { ...question, order: 'desc', since }, ROWS_MAX);
        [tail, rereadMs] = [page, performance.now() - began];
        showWarnings(page.warnings);
      }
      part('events-error').hidden = true;
      draw(run, tail, bound, 'Live tail: ');
      hasNews ||= newer.events.length > 0;
      if (hasNews && performance.now() >= recountAt && !histogram.isInUse && !fields.isInUse) {
        fields.sample([...tail.events, ...farEvents]);
        [recountAt, hasNews] = [await recount(run, newer.nowMs), false];
      }
    } catch (error) {
      if (run.signal.aborted || !(error instanceof ScribeError) || isHistoryLost(error)) throw error;
      // Asking again would only add to the audit log.
      if (error instanceof ServerError && [401, 403].includes(error.status)) throw error;
      showError(error);
      await sleepVisibly(pauseAfter(error));
    }
  }
}

/**
 * @param {Run} run
 * @param {Server} server
 */
async function explainEmpty({ search, question, times, signal, rows: { settings } }, server) {
  say(part('events-hint'), `No ${isFirstPage(search) ? '' : 'further '}event matches.`);
  if (!isFirstPage(search)) return;
  const deadline = AbortSignal.any([signal, AbortSignal.timeout(EXPLAIN_MS_MAX)]);
  try {
    const cause = await whyEmpty((path) => server.get(path, {}, deadline), { search, question, times, settings });
    signal.throwIfAborted();
    if (cause) fill(part('events-hint'), ...cause);
  } catch (error) {
    // A cause that could not be checked is not named.
    if (signal.aborted || !(error instanceof ScribeError)) throw error;
  }
}

/**
 * Events from the other end of the result, which often have other fields. The page can do without them.
 *
 * @param {Run} run
 * @param {Range} range
 */
async function sampleFarEnd({ get, signal }, range) {
  try {
    return (await findEvents(get, { ...range, order: range.order === 'asc' ? 'desc' : 'asc' }, ROWS_MAX)).events;
  } catch (error) {
    if (signal.aborted || !(error instanceof ScribeError)) throw error;
    return [];
  }
}

/**
 * Counts the histogram and the open fields.
 *
 * @param {Run} run
 * @param {number} nowMs
 * @returns {Promise<number>} When a live tail may count again, as `performance.now()`.
 */
async function recount(run, nowMs) {
  const { search, question, rows, fields } = run;
  const began = performance.now();
  const grouping = search.group ? groupingByField(search, rows.settings, search.group) : undefined;
  if (!countedRange || isFirstPage(search)) await showHistogram(run, nowMs, grouping);
  await fields.count(countedRange && { search, settings: rows.settings, by: question.by, ...countedRange });
  run.signal.throwIfAborted();
  return performance.now() + Math.max(RECOUNT_PAUSE_MS, RECOUNT_PAUSE_FACTOR * (performance.now() - began));
}

/**
 * A count that fails leaves the events in place.
 *
 * @param {Run} run
 * @param {number} nowMs
 * @param {Grouping} [grouping]
 * @param {number} [barMs] The width of a bar, if the range has several of them and they fit.
 */
async function showHistogram({ search, question, times, get, signal }, nowMs, grouping, barMs = 0) {
  try {
    const { startMs, barsEndMs, endMs } = await findSpan(get, question, times, nowMs);
    const { buckets, stepMs } = cut(startMs, barsEndMs, histogram.bucketsMax, 2 * barMs <= barsEndMs - startMs ? barMs : 0);
    const future = { startMs: barsEndMs, endMs, count: 0 };
    await countInto(get, question, barsEndMs < endMs ? [...buckets, future] : buckets);
    const groups = grouping ? await countGroups(get, question, grouping, buckets) : [];
    const toFuture = linkTo('search', { ...search, ...FIRST_PAGE, since: utc(Math.max(barsEndMs, nowMs)), until: utc(endMs) });
    histogram.show(buckets, stepMs, { events: future.count, link: toFuture });
    if (grouping && groups.length > 0) histogram.split(grouping.title, groups);
    countedRange = { startMs, endMs };
  } catch (error) {
    if (signal.aborted || !(error instanceof ScribeError)) throw error;
    histogram.clear(`The events cannot be counted: ${error.message}`);
  }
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
 * A count of events gets bars, and any other metric gets lines. A sum is also taken over the selected range, unless that has only an end.
 *
 * @param {Run} run
 * @param {Server} server
 */
async function showMetric(run, server) {
  const { search, question: { query, view, by }, times, get } = run;
  if ((times.sinceMs ?? -Infinity) >= (times.untilMs ?? Infinity)) throw new ScribeError('The range is empty: Since has to be before Until.');
  const ranges = rangesOf(query);
  // The server says what is wrong with a window, before anything is derived from it.
  if (ranges.length === 0 || ranges.some(({ windowMs }) => windowMs === 0)) await readCounts(get, query, { view, by });
  const forbidden = ranges.flatMap(({ log }) => namedStreamsOf(log)).filter((stream) => !server.access.mayRead(`${stream}/`));
  const getAndWarn = showingWarnings(get, [...new Set(forbidden)].map(mayNotRead));
  const { nowMs } = await findEvents(get, { query: selectorOf(query), view, by, order: 'desc' }, 1);
  const parts = partsOfMetric(query);
  const question = { query: parts?.log ?? '', view, by };
  const isTotal = parts?.isSum && (times.sinceMs !== undefined || times.untilMs === undefined);
  const hasGroups = Boolean(isTotal || parts?.isCount);
  if (hasGroups) {
    const span = isTotal ? await findSpan(get, question, times, nowMs) : undefined;
    const asked = span ? withWindow(query, Math.max(span.endMs - span.startMs, 1)) : query;
    const { said, table } = showCountTable(await readCounts(getAndWarn, asked, { time: span ? lastNanosecond(span) : utc(times.untilMs), view, by }));
    offerDownload({ table });
    say(part('events-said'), `${said}, ${span
      ? `from ${moment(span.startMs)} to ${moment(span.endMs)}: the selected range replaces the window [${parts?.window}]`
      : `in the query’s time window ending at ${moment(times.untilMs ?? nowMs)}`}`);
  }
  part('histogram').hidden = false;
  if (parts?.isCount) {
    await showHistogram({ ...run, question }, nowMs, parts.labels.length > 0 ? groupingByLabels(parts.log, parts.labels) : undefined, ranges[0].windowMs);
    return;
  }
  // The last hour has just the steps of an hour, although some time has passed since it was read.
  const agoMs = durationMs(search.since ?? '');
  try {
    await showSteps(run, getAndWarn, agoMs === undefined ? nowMs : (times.sinceMs ?? 0) + agoMs, hasGroups);
  } catch (error) {
    // Steps that fail leave the totals in place.
    if (!hasGroups || run.signal.aborted || !(error instanceof ScribeError)) throw error;
    histogram.clear(`The graph cannot be drawn: ${error.message}`);
  }
}

/**
 * @param {Run} run
 * @param {Get} getAndWarn
 * @param {number} nowMs
 * @param {boolean} hasGroups Whether a table of groups is shown already, and is the download.
 */
async function showSteps({ search, question, times, get }, getAndWarn, nowMs, hasGroups) {
  const plan = await planSteps(get, question, times, nowMs);
  const series = await readSteps(getAndWarn, question, plan);
  const { steps, stepMs, omitted } = plan;
  const { said, table } = showStepTable(plan, series, search.order ?? 'desc');
  say(part(hasGroups ? 'events-steps-said' : 'events-said'), `${said}, from ${moment(steps[0].startMs)} to ${moment(steps[steps.length - 1].endMs)}`);
  part('events-steps-said').hidden = !hasGroups || series.length === 0;
  if (!hasGroups) offerDownload({ table });
  if (series.length > 0) histogram.plot(plan, new Lines(plan, series));
  else histogram.clear('The query has no value in this range.');
  const windowMs = rangesOf(question.query).at(0)?.windowMs ?? stepMs;
  if (omitted > 0) {
    const longerMs = roundStepMs(((steps.length + omitted) * stepMs) / (STEPS_MAX / 20));
    const href = linkTo('search', { ...search, q: withLongerWindows(search.q, longerMs / windowMs) });
    fill(part('events-hint'), `Only the last ${count(steps.length)} of the range’s ${count(steps.length + omitted)} steps are shown. `,
      element('a', { href }, `Show the whole range in steps of ${duration(longerMs)}`));
  } else if (windowMs < stepMs) {
    say(part('events-hint'), 'A step is longer than the window in brackets, so some events are not counted.');
  } else if (series.length > 1 && isUngrouped(search.q)) {
    fill(part('events-hint'), 'Without by (…), each combination of the events’ other fields is a series of its own. ',
      element('a', { href: linkTo('search', { ...search, q: followedBy(search.q, 'by ()') }) }, 'Show one series for all events'));
  }
}

/**
 * Shows the warnings of all answers to metric queries. A later answer repeats a warning with other examples, so only its new kinds count.
 *
 * @param {Get} get
 * @param {string[]} own The page's warnings, which come first.
 * @returns {Get}
 */
function showingWarnings(get, own) {
  const warnings = [...own];
  const kindOfWarning = (/** @type {string} */ text) => text.split(':')[0];
  showWarnings(warnings);
  return async (path) => {
    const answer = await get(path);
    const known = new Set(warnings.map(kindOfWarning));
    warnings.push(...(readJson(answer.body).warnings ?? []).filter((/** @type {string} */ text) => !known.has(kindOfWarning(text))));
    showWarnings(warnings);
    return answer;
  };
}

/** @param {string} stream */
const mayNotRead = (stream) => `You may not read the stream ${stream}.`;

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
  // The first page counts anew: its range may have moved since.
  if (isFirstPage(search)) countedRange = undefined;
  if (!countedRange) histogram.clear('Counting…');
  part('histogram').hidden = !hasHistogram;
  for (const name of ['pause', 'live', 'newest', 'oldest', 'newer', 'older']) link(name, false);
  link('ungroup', hasHistogram && search.group !== undefined && { ...search, ...FIRST_PAGE, group: undefined });
  for (const name of ['error', 'counts', 'steps', 'steps-said']) part(`events-${name}`).hidden = true;
  part('events-running').hidden = false;
  part('events-progress').removeAttribute('value');
  say(part('events-hint'), '');
  showWarnings([]);
  showFilters(search, () => current?.rows.settings ?? []);
  offerDownload();
  say(part('events-said'), 'Searching…');
}

/**
 * @param {Run} run
 * @param {Tail} tail
 * @param {number} bound Where the search ends: the start of the selected range, or its end if the oldest are first.
 * @param {string} state
 */
function draw({ search, rows }, { events, start, end, cursor }, bound, state) {
  rows.show(search.order === 'asc' ? events.toReversed() : events);
  if (events.length > 0) say(part('events-hint'), '');
  if (search.order === 'asc') {
    const hasMore = cursor !== undefined || end < bound;
    say(part('events-said'), `${state}${counted(events.length, 'event')}${hasMore && events.length > 0 ? `, up to ${moment(events[0].timeMs)}` : ''}`);
    link('oldest', !isFirstPage(search) && { ...search, ...FIRST_PAGE });
    link('newer', hasMore && { ...search, from: cursor ? start : end, cursor });
    return;
  }
  const reach = cursor && events.length > 0 ? moment(events[events.length - 1].timeMs) : start > bound && `record ${count(start)}`;
  say(part('events-said'), `${state}${counted(events.length, 'event')}${reach ? `, back to ${reach}` : ''}`);
  link('pause', search.until === undefined && search.to === undefined && { ...search, to: end });
  link('live', (search.until ?? search.to) !== undefined && { ...search, until: undefined, ...FIRST_PAGE });
  link('newest', search.until !== undefined && search.to !== undefined && { ...search, ...FIRST_PAGE });
  link('older', cursor ? { ...search, to: end, cursor } : start > bound && { ...search, to: start });
}

/** @param {string[]} all */
function showWarnings(all) {
  const warnings = all.filter((warning) => !needless.some((text) => warning.includes(text)));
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
  const { columns, top } = searchOfAddress();
  for (const anchor of part('events').querySelectorAll(`[data-link=${name}]`)) {
    anchor.toggleAttribute('hidden', !target);
    if (target) anchor.setAttribute('href', linkTo('search', { ...target, columns, top }));
  }
}

/** @param {string | undefined} text */
function readTime(text) {
  try {
    return text === undefined ? undefined : toMs(text);
  } catch (cause) {
    throw new ScribeError(`Invalid time "${text}" in the URL: use a format like 2026-03-01T12:00Z, 2026-03-01 or 1h.`, { cause });
  }
}

/** @param {number | undefined} ms */
const utc = (ms) => (ms === undefined ? undefined : new Date(ms).toISOString());

/** @param {Search} search */
const isFirstPage = ({ from, to }) => from === undefined && to === undefined;
