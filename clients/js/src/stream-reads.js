/**
 * Lists streams and reads their events, one page at a time.
 *
 * @module
 */

import { checkBounds, checkEvents } from './completeness.js';
import { ScribeError } from './errors.js';
import { toBase64 } from './proof/hash.js';
import { isUnsigned, marked, readJson, readRecord, withQuery, withSender } from './records.js';
import { containing, Selection } from './streams.js';

/** @import { Record } from './records.js' */
/** @import { Answer } from './transport.js' */
/** @import { Verifier } from './verifying.js' */

/**
 * @typedef {(path: string) => Promise<Answer>} Get
 *
 * @typedef {object} Reading
 * @property {Selection} wanted
 * @property {Uint8Array} contains
 * @property {number} limit Events in a page.
 * @property {number} [maxAgeMs] Of the cosignatures that say how far the ledger reaches.
 * @property {boolean} [closed] Whether to wait for a record that closes the range.
 * @property {() => void} onOpenRange Is called before the first event if the range has an end that nothing closes.
 *
 * @typedef {object} Page The records at positions `[start, next)` of a range that goes on to `end`.
 * @property {Record[]} records
 * @property {number} start
 * @property {number} next
 * @property {number} end
 * @property {number} expiredBefore Expired events before this position are left out.
 *
 * @typedef {object} StreamInfo A stream, with the position and arrival time of its first and last event.
 * @property {string} name
 * @property {number} firstSeq
 * @property {number} lastSeq
 * @property {Date} firstTime
 * @property {Date} lastTime
 * @property {number} [expiredBefore] With retention: its events before this position have expired; 0 if none has.
 */

/**
 * @param {Get} get
 * @param {number} limit Streams in a page.
 * @returns {AsyncGenerator<StreamInfo, void, undefined>}
 */
export async function* listStreams(get, limit) {
  for (let after; after !== null; ) {
    const { streams, next = null } = readJson((await get(withQuery('/api/v1/events', { after, limit }))).body);
    if (!Array.isArray(streams) || (next !== null && String(next) === after)) throw new ScribeError('the response is not a page of streams');
    for (const item of streams) {
      const { stream: name, first_seq: firstSeq, last_seq: lastSeq, first_time: first, last_time: last, expired_before: expiredBefore } = Object(item);
      if (typeof name !== 'string' || ![firstSeq, lastSeq, Date.parse(first), Date.parse(last), expiredBefore ?? 0].every(isUnsigned)) {
        throw new ScribeError('the response has an invalid stream');
      }
      yield { name, firstSeq, lastSeq, firstTime: new Date(first), lastTime: new Date(last), ...(expiredBefore !== undefined && { expiredBefore }) };
    }
    after = next === null ? null : String(next);
  }
}

/**
 * A stream's events as the server gives them.
 *
 * @param {Get} get
 * @param {Reading} reading
 * @returns {AsyncGenerator<Record, void, undefined>}
 */
export async function* readEvents(get, { wanted, contains, limit }) {
  const query = { limit, contains_b64: contains.length > 0 ? toBase64(contains) : undefined };
  const matches = containing(contains);
  for await (const { records } of readPages(get, wanted, query)) yield* wanted.eventsAmong(records).filter(matches).map(withSender);
}

/**
 * A stream's events, proven by the leaves of all records in the range.
 *
 * @param {Get} get
 * @param {Verifier} verifier
 * @param {Reading} reading
 * @returns {AsyncGenerator<Record, void, undefined>}
 */
export async function* readVerifiedEvents(get, verifier, { wanted, contains, limit, maxAgeMs, closed, onOpenRange }) {
  // A leaf cannot show that a value lacks some text, so a verifying client fetches all events and filters them.
  const matches = containing(contains);
  const wait = verifier.patience();
  for (;;) {
    const size = await verifier.currentSize(maxAgeMs);
    const first = await firstPage(get, wanted, { limit });
    await checkBounds(verifier, wanted, first.start, first.end, size);
    // If the range ends below both, `checkBounds` has seen a leaf that reaches `until`.
    if (wanted.hasEnd && size < wanted.end && size <= first.end) {
      if (closed && (await wait())) continue;
      onOpenRange();
    }
    for await (const { records, start, next, expiredBefore } of readPages(get, wanted, { limit }, first)) {
      const events = wanted.eventsAmong(records);
      await checkEvents(verifier, wanted, start, next, events, expiredBefore);
      yield* events.filter(matches);
    }
    return;
  }
}

/**
 * The pages of a range, each starting where the one before ended. Nothing is verified.
 *
 * @param {Get} get
 * @param {Selection} wanted
 * @param {{ [name: string]: string | number | undefined }} query
 * @param {Page} [first] The first page, if the caller has it.
 * @returns {AsyncGenerator<Page, void, undefined>}
 */
export async function* readPages(get, wanted, query, first) {
  let page = first ?? (await firstPage(get, wanted, query));
  for (let { start, end } = page; ; ) {
    if (page.next > end || page.next < start || (page.next === start && start < end)) {
      throw new ScribeError(`a page of positions ${start} to ${end} cannot end at ${page.next}`);
    }
    yield { ...page, start, end };
    start = page.next;
    if (start === end) return;
    page = await firstPage(get, new Selection(wanted.stream, { start }), { ...query, to: end });
  }
}

/** @type {(get: Get, wanted: Selection, query: { [name: string]: string | number | undefined }) => Promise<Page>} */
export const firstPage = async (get, wanted, query) => readPage(await get(marked(wanted.path({ ...query, consistency: 'linearizable' }))));

/**
 * @param {Answer} answer
 * @returns {Page}
 */
function readPage({ headers, body }) {
  const { records, next, end } = readJson(body);
  const start = Number(headers.get('scribe-start') ?? Number.NaN);
  const expiredBefore = Number(headers.get('scribe-expired-before') ?? 0);
  if (!Array.isArray(records) || ![start, next, end, expiredBefore].every(isUnsigned)) {
    throw new ScribeError('the response lacks records, next, end or the Scribe-Start header');
  }
  return { records: records.map((item) => readRecord(item, { valueIsText: true })), start, next, end, expiredBefore };
}
