/**
 * Saves all matches of a search as CSV or NDJSON. A file is saved only when it is complete.
 *
 * @module
 */

import { ScribeError, ServerError } from '../src/errors.js';
import { toBase64 } from '../src/proof/hash.js';
import { Content, LINE } from './content.js';
import { part, save, say } from './elements.js';
import { HISTORY_LOST, inOneHistory, isHistoryLost } from './history.js';
import { sleep } from './live.js';
import { parsePath } from './paths.js';
import { onlyStreamOf } from './query.js';
import { BYTE_ORDER_MARK, csvRow } from './sheet.js';
import { readPages } from './tail.js';
import { counted, moment } from './units.js';

/** @import { Server } from './server.js' */
/** @import { Get, Preview, Range } from './tail.js' */

/** @typedef {{ range: () => Range, columns: () => string[] } | { table: () => string[][] }} Offer Events, or the values of a metric query. */

const PAGE_EVENTS = 5_000;
/** The page answers the user between so many events. */
const SLICE_EVENTS = 1_000;
const TYPES = { csv: 'text/csv', ndjson: 'application/x-ndjson' };
const utf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/** @type {Offer | undefined} */
let offered;
/** @type {AbortController | undefined} */
let running;

/** @param {Server} server */
export function beginDownloads(server) {
  for (const format of /** @type {const} */ (['csv', 'ndjson'])) {
    part(`download-${format}`).addEventListener('click', () => {
      if (!offered || running) return;
      if ('table' in offered) save(new Blob([BYTE_ORDER_MARK, offered.table().map(csvRow).join('')], { type: TYPES.csv }), 'counts.csv');
      else download(server, format, offered.range(), offered.columns());
    });
  }
  part('download-cancel').addEventListener('click', () => running?.abort());
}

/**
 * Sets what the buttons download. A running download goes on.
 *
 * @param {Offer} [offer]
 */
export function offerDownload(offer) {
  offered = offer;
  part('download-csv').hidden = !offer;
  part('download-ndjson').hidden = !offer || 'table' in offer;
  if (!running) say(part('download-said'), '');
}

/**
 * @param {Server} server
 * @param {keyof typeof TYPES} format
 * @param {Range} range
 * @param {string[]} columns
 */
async function download(server, format, range, columns) {
  const { signal } = (running = new AbortController());
  const { header, lineOf } = format === 'csv' ? csv(range, columns.length > 0 ? columns : [LINE]) : { header: '', lineOf: jsonLine };
  // The browser can move blobs to disk, which it cannot do with strings.
  const blobs = [new Blob([header])];
  let total = 0;
  part('download-cancel').hidden = false;
  say(part('download-said'), 'Downloading…');
  try {
    for await (const { events } of readPages(withinRateLimit(inOneHistory(server), signal), range, () => PAGE_EVENTS, Infinity)) {
      for (let at = 0; at < events.length; at += SLICE_EVENTS) {
        const blob = new Blob([events.slice(at, at + SLICE_EVENTS).map(lineOf).join('')]);
        // Reading fails if the browser had no room for the blob.
        await blob.slice(-1).arrayBuffer();
        blobs.push(blob);
      }
      signal.throwIfAborted();
      total += events.length;
      say(part('download-said'), `Downloading: ${counted(total, 'event')}…`);
    }
    save(new Blob(blobs, { type: TYPES[format] }), `${onlyStreamOf(range.query) ?? 'events'}-${moment(Date.now()).replace(/\D/g, '-')}.${format}`);
    say(part('download-said'), `Downloaded ${counted(total, 'event')}.`);
  } catch (error) {
    const why = error instanceof ScribeError ? error.message : 'the file is too large for the browser. Narrow the search, or use scribe export.';
    say(part('download-said'), signal.aborted ? 'Cancelled.' : `Nothing was saved: ${isHistoryLost(error) ? HISTORY_LOST : why}`);
    if (!(error instanceof ScribeError || error instanceof DOMException)) throw error;
  } finally {
    running = undefined;
    part('download-cancel').hidden = true;
  }
}

/** @type {(get: Server['get'], signal: AbortSignal) => Get} */
const withinRateLimit = (get, signal) => async (path) => {
  for (;;) {
    try {
      return await get(path, { 'scribe-purpose': 'export' }, signal);
    } catch (error) {
      if (!(error instanceof ServerError && error.status === 429)) throw error;
      await sleep(error.retryAfterMs || 1_000, signal);
    }
  }
};

/**
 * Like the table, the file begins with the time that the search goes by.
 *
 * @param {Range} range
 * @param {string[]} chosen
 */
function csv({ by }, chosen) {
  const columns = by === 'time' ? chosen : chosen.filter((column) => column !== 'arrived');
  const paths = columns.map(parsePath);
  const lineOf = (/** @type {Preview} */ event) => {
    const content = new Content(event);
    return csvRow([new Date(event.timeMs).toISOString(), ...columns.map((column, at) => content.values(column, paths[at]).join(','))]);
  };
  return { header: BYTE_ORDER_MARK + csvRow([by === 'time' ? 'happened' : 'arrived', ...columns]), lineOf };
}

/** @param {Preview} event */
function jsonLine({ head }) {
  let text;
  try {
    text = utf8.decode(head);
    JSON.parse(text);
    // Valid JSON has line breaks only between its tokens.
    return `${text.replace(/[\r\n]/g, ' ')}\n`;
  } catch {
    return `${JSON.stringify(text === undefined ? { value_b64: toBase64(head) } : { value: text })}\n`;
  }
}
