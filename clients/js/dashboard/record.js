/**
 * One record: its key, its value, whether it is proven, and the other versions of its key.
 *
 * @module
 */

import { ServerError } from '../src/errors.js';
import { keyPath, readRecord, Record, withQuery } from '../src/records.js';
import { fromBase64, toUtf8 } from '../src/proof/hash.js';
import { element, fill, part, say, time } from './elements.js';
import { indented } from './indented.js';
import { parseJson } from './json.js';
import { here, linkTo, numberOf } from './place.js';
import { prove } from './proof.js';
import { readableKey, readableValue, textOf } from './readable.js';
import { rowElement, rowOf } from './rows.js';
import { bytes, count } from './units.js';

/** @import { Row } from './rows.js' */
/** @import { Server } from './server.js' */

/** Of a longer value, so much is fetched and shown. */
const SHOWN_BYTES_MAX = 64 << 10;
const VERSIONS = 20;

/** @type {Row | undefined} */
let shown;
/** The value as it stands on the page, or its beginning. @type {Uint8Array} */
let read = new Uint8Array();
/** The answer for a record that was left must not come under the next one. */
let asked = 0;

/** @param {Server} server */
export function beginRecord(server) {
  part('record-verify').addEventListener('click', async () => {
    if (!shown) return;
    const { seq, key, timestampMs, isDelete } = shown;
    const verdict = element('div', {});
    fill(part('record-verdict'), verdict);
    try {
      const value = isDelete ? null : await wholeValue(server, shown);
      await prove(server, new Record(seq, key, value, timestampMs), verdict);
    } catch (error) {
      fill(verdict, message(error));
    }
  });
  part('record-save').addEventListener('click', async () => {
    if (!shown) return;
    try {
      const value = await wholeValue(server, shown);
      const url = URL.createObjectURL(new Blob([/** @type {BlobPart} */ (value)], { type: 'application/octet-stream' }));
      element('a', { href: url, download: `record-${shown.seq}` }).click();
      setTimeout(() => URL.revokeObjectURL(url), 60_000);
    } catch (error) {
      fill(part('record-verdict'), message(error));
    }
  });
  part('record-older-versions').addEventListener('click', () => shown && listVersions(server, shown, asked));
}

/** @param {Server} server */
export async function showRecord(server) {
  const question = (asked += 1);
  const seq = numberOf(here().query, 'seq') ?? 0;
  shown = undefined;
  read = new Uint8Array();
  say(part('record-title'), `Record ${count(seq)}`);
  for (const id of ['record-key', 'record-about', 'record-value', 'record-verdict', 'record-versions']) fill(part(id));
  part('record-actions').hidden = true;
  part('record-older-versions').hidden = true;
  try {
    const row = await find(server, seq);
    if (question !== asked) return;
    shown = row;
    fill(part('record-key'), readableKey(row.key));
    const size = row.isDelete ? 'deletes the key' : `puts ${bytes(row.valueBytes ?? 0)}`;
    fill(part('record-about'), `${size}, written `, time(row.timestampMs), ' · ', element('a', { href: linkTo('keys', { at: seq }) }, 'all keys as of this record'));
    const [, stream, position] = /^([\w.-]+)\/([0-9a-f]{16})$/.exec(textOf(row.key) ?? '') ?? [];
    if (Number.parseInt(position, 16) === seq) part('record-about').append(' · ', element('a', { href: linkTo('search', { stream, around: seq }) }, 'surrounding events'));
    await Promise.all([showValue(server, row, question), listVersions(server, row, question)]);
  } catch (error) {
    if (question === asked) fill(part('record-about'), message(error));
  }
}

/**
 * @param {Server} server
 * @param {number} seq
 * @returns {Promise<Row>}
 */
