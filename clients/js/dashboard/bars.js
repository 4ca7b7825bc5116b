/**
 * Counts a search's matches into the page's one histogram.
 *
 * @module
 */

import { ScribeError } from '../src/errors.js';
import { countInto, cut, findSpan } from './buckets.js';
import { countGroups } from './groups.js';
import { Histogram } from './histogram.js';
import { linkTo } from './place.js';
import { FIRST_PAGE, goTo, searchOfAddress } from './search-form.js';
import { utc } from './units.js';

/** @import { Run } from './events.js' */
/** @import { Grouping } from './groups.js' */

export const histogram = new Histogram((startMs, endMs) => goTo({ ...searchOfAddress(), since: utc(startMs), until: utc(endMs), ...FIRST_PAGE }));

/**
 * A count that fails leaves the events in place.
 *
 * @param {Run} run
 * @param {number} nowMs
 * @param {{ grouping?: Grouping, barMs?: number }} how `barMs` is the width of a bar, if the range has several of them and they fit.
 * @returns {Promise<{ startMs: number, endMs: number } | undefined>} The times that were counted.
 */
export async function showBars({ search, question, times, get, signal, notices }, nowMs, { grouping, barMs = 0 }) {
  try {
    const { startMs, barsEndMs, endMs } = await findSpan(get, question, times, nowMs);
    const { buckets, stepMs } = cut(startMs, barsEndMs, histogram.bucketsMax, 2 * barMs <= barsEndMs - startMs ? barMs : 0);
    const future = { startMs: barsEndMs, endMs, count: 0 };
    await countInto(get, question, barsEndMs < endMs ? [...buckets, future] : buckets);
    const getGroups = grouping?.additions ? notices.warningOf('groups', get, grouping.additions) : get;
    const groups = grouping ? await countGroups(getGroups, question, grouping, buckets) : [];
    const toFuture = linkTo('search', { ...search, ...FIRST_PAGE, since: utc(Math.max(barsEndMs, nowMs)), until: utc(endMs) });
    histogram.show(buckets, stepMs, { events: future.count, link: toFuture });
    if (grouping && groups.length > 0) histogram.split(grouping.title, groups);
    return { startMs, endMs };
  } catch (error) {
    if (signal.aborted || !(error instanceof ScribeError)) throw error;
    histogram.clear(`The events cannot be counted: ${error.message}`);
    return undefined;
  }
}
