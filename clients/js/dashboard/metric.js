/**
 * The search view for a metric query: its groups, and its bars or lines.
 *
 * @module
 */

import { readCounts } from '../src/counts.js';
import { ScribeError } from '../src/errors.js';
import { durationMs } from '../src/times.js';
import { histogram, showBars } from './bars.js';
import { findSpan, lastNanosecond, roundStepMs } from './buckets.js';
import { showCountTable, showStepTable } from './count-table.js';
import { offerDownload } from './download.js';
import { element, fill, part, say } from './elements.js';
import { explainEmpty } from './empty.js';
import { groupingByLabels } from './groups.js';
import { Lines } from './lines.js';
import { mayNotRead } from './notices.js';
import { linkTo } from './place.js';
import { followedBy, isUngrouped, namedStreamsOf, partsOfMetric, rangesOf, selectorOf, withLongerWindows, withWindow } from './query.js';
import { endingAt } from './snapshot.js';
import { planSteps, readSteps, STEPS_MAX } from './steps.js';
import { findEdgeMs, findEvents } from './tail.js';
import { count, duration, moment, utc } from './units.js';

/** @import { Run } from './events.js' */
/** @import { Server } from './server.js' */
/** @import { Get } from './tail.js' */

/**
 * A count of events gets bars, and any other metric gets lines. A sum is also taken over the selected range. If that has no start,
 * the query's window is the range, as in `scribe search`.
 *
 * @param {Run} begun
 * @param {Server} server
 */
export async function showMetric(begun, server) {
  const { search, question: { query, view, by }, times, notices } = begun;
  if ((times.sinceMs ?? -Infinity) >= (times.untilMs ?? Infinity)) throw new ScribeError('The range is empty: Since has to be before Until.');
  const ranges = rangesOf(query);
  // The server says what is wrong with a window, before anything is derived from it.
  if (ranges.length === 0 || ranges.some(({ windowMs }) => windowMs === 0)) await readCounts(begun.get, query, { view, by });
  const forbidden = ranges.flatMap(({ log }) => namedStreamsOf(log)).filter((stream) => !server.access.mayRead(`${stream}/`));
  notices.warn('grants', [...new Set(forbidden)].map(mayNotRead));
  const { nowMs, end } = await findEvents(begun.get, { query: selectorOf(query), view, by, order: 'desc' }, 1);
  const run = { ...begun, get: endingAt(begun.get, end) };
  const getAndWarn = notices.warningOf('values', run.get, run.additions);
  const parts = partsOfMetric(query);
  const question = { query: parts?.log ?? ranges[0].log, view, by };
  const hasGroups = Boolean(parts?.isSum || parts?.isCount);
  const windowEndMs = times.untilMs ?? nowMs + 1;
  const window = { sinceMs: Math.max(windowEndMs - Math.ceil(ranges[0].windowMs), 0), untilMs: windowEndMs };
  const isWindow = hasGroups && times.sinceMs === undefined;
  const summed = isWindow ? window : times;
  let isEmpty = false;
  if (hasGroups) {
    const span = await findSpan(run.get, question, summed, nowMs);
    const asked = isWindow ? query : withWindow(query, Math.max(span.endMs - span.startMs, 1));
    const groups = await readCounts(getAndWarn, asked, { time: lastNanosecond(span), view, by });
    const { said, table } = showCountTable(groups);
    offerDownload({ table });
    isEmpty = groups.length === 0;
    say(part('events-said'), `${said}, from ${moment(span.startMs)} to ${moment(span.endMs)}: ${isWindow ? 'the query’s window' : 'the selected range replaces the window'} [${parts?.window}]`);
  }
  part('histogram').hidden = false;
  if (parts?.isCount) {
    const grouping = parts.labels.length > 0 ? groupingByLabels(parts.log, parts.labels) : undefined;
    await showBars({ ...run, question, times: summed }, nowMs, { grouping, barMs: ranges[0].windowMs });
  } else {
    // The last hour has just the steps of an hour, although some time has passed since it was read.
    const stepsEndMs = durationMs(search.since ?? '') === undefined ? nowMs : run.clockMs;
    try {
      isEmpty = !(await showSteps(run, getAndWarn, stepsEndMs, hasGroups));
    } catch (error) {
      // Steps that fail leave the totals in place.
      if (!hasGroups || run.signal.aborted || !(error instanceof ScribeError)) throw error;
      histogram.clear(`The graph cannot be drawn: ${error.message}`);
    }
  }
  if (forbidden.length > 0 || part('events-hint').textContent !== '') return;
  const firstMs = isWindow ? await findEdgeMs(run.get, question, 'asc') : undefined;
  if (firstMs !== undefined && firstMs < window.sinceMs) {
    fill(part('events-hint'), `The range has no start, so only the window [${parts?.window}] is ${parts?.isCount ? 'counted' : 'in the total'}, and older events are left out. `,
      element('a', { href: linkTo('search', { ...search, since: utc(firstMs) }) }, 'Include all events'));
  } else if (isEmpty && ranges.length === 1 && ranges[0].offsetMs === 0) {
    await explainEmpty(server, run.signal, { search, question, times, settings: run.rows.settings, streams: await run.streams });
  }
}

/**
 * @param {Run} run
 * @param {Get} getAndWarn
 * @param {number} nowMs
 * @param {boolean} hasGroups Whether a table of groups is shown already, and is the download.
 * @returns {Promise<boolean>} Whether any step has a value.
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
  return series.length > 0;
}
