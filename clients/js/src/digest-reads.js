/**
 * Reads of a stream for `digests: true`: the events of a range and their senders, proven by one digest of the stream.
 *
 * The digest is a record, so keys, witnesses and the remembered checkpoint apply. Without a digest there is no answer. The grant
 * `evidence` suffices.
 *
 * @module
 */

import { proveVersions } from './erasures.js';
import { Expired, ServerError, Undecided, VerificationError } from './errors.js';
import { toUtf8 } from './proof/hash.js';
import { Receipt } from './proof/receipt.js';
import { RangeCheck } from './proof/stream-range.js';
import { digestKey, parseDigest } from './proof/stream.js';
import { leafOf, marked, readJson, Record, RETENTION_KEY, withQuery, withSender } from './records.js';
import { firstPage, readPages } from './stream-reads.js';
import { containing, digestsPath, Selection } from './streams.js';
import { DigestNotSigned } from './verifying.js';

/** @import { Checkpoint } from './proof/note.js' */
/** @import { Digest } from './proof/stream.js' */
/** @import { Get, Reading } from './stream-reads.js' */
/** @import { Verifier } from './verifying.js' */

/**
 * @typedef {{ get: Get, post: Get }} Requests
 * @typedef {{ proof: any, digest: Digest, record: Record, receipt: Receipt, versions: Record[] }} Offer A server's proof with its last
 *   digest and its retention records, unverified. An API key with a prefix cannot read requests to erase in any other way.
 */

/**
 * An event is yielded once its page of 256 is proven.
 *
 * @param {Requests} requests
 * @param {Verifier} verifier
 * @param {Reading} reading
 * @returns {AsyncGenerator<Record, void, undefined>}
 */
export async function* readByDigest(requests, verifier, reading) {
  try {
    yield* readRange(requests, verifier, reading);
  } catch (error) {
    if (!(error instanceof Expired)) throw error;
    const judged = await judgeExpiry(requests, verifier, reading).catch((failure) => {
      if (!(failure instanceof ServerError)) throw failure;
    });
    throw judged ?? error;
  }
}

/**
 * Checks one event and its sender, and gives the checkpoint that shows its digest.
 *
 * @param {Requests} requests
 * @param {Verifier} verifier
 * @param {string} stream
 * @param {Record} event
 */
export async function checkEvent(requests, verifier, stream, event) {
  const wanted = new Selection(stream, { start: event.seq, end: event.seq + 1 });
  const { proof, versions, check, checkpoint } = await proveRange(requests, verifier, wanted);
  const entry = await entryOf(event);
  await withEvidence(verifier, { proof, events: [event] }, () => {
    check.push(entry);
    check.finish();
  });
  await verifier.checkErasures([event], versions);
  return checkpoint;
}

/**
 * The error of a read that has met its stream's expired events. It says whether retention records excuse them.
 *
 * @param {Requests} requests
 * @param {Verifier} verifier
 * @param {Reading} reading
 */
async function judgeExpiry(requests, verifier, { wanted: { stream, start }, maxAgeMs }) {
  const { expiredBefore: before } = await firstPage(requests.get, new Selection(stream, {}), { limit: 1 });
  if (before <= start) return undefined;
  const { proof, versions, check } = await proveRange(requests, verifier, new Selection(stream, { start: before, end: before }), maxAgeMs);
  await withEvidence(verifier, { proof }, () => check.finish());
  const excuse = check.before && (await proveVersions(verifier, versions)).excuseExpiry(stream, check.before, Date.now());
  const unshown = verifier.lacksProofs ? 'an API key without the proofs grant gets no retention records' : 'it shows no retention records that cover them';
  const doubt = excuse?.isCovered ? excuse.doubt : unshown;
  const what = `events of stream ${stream} before position ${before} have expired`;
  const detail = `${doubt ? `only the server says that ${what} (${doubt})` : what}: read the rest with start: ${before}`;
  return Object.assign(new Expired(410, 'expired', detail), { before, isProven: !doubt });
}

/**
 * A proof whose digest is the ledger's, and a check that is ready for the range's first event.
 *
 * @param {Requests} requests
 * @param {Verifier} verifier
 * @param {Selection} wanted
 * @param {number} [maxAgeMs]
 * @returns {Promise<Offer & { check: RangeCheck, checkpoint: Checkpoint }>}
 */
async function proveRange(requests, verifier, wanted, maxAgeMs) {
  const size = await verifier.sizeForDigest(maxAgeMs);
  let offer = await findDigest(requests, verifier, wanted, size);
  let checkpoint;
  for (const wait = verifier.patience(); !checkpoint; ) {
    try {
      checkpoint = await verifier.checkDigest(offer.record, offer.receipt);
    } catch (error) {
      if (!(error instanceof DigestNotSigned && (await wait()))) throw error;
      offer = await awaitDigest(requests.get, verifier, wanted, size);
    }
  }
  const { proof, digest } = offer;
  if (wanted.start < digest.start && wanted.sinceMs < digest.startMs) {
    throw new Undecided(`digests cover the events from record ${digest.start} on: start there, or read without digests: true`);
  }
  return { ...offer, checkpoint, check: await withEvidence(verifier, { proof }, () => new RangeCheck(proof, digest, wanted)) };
}

/**
 * @param {Requests} requests
 * @param {Verifier} verifier
 * @param {Reading} reading
 * @returns {AsyncGenerator<Record, void, undefined>}
 */
