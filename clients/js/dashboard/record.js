/**
 * One record: its key, its value, whether it is proven, and the other versions of its key.
 *
 * @module
 */

import { Erased, Expired, Removed, VerificationError } from '../src/errors.js';
import { keyPath, readJson, readRecord, Record, withQuery } from '../src/records.js';
import { fromBase64, toHex, toUtf8 } from '../src/proof/hash.js';
import { streamOf } from '../src/streams.js';
import { element, fill, part, save, say, time } from './elements.js';
import { indented } from './indented.js';
import { parseJson } from './json.js';
import { patiently, pollSignal } from './live.js';
import { here, linkTo, numberOf } from './place.js';
import { isRefuted, prove, showFailure } from './proof.js';
import { readableKey, readableValue, textOf } from './readable.js';
import { ownLabel, rowElement, rowOf, senderLink } from './rows.js';
import { bytes, count } from './units.js';

/** @import { Row } from './rows.js' */
/** @import { Server } from './server.js' */
/** @import { Get } from './tail.js' */

/** @typedef {Pick<Server, 'access' | 'json'> & { get: (path: string, headers?: { [name: string]: string }) => ReturnType<Get>, left: AbortSignal }} Source */

/** Of a longer value, so much is fetched and shown. */
const SHOWN_BYTES_MAX = 64 << 10;
const VERSIONS = 20;

/** @type {Row | undefined} */
let shown;
/** The value as it stands on the page, or its beginning. @type {Uint8Array} */
let read = new Uint8Array();
/** The requests for the record that is shown. They end when the user leaves it. @type {Source} */
let source;

/** @param {Server} server */
export function beginRecord(server) {
  part('record-verify').addEventListener('click', async () => {
    if (!shown) return;
    const { seq, key, timestampMs, isDelete, sender, erased } = shown;
    const verdict = element('div', {});
    fill(part('record-verdict'), verdict);
    try {
      const value = isDelete || erased ? null : await wholeValue(source, shown);
      await prove(server, new Record(seq, key, value, timestampMs, { claimedSender: sender, erased: erased && { ...erased } }), verdict);
    } catch (error) {
      showFailure(verdict, error);
    }
  });
  part('record-save').addEventListener('click', async () => {
    if (!shown) return;
    const [{ seq }, { left }] = [shown, source];
    try {
      const value = await wholeValue(source, shown);
      save(new Blob([/** @type {BlobPart} */ (value)], { type: 'application/octet-stream' }), `record-${seq}`);
    } catch (error) {
      if (!left.aborted) complain(part('record-verdict'), error);
    }
  });
  part('record-older-versions').addEventListener('click', async () => {
    const [button, { left }] = [part('record-older-versions'), source];
    if (!shown || button.hasAttribute('aria-disabled')) return;
    button.setAttribute('aria-disabled', 'true');
    await listVersions(source, shown).catch((error) => left.aborted || complain(part('record-verdict'), error));
    if (!left.aborted) button.removeAttribute('aria-disabled');
  });
}

/**
 * @param {Server} server
 * @param {AbortSignal} left Aborted when the user navigates away.
 */
export async function showRecord(server, left) {
  const waiting = (/** @type {Error | undefined} */ error) => say(part('record-said'), error?.message ?? '');
  /** @type {Source['get']} */
  const get = (path, headers) => patiently((own) => server.get(own, headers, pollSignal(server, left)), left, { waiting })(path);
  source = { access: server.access, get, json: async (path) => readJson((await get(path)).body), left };
  const seq = numberOf(here().query, 'seq') ?? 0;
  shown = undefined;
  read = new Uint8Array();
  say(part('record-title'), `Record ${count(seq)}`);
  for (const id of ['record-said', 'record-key', 'record-about', 'record-sender', 'record-value', 'record-verdict', 'record-versions']) fill(part(id));
  part('record-actions').hidden = true;
  for (const id of ['record-history-title', 'record-history', 'record-older-versions']) part(id).hidden = true;
  part('record-older-versions').removeAttribute('aria-disabled');
  try {
    const row = await find(source, seq);
    shown = row;
    fill(part('record-key'), readableKey(row.key), ' ', ownLabel(row.key));
    const size = row.isDelete ? 'deletes the key' : row.erased ? 'value erased' : `puts ${bytes(row.valueBytes ?? 0)}`;
    fill(part('record-about'), `${size}, written `, time(row.timestampMs));
    if (!row.erased) part('record-about').append(' · ', element('a', { href: linkTo('keys', { at: seq }) }, 'all keys as of this record'));
    const stream = streamOfRow(row);
    if (stream !== undefined) part('record-about').append(' · ', element('a', { href: linkTo('search', { stream, around: seq }) }, 'surrounding events'));
    if (row.sender !== null) {
      const link = senderLink(row.sender, { stream, filter: `sender=${row.sender}` });
      fill(part('record-sender'), 'Sent by ', link, server.access.mayVerify ? ' (reported by the node). The record’s proof does not cover its sender.' : ' (reported by the node).');
    }
    await Promise.all([showValue(source, row), listVersions(source, row)]);
  } catch (error) {
    if (!left.aborted) complain(part('record-verdict'), error);
  }
}

