/**
 * What a verdict says beyond the proof: a restore, a retired signing key, and when witnesses cosigned.
 *
 * A node that refuses or lacks one of these answers only makes the verdict shorter.
 *
 * @module
 */

import { ServerError, Undecided } from '../src/errors.js';
import { Checkpoint, parseNote } from '../src/proof/note.js';
import { readRecord, withQuery } from '../src/records.js';
import { element, time } from './elements.js';
import { linkTo } from './place.js';
import { readableText } from './readable.js';
import { count, counted } from './units.js';

/** @import { Verifier } from '../src/verifying.js' */
/** @import { Server } from './server.js' */

const EPOCH_PREFIX = '\0scribe\0epoch/';
/** A time of 8 bytes and an Ed25519 signature. */
const COSIGNATURE_BYTES = 72;

/**
 * A list item for each finding. Throws {@link Undecided} if only retired keys have signed the checkpoint.
 *
 * @param {Server} server
 * @param {Verifier} verifier
 * @param {Checkpoint} checkpoint
 * @param {number} size What was verified lies among so many records.
 */
export async function provenance(server, verifier, checkpoint, size) {
  const found = await Promise.all([restore(server, verifier, checkpoint), retiredKeys(server, verifier, checkpoint), witnesses(server, checkpoint, size)]);
  return found.flat();
}

/**
 * @param {Server} server
 * @param {Verifier} verifier
 * @param {Checkpoint} checkpoint
 */
async function restore(server, verifier, { origin }) {
  // A ledger with a name of its own has no epoch in its origin, and a tenant may not read the record.
  const path = withQuery('/api/v1/kv', { prefix: EPOCH_PREFIX, limit: 1_000, consistency: 'stale' });
  const item = server.access.mayRead(EPOCH_PREFIX) ? (await listAt(server, path, 'items')).at(-1) : undefined;
  const record = item === undefined ? undefined : readRecord(item);
  if (record) await verifier.checkRecords([record], record.keyText.startsWith(EPOCH_PREFIX));
  const [recorded, named] = [record?.keyText.slice(EPOCH_PREFIX.length), /^scribe\/[0-9a-f]{32}\/(\d+)$/.exec(origin)?.[1]].map((text) => Number(text ?? 1));
  const epoch = Math.max(recorded, named);
  if (epoch <= 1) return [];
  const when = record && recorded === epoch ? [' on ', time(record.timestampMs), ', at ', element('a', { href: linkTo('record', { seq: record.seq }) }, `record ${count(record.seq)}`)] : [];
  return [element('li', {}, element('strong', {}, 'The ledger was restored'), ...when, `: this is epoch ${epoch}. Records that were written shortly before a restore may be lost.`)];
}

/**
 * @param {Server} server
 * @param {Verifier} verifier
 * @param {Checkpoint} checkpoint
 */
async function retiredKeys(server, verifier, checkpoint) {
  const retired = await listAt(server, '/api/v1/keys', 'retired');
  if (retired.length === 0) return [];
  // The checkpoint may be the remembered one, which other members have signed by now.
  const fresh = verifier.lacksProofs ? checkpoint.note : new TextDecoder().decode((await server.get('/checkpoint')).body);
  const notes = [checkpoint.note, ...(parseNote(fresh).text === parseNote(checkpoint.note).text ? [fresh] : [])];
  const signers = [];
  for (const key of verifier.keys) {
    const opened = await Promise.allSettled(notes.map((note) => Checkpoint.open(note, [key])));
    if (opened.some(({ status }) => status === 'fulfilled')) signers.push(key);
  }
  const ids = signers.filter((key) => retired.includes(`${key}`)).map(({ id }) => id).join(', ');
  if (signers.every((key) => retired.includes(`${key}`))) {
    throw new Undecided(`only a retired key (${ids}) has signed the checkpoint, and anyone with a copy of that key could forge it. Open the dashboard of a current member`);
  }
  return ids ? [element('li', {}, `A retired key (${ids}) has signed the checkpoint, and so has a current one.`)] : [];
}

/**
 * The page has no witness's key, so it can only repeat what the cosignatures say.
 *
 * @param {Server} server
 * @param {Checkpoint} checkpoint
 * @param {number} size
 */
async function witnesses(server, { origin }, size) {
  /** @type {Map<string, Element>} */
  const newest = new Map();
  for (const note of (await listAt(server, '/api/v1/checkpoints/cosigned', 'checkpoints')).map(String)) {
    const cosigned = Checkpoint.hearsay(note);
    for (const { name, signature } of cosigned.origin === origin ? parseNote(note).signatures : []) {
      if (signature.length !== COSIGNATURE_BYTES || newest.has(name)) continue;
      const ms = 1_000 * Number(new DataView(signature.buffer, signature.byteOffset).getBigUint64(0));
      newest.set(name, element('li', {},
        'The node says that witness ', readableText(name), ` cosigned ${counted(cosigned.size, 'record')} on `, time(ms),
        cosigned.size < size ? ', which does not cover this yet' : '', '. This page does not check cosignatures; use “scribe verify --witness”.',
      ));
    }
  }
  return [...newest.values()];
}

/**
 * @param {Server} server
 * @param {string} path
 * @param {string} field
 * @returns {Promise<unknown[]>}
 */
async function listAt(server, path, field) {
  try {
    const list = (await server.json(path))[field];
    return Array.isArray(list) ? list : [];
  } catch (error) {
    if (error instanceof ServerError && [403, 404].includes(error.status)) return [];
    throw error;
  }
}