async function find(server, seq) {
  try {
    const page = await server.json(withQuery('/api/v1/records', { from: seq, limit: 1, keys_only: 'true', consistency: 'stale' }));
    if (page.records.length === 0) throw new Error('There is no such record yet.');
    return rowOf(page.records[0]);
  } catch (error) {
    if (!(error instanceof ServerError && error.status === 403)) throw error;
    // Whoever may read some of the keys is given their records one by one, with their values.
    const record = await server.json(`/api/v1/records/${seq}?consistency=stale`);
    return { ...rowOf(record), valueBytes: readRecord(record, { valueIsText: true }).value?.length ?? null };
  }
}

/**
 * @param {Server} server
 * @param {Row} row
 * @param {number} question
 */
async function showValue(server, row, question) {
  const value = row.isDelete ? undefined : await valueOf(server, row, SHOWN_BYTES_MAX);
  if (question !== asked) return;
  if (value) writeValue(value, row);
  // Not before, so that what is verified is what one sees.
  part('record-actions').hidden = false;
  part('record-save').hidden = row.isDelete;
}

/**
 * @param {Uint8Array} value Or its beginning.
 * @param {Row} row
 */
function writeValue(value, { valueBytes }) {
  read = value;
  const beginning = value.subarray(0, SHOWN_BYTES_MAX);
  const json = beginning.length === valueBytes ? parseJson(textOf(beginning) ?? '') : undefined;
  fill(part('record-value'),
    valueBytes === 0 ? element('p', { class: 'quiet' }, 'The value is empty.') : json ? indented(json) : readableValue(beginning),
    beginning.length !== valueBytes && element('p', { class: 'quiet' }, `These are the first ${bytes(beginning.length)} of ${bytes(valueBytes ?? 0)}. Download the value to see all of it.`),
  );
}

/**
 * All of the value that is shown. What has to be fetched anew is also shown anew: a node that gives one value to be read and
 * another to be verified gains nothing.
 *
 * @param {Server} server
 * @param {Row} row
 */
async function wholeValue(server, row) {
  if (read.length === row.valueBytes) return read;
  const value = await valueOf(server, row);
  if (shown === row) writeValue(value, row);
  if (value.length === row.valueBytes) return value;
  throw new Error(`The node says that the value has ${row.valueBytes} bytes, and gives ${value.length}.`);
}

/**
 * Adds the next older versions of the key.
 *
 * @param {Server} server
 * @param {Row} row
 * @param {number} question
 */
async function listVersions(server, row, question) {
  const list = part('record-versions');
  const before = list.lastElementChild?.getAttribute('data-seq');
  const path = withQuery(`${keyPath(row.key)}/history`, { before, limit: VERSIONS, keys_only: 'true', consistency: 'stale' });
  const page = await server.json(path);
  if (question !== asked) return;
  for (const document of page.versions) {
    const version = rowElement(rowOf(document, row.key), { withKey: false, isHere: document.seq === row.seq });
    version.setAttribute('data-seq', document.seq);
    list.append(version);
  }
  part('record-older-versions').hidden = page.next_before === null;
}

/**
 * The value of a record, or its beginning.
 *
 * @param {Server} server
 * @param {Row} row
 * @param {number} [bytesMax]
 */
async function valueOf(server, { key, seq, valueBytes }, bytesMax = Infinity) {
  if (key.length <= 2 && key.every((byte) => byte === 0x2e)) {
    // No URL can name such a key.
    const { value, value_b64: coded } = await server.json(`/api/v1/records/${seq}?consistency=stale`);
    return coded === undefined ? toUtf8(value) : fromBase64(coded);
  }
  const path = withQuery(keyPath(key).replace('/api/v1/kv/', '/get/'), { at: seq, consistency: 'stale' });
  /** @type {{ [name: string]: string }} */
  const part = (valueBytes ?? 0) > bytesMax ? { range: `bytes=0-${bytesMax - 1}` } : {};
  return (await server.get(path, part)).body;
}

/** @param {unknown} error */
const message = (error) => element('p', { class: 'refused' }, error instanceof Error ? error.message : String(error));