/**
 * @param {Source} server
 * @param {number} seq
 * @returns {Promise<Row>}
 */
async function find(server, seq) {
  let listed;
  if (server.access.mayRead('')) {
    const page = await server.json(withQuery('/api/v1/records', { from: seq, to: seq + 1, keys_only: 'true', erased: 'mark', consistency: 'stale' }));
    if (page.next === seq) throw new Error('There is no such record yet.');
    listed = page.records.length > 0 ? rowOf(page.records[0]) : undefined;
  }
  // A list skips expired events and the ledger's hidden records, and whoever may read only some keys is given records one by one.
  const row = listed && listed.seq <= seq ? listed : await findAlone(server, seq).catch((error) => findMarked(server, seq, error));
  if (row.seq !== seq) throw new VerificationError(`requested record ${count(seq)}, got record ${count(row.seq)}`);
  return row;
}

/**
 * @param {Source} server
 * @param {number} seq
 * @returns {Promise<Row>}
 */
async function findAlone(server, seq) {
  const record = await server.json(`/api/v1/records/${seq}?consistency=stale`);
  return { ...rowOf(record), valueBytes: readRecord(record, { valueIsText: true }).value?.length ?? null };
}

/**
 * An erased event of a customer. Only a list has its mark, and such a key lists only its own prefixes.
 *
 * @param {Source} server
 * @param {number} seq
 * @param {unknown} refusal
 * @returns {Promise<Row>}
 */
async function findMarked(server, seq, refusal) {
  for (const prefix of refusal instanceof Erased ? server.access.evidencePrefixes : []) {
    const page = await server.json(withQuery('/api/v1/records', { prefix: prefix || undefined, from: seq, to: seq + 1, keys_only: 'true', erased: 'mark', consistency: 'stale' }));
    if (page.records.length > 0) return rowOf(page.records[0]);
  }
  throw refusal;
}

/** @param {Row} row */
const streamOfRow = ({ seq, key }) => streamOf({ seq, keyText: textOf(key) ?? '' });

/**
 * @param {Source} server
 * @param {Row} row
 */
async function showValue(server, row) {
  const value = row.isDelete || row.erased ? undefined : await valueOf(server, row, SHOWN_BYTES_MAX);
  if (value) writeValue(value, row);
  if (row.erased) writeMark(row.erased, server.access.mayRead(''));
  // Not before, so that what is verified is what one sees.
  part('record-actions').hidden = false;
  part('record-verify').hidden = !server.access.mayVerifyIn(streamOfRow(row));
  part('record-save').hidden = row.isDelete || row.erased !== null;
}

/**
 * @param {NonNullable<Row['erased']>} mark
 * @param {boolean} mayReadRequest
 */
function writeMark({ request, valueSha256 }, mayReadRequest) {
  const name = `request ${request}`;
  fill(part('record-value'), element('div', { class: 'verdict' }, element('div', {},
    element('strong', {}, 'The node says that the value was erased'),
    element('p', {}, 'The node refers to ', mayReadRequest ? element('a', { href: linkTo('record', { seq: request }) }, name) : name, '. The value’s SHA-256 remains: ', element('code', {}, toHex(valueSha256))),
  )));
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
 * @param {Source} server
 * @param {Row} row
 */
async function wholeValue(server, row) {
  if (read.length === row.valueBytes) return read;
  const value = await valueOf(server, row);
  if (shown === row) writeValue(value, row);
  if (value.length === row.valueBytes) return value;
  throw new VerificationError(`value size mismatch: expected ${row.valueBytes} bytes, got ${value.length}`);
}

/**
 * Adds the next older versions of the key.
 *
 * @param {Source} server
 * @param {Row} row
 */
async function listVersions(server, row) {
  const list = part('record-versions');
  const before = list.lastElementChild?.getAttribute('data-seq');
  const path = withQuery(`${keyPath(row.key)}/history`, { before, limit: VERSIONS, keys_only: 'true', erased: 'mark', consistency: 'stale' });
  const page = await server.json(path);
  for (const id of ['record-history-title', 'record-history']) part(id).hidden = false;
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
 * @param {Source} server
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

/**
 * Says why a record cannot be shown or saved.
 *
 * @param {Element} into
 * @param {unknown} error
 */
function complain(into, error) {
  const box = element('div', {}, error instanceof Error ? error.message : String(error));
  if (isRefuted(error)) showFailure(box, error);
  else if (error instanceof Removed) {
    fill(box,
      element('strong', {}, `The node says that ${error instanceof Expired ? 'the event has expired' : 'the value was erased'}`),
      element('p', {}, `Response: ${error.detail}. This page does not check that a policy or a request covers the removal. To check, run “scribe verify” with read access to the whole ledger.`),
    );
  }
  fill(into, box);
}