async function* readRange(requests, verifier, { wanted, contains, limit, maxAgeMs, onOpenRange }) {
  const { proof, digest, versions, check } = await proveRange(requests, verifier, wanted, maxAgeMs);
  if (wanted.hasEnd && !closes(digest, wanted)) onOpenRange();

  const matches = containing(contains);
  /** @type {Record[]} */
  const unproven = [];
  let yielded = 0;
  /** @param {() => void} step */
  const advance = async (step) => {
    await withEvidence(verifier, { proof, events: unproven }, step);
    const proven = unproven.splice(0, check.proven - yielded);
    yielded = check.proven;
    await verifier.checkErasures(proven, versions);
    return proven.filter(matches).map(withSender);
  };
  const to = Math.min(wanted.end, digest.size);
  for await (const { records, expiredBefore } of wanted.start < to ? readPages(requests.get, wanted, { limit, to }) : []) {
    // The events may have expired since the proof was made.
    if (proof.pieces[0]?.last_seq < expiredBefore) throw wanted.expired(expiredBefore);
    const events = wanted.eventsAmong(records);
    const entries = await Promise.all(events.map(entryOf));
    for (const event of events) unproven.push(event);
    yield* await advance(() => entries.forEach((entry) => check.push(entry)));
  }
  yield* await advance(() => check.finish());
}

/**
 * A digest that closes the range, or else covers the first `size` records. The ledger writes one if it has none.
 *
 * @param {Requests} requests
 * @param {Verifier} verifier
 * @param {Selection} wanted
 * @param {number} size
 * @returns {Promise<Offer>}
 */
async function findDigest({ get, post }, verifier, wanted, size) {
  const known = wanted.hasEnd ? await fetchOffer(get, verifier, wanted) : undefined;
  if (known && closes(known.digest, wanted)) return known;
  await post(digestsPath(wanted.stream)).catch(refuse);
  return awaitDigest(get, verifier, wanted, size);
}

/**
 * @param {Get} get
 * @param {Verifier} verifier
 * @param {Selection} wanted
 * @param {number} size
 * @returns {Promise<Offer>}
 */
async function awaitDigest(get, verifier, wanted, size) {
  const wait = verifier.patience();
  for (;;) {
    const offer = await fetchOffer(get, verifier, wanted);
    if (offer && (closes(offer.digest, wanted) || offer.digest.size >= size)) return offer;
    if (await wait()) continue;
    if (!offer) refuse(new ServerError(404, 'not-found', 'the server did not return the requested digest'));
    await verifier.reject(`the digest is old: it covers ${offer.digest.size} of ${size} records`, { stream_proof: offer.proof });
  }
}

/**
 * Nothing if the stream has no digest.
 *
 * @param {Get} get
 * @param {Verifier} verifier
 * @param {Selection} wanted
 * @returns {Promise<Offer | undefined>}
 */
async function fetchOffer(get, verifier, wanted) {
  // Without the grant `proofs`, a range with an erased event is proven only on request.
  const answer = await get(marked(withQuery(digestsPath(wanted.stream), wanted.query))).catch((error) => {
    return error instanceof ServerError && error.type === 'not-found' ? undefined : refuse(error);
  });
  if (!answer) return undefined;
  const proof = readJson(answer.body);
  return withEvidence(verifier, { proof }, () => {
    const { value, receipt } = Object(Array.isArray(proof.digests) && proof.digests.at(-1));
    if (typeof value !== 'string' || typeof receipt !== 'string') throw new VerificationError('the proof has no digest');
    const [digest, parsed] = [parseDigest(value), Receipt.parse(receipt)];
    const { leaf } = parsed;
    if (digest.stream !== wanted.stream) throw new VerificationError('the digest belongs to a different stream');
    if (digest.size > leaf.seq || digest.timeMs > leaf.timestampMs) throw new VerificationError('the digest covers records that were written after it');
    const versions = Array.isArray(proof.retention) ? proof.retention.map(readVersion) : [];
    return { proof, digest, record: new Record(leaf.seq, digestKey(digest), toUtf8(value), leaf.timestampMs), receipt: parsed, versions };
  });
}

/** @param {unknown} item */
function readVersion(item) {
  const { value, receipt } = Object(item);
  if (typeof value !== 'string' || typeof receipt !== 'string') throw new VerificationError('the proof has an invalid retention record');
  const { leaf } = Receipt.parse(receipt);
  return new Record(leaf.seq, toUtf8(RETENTION_KEY), toUtf8(value), leaf.timestampMs);
}

/**
 * Runs a pure check, and keeps what it refuses.
 *
 * @template T
 * @param {Verifier} verifier
 * @param {{ proof: unknown, events?: Record[] }} answers
 * @param {() => T} check
 * @returns {Promise<T>}
 */
async function withEvidence(verifier, { proof, events = [] }, check) {
  try {
    return check();
  } catch (error) {
    if (!(error instanceof VerificationError)) throw error;
    return verifier.reject(error.why, { stream_proof: proof }, events);
  }
}

/**
 * @param {unknown} error
 * @returns {never}
 */
function refuse(error) {
  if (!(error instanceof ServerError && [400, 404, 405, 409].includes(error.status))) throw error;
  throw new ServerError(error.status, error.type, `digests: true needs stream digests of this range: ${error.detail}`);
}

/** @type {(digest: Digest, wanted: Selection) => boolean} */
const closes = ({ size, timeMs }, { end, untilMs }) => size >= end || timeMs >= untilMs;

/** @param {Record} event */
const entryOf = async (event) => ({ leaf: await leafOf(event), sender: event.claimedSender ?? '' });
