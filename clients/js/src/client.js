/**
 * The client: one function for each thing that can be done with a ledger.
 *
 * @module
 */

import { Defaults, toConsole } from './advice.js';
import { checkEvents, checkGaps } from './completeness.js';
import { Consumer } from './consumer.js';
import { readCounts, readSeries, windowEnd } from './counts.js';
import { readByDigest } from './digest-reads.js';
import { refuseClaim } from './erasures.js';
import { advising, Erased, GO_ON, refuse, ScribeError, ServerError, Undecided } from './errors.js';
import { ProvenKeys } from './key-proofs.js';
import { Link, PAUSE_MS } from './link.js';
import { inBrowser } from './memory.js';
import { browser } from './producer/host.js';
import { Producer } from './producer/producer.js';
import { Quorum, WitnessKey } from './proof/cosignature.js';
import { toBase64 } from './proof/hash.js';
import { asBytes, Events, frames, FRAMES, keyPath, marked, namesKey, readJson, readRecord, Seen, withQuery } from './records.js';
import { Search } from './search.js';
import { listStreams, readEvents, readVerifiedEvents } from './stream-reads.js';
import { appendPath, containing, eventsAt, eventValues, Selection } from './streams.js';
import { sleep } from './transport.js';
import { Verifier } from './verifying.js';
import { sendWrite, WriterPool } from './writes.js';

export { BatchRefused, Erased, Expired, HistoryLost, NoAnswer, PreconditionFailed, ProducerError, Removed, ScribeError, ServerError, SpoolFull, Undecided, UnknownSigner, VerificationError } from './errors.js';
export { Checkpoint, Quorum, Receipt, VerifierKey, WitnessKey } from './proof/index.js';
export { quote } from './logql.js';
export { Record } from './records.js';
export { Consumer, Producer };

/** @import { Count, Results, Series } from './counts.js' */
/** @import { Doubt } from './link.js' */
/** @import { Reading } from './logql.js' */
/** @import { Storage } from './memory.js' */
/** @import { Host } from './producer/host.js' */
/** @import { Checkpoint } from './proof/note.js' */
/** @import { Bytes, Record, Written } from './records.js' */
/** @import { SearchOptions } from './search.js' */
/** @import { Get, StreamInfo } from './stream-reads.js' */
/** @import { Bounds } from './streams.js' */
/** @import { Time } from './times.js' */
/** @import { Answer, Request } from './transport.js' */
/** @import { Write } from './writes.js' */

/**
 * @typedef {import('./consumer.js').ConsumerOptions} ConsumerOptions
 * @typedef {import('./consumer.js').EventBatch} EventBatch
 * @typedef {import('./producer/producer.js').ProducerOptions} ProducerOptions
 */

/**
 * @typedef {object} ClientOptions
 * @property {boolean} [verify] Check the receipt of every write and the proof of every read; what does not hold throws a
 *   {@link VerificationError}.
 * @property {boolean} [complete] With `verify`, also prove that `get` gives the newest version or rightly null, and that
 *   `history` omits nothing. Both fail unless the ledger has `ledger.key_proofs` on. Scans and watches are no more complete
 *   than with `verify` alone.
 * @property {boolean} [digests] With `verify`, `events` proves a range by the stream's digest instead of the leaves of all
 *   records in it. That also proves each `sender`. The client asks the ledger to write a digest if none closes the range.
 * @property {boolean} [trustErasures] With `verify`, yield an erased record even if the server shows no proof of its erasure, as
 *   it shows none to an API key without `proofs`. Its mark has `isProven` false, and the value may be withheld.
 * @property {string[]} [keys] Whose signatures are believed, as `GET /api/v1/keys` writes them. Without them the first
 *   contact believes the server, and later ones what was believed then.
 * @property {string[]} [witnesses] Who has to have cosigned what is believed, as `scribe witness --print-key` writes their keys.
 * @property {number} [quorum] How many of them; all unless it is given.
 * @property {number} [maxAgeMs] With `witnesses`: `events`, a watch from now, and "newest" of `complete` are as of a
 *   checkpoint that the quorum has cosigned at most so long ago, or as of a later one.
 * @property {string} [state] What remembers the newest checkpoint: with Node.js a file, by default the one of `scribe
 *   verify`; in a browser the name of an item of `localStorage`.
 * @property {number} [timeoutMs] How long a call may take with all its retries; 30,000 unless set. The ledger recognises a
 *   repeated write for `limits.idempotency_window_secs` (300): stay well below.
 * @property {string} [apiKey] Sent as `Authorization: Bearer …`.
 * @property {(warning: string) => void} [onWarning] Is told that a search, a count or a range of times may not give what was
 *   meant, as with a misspelt field, and that a consumer gets no answer. By default, each warning is written to the console once.
 *
 * @typedef {object} WriteOptions
 * @property {'absent' | 'present' | number} [expect] What the key has to be for the write, or else it is a
 *   {@link PreconditionFailed}; a number is the seq of its newest version.
 * @property {string} [idempotencyKey] A write that is repeated under one, also by another program, happens once. Every call
 *   has one of its own for its retries.
 *
 * @typedef {object} GetOptions
 * @property {number} [at] The value as of this record.
 * @property {'linearizable' | 'lease' | 'stale'} [consistency]
 *
 * @typedef {object} ScanOptions
 * @property {Bytes} [start] From this key on.
 * @property {Bytes} [end] Before this key.
 * @property {number} [page] How many records are asked for at a time; 1,000 unless set.
 *
 * @typedef {object} WatchOptions
 * @property {number} [start] The first record that is wanted; without it, those that are written from now on.
 * @property {AbortSignal} [signal] Ends the watch.
 */

/** A watch is told something every five seconds. */
const SILENCE_MS = 15_000;

/** A warning is not worth a longer wait. */
const ADVICE_MS_MAX = 5_000;

/** A ledger. */
export class Client {
  #link;
  #writers = new WriterPool();
  #host;
  /** @type {((link: Link, call: (request: Request) => Promise<Answer>, pause?: (ms: number) => Promise<void>) => Verifier) | undefined} */
  #newVerifier;
  /** @type {Verifier | undefined} */
  #verifier;
  /** @type {ProvenKeys | undefined} */
  #proven;
  #digests;
  #maxAgeMs;
  #hasWarned = false;
  #defaults = new Defaults(async (path) => (await this.#link.once({ method: 'GET', path }, Math.min(this.#link.timeoutMs, ADVICE_MS_MAX))).body);
  #onWarning;

  /**
   * @param {string | string[]} [servers] Where its nodes are, `http://HOST:PORT` or `https://…`: one, several with commas
   *   between, or a list. Any of them takes any call, and the next one is asked when one does not answer.
   * @param {ClientOptions} [options]
   * @param {Storage} [storage] Where this kind of program remembers.
   * @param {Host} [host] What this kind of program offers to a producer.
   */
  constructor(servers = 'http://127.0.0.1:8001', options = {}, storage = inBrowser, host = browser) {
    const { verify = false, complete = false, digests = false, trustErasures = false, keys = [], witnesses = [], quorum, maxAgeMs, state, timeoutMs = 30_000, apiKey, onWarning = toConsole(), ...unknown } = options;
    refuse(unknown);
    const urls = (typeof servers === 'string' ? servers.split(',') : servers).map(readUrl);
    if (urls.length === 0) throw new TypeError('at least one server is required');
    if (apiKey !== undefined && !/^[\x21-\x7e]+$/.test(apiKey.trim())) throw new TypeError('the API key must be printable ASCII');
    if (!(timeoutMs > 0)) throw new TypeError(`timeoutMs must be more than 0, not ${timeoutMs}`);
    if (!verify && (keys.length > 0 || witnesses.length > 0 || state !== undefined)) {
      throw new TypeError('keys, witnesses and state need verify: true');
    }
    if (complete && !verify) throw new TypeError('complete: true needs verify: true');
    if (digests && !verify) throw new TypeError('digests: true needs verify: true');
    if (trustErasures && !verify) throw new TypeError('trustErasures: true needs verify: true');
    if (maxAgeMs !== undefined && !(witnesses.length > 0 && maxAgeMs > 0)) {
      throw new TypeError('maxAgeMs must be more than 0, and needs witnesses');
    }
    if (quorum !== undefined && witnesses.length === 0) throw new TypeError('quorum needs a list of witnesses');
    if (typeof onWarning !== 'function') throw new TypeError('onWarning must be a function');
    this.#onWarning = onWarning;
    this.#link = new Link(urls, apiKey === undefined ? {} : { authorization: `Bearer ${apiKey.trim()}` }, timeoutMs);
    this.#host = host;
    this.#digests = digests;
    this.#maxAgeMs = maxAgeMs;
    if (verify) {
      const policy = witnesses.length > 0 ? new Quorum(witnesses.map(WitnessKey.parse), quorum) : undefined;
      const trust = { keys: [...keys], quorum: policy, storage, state, servers: urls, onClaim: trustErasures ? () => {} : refuseClaim };
      this.#newVerifier = (link, call, pause = (ms) => turn(link, ms)) => new Verifier({ ...trust, get: bodies(call), pause });
      this.#verifier = this.#newVerifier(this.#link, (request) => this.#call(request));
      if (complete) this.#proven = new ProvenKeys(bodies((request) => this.#call(request)), this.#verifier, maxAgeMs);
    }
  }

  /**
   * Writes a value.
   *
   * @param {Bytes} key
   * @param {Bytes} value
   * @param {WriteOptions} [options]
   * @returns {Promise<Written>}
   */
  async put(key, value, options) {
    return this.#write('PUT', asBytes(key), asBytes(value), options);
  }

  /**
   * Ends a key's value; its history stays. A key that was never written is no error.
   *
   * @param {Bytes} key
   * @param {WriteOptions} [options]
   * @returns {Promise<Written>}
   */
  async delete(key, options) {
    return this.#write('DELETE', asBytes(key), null, options);
  }

  /**
   * Writes all of these or none, in order: pairs of a key and its value, or null to delete it.
   *
   * @param {Iterable<[Bytes, Bytes | null]>} operations
   * @param {{ idempotencyKey?: string }} [options]
   * @returns {Promise<Written>}
   */
  async batch(operations, { idempotencyKey, ...unknown } = {}) {
    refuse(unknown);
    const pairs = Array.from(operations, (operation) => {
      // A string would come apart into its first two characters.
      if (!Array.isArray(operation)) throw new TypeError('a batch must be a list of pairs: [[key, value], …]');
      const [key, value] = operation;
      return pair(asBytes(key), value === null ? null : asBytes(value));
    });
    if (pairs.length === 0) throw new TypeError('a batch must have at least one operation');
    const request = { method: 'POST', path: '/api/v1/batch', headers: { 'content-type': FRAMES }, body: frames(pairs) };
    return this.#send({ request, count: pairs.length, pairsAt: () => pairs }, idempotencyKey);
  }

  /**
   * The newest version of a key, or the one as of record `at`; null where it has no value.
   *
   * @param {Bytes} key
   * @param {GetOptions} [options]
   * @returns {Promise<Record | null>}
   */
  async get(key, { at, consistency, ...unknown } = {}) {
    refuse(unknown);
    const bytes = asBytes(key);
    if (this.#proven) return this.#proven.get(bytes, { at: at ?? undefined, consistency });
    const answer = await this.#find(withQuery(keyPath(bytes), { at, consistency }));
    if (!answer) return null;
    const record = readRecord(await this.#documentAbout(answer, bytes), { key: bytes });
    await this.#verifier?.checkRecords([record], record.value !== null && record.seq <= (at ?? Infinity));
    return record;
  }

  /**
   * All keys with a value that begin with `prefix`, in the order of their bytes, as of the moment of the first page. That no
   * key is omitted is not proven, even with `complete`.
   *
   * @param {Bytes} [prefix]
   * @param {ScanOptions} [options]
   * @returns {AsyncGenerator<Record, void, undefined>}
   */
  async *scan(prefix = '', { start = '', end, page = 1_000, ...unknown } = {}) {
    refuse(unknown);
    const [within, last] = [asBytes(prefix), end === undefined ? undefined : asBytes(end)];
    const query = { prefix: given(within), start: given(asBytes(start)), end: last, limit: page };
    let first = asBytes(start);
    const get = this.#pages(GO_ON.anew);
    for (let cursor; cursor !== null; ) {
      const answer = await get(withQuery('/api/v1/kv', { cursor, ...query }));
      const document = readJson(answer.body);
      /** @type {Record[]} */
      const records = list(document, 'items').map((item) => readRecord(item));
      const keys = records.map((record) => record.key);
      const isWithin = keys.length === 0 || (order(first, keys[0]) <= 0 && !(last && order(keys[keys.length - 1], last) >= 0));
      const areAskedFor = isWithin && ascend(keys, order) && records.every(({ key, value }) => value && beginsWith(key, within));
      await this.#verifier?.checkRecords(records, areAskedFor);
      for (const record of records) {
        yield record;
        // What comes next lies behind it.
        first = Uint8Array.of(...record.key, 0);
      }
      const next = document.next_cursor ?? null;
      if (next !== null && (typeof next !== 'string' || next === cursor)) throw new ScribeError('the response has no valid next_cursor');
      cursor = next;
    }
  }

  /**
   * All versions of a key, newest first; deletes and erased values are among them.
   *
   * @param {Bytes} key
   * @returns {AsyncGenerator<Record, void, undefined>}
   */
  async *history(key) {
    const bytes = asBytes(key);
    yield* this.#proven ? this.#proven.history(bytes) : this.#history(bytes);
  }

  /** @param {Uint8Array} bytes */
  async *#history(bytes) {
    const get = this.#pages(GO_ON.anew);
    for (let before; ; ) {
      const answer = await this.#find(marked(withQuery(`${keyPath(bytes)}/history`, { before })), get);
      if (!answer) return;
      const document = await this.#documentAbout(answer, bytes);
      /** @type {Record[]} */
      const versions = list(document, 'versions').map((item) => readRecord(item, { key: bytes }));
      const seqs = versions.map((version) => version.seq);
      const areAskedFor = ascend(seqs.toReversed()) && (before === undefined || seqs.length === 0 || seqs[0] < before);
      await this.#verifier?.checkRecords(versions, areAskedFor);
      yield* versions;
      if ((document.next_before ?? null) === null) return;
      if (seqs.length === 0) throw new ScribeError('invalid response: empty history page with a next page');
      // The server's next_before could repeat or skip versions.
      before = seqs.at(-1);
    }
  }

  /**
   * Every record whose key begins with `prefix`, from record `start` on, or from now on, as they are written.
   *
   * It has no end, and goes on at another server where one breaks off; nothing is left out or given twice. If a restore
   * has lost what the watch has seen, it throws {@link HistoryLost}.
   *
   * @param {Bytes} [prefix]
   * @param {WatchOptions} [options]
   * @returns {AsyncGenerator<Record, void, undefined>}
   */
  async *watch(prefix = '', { start, signal, ...unknown } = {}) {
    refuse(unknown);
    const within = asBytes(prefix);
    yield* this.#watchRecords(within, { start, signal }, async (expected, records, end) => {
      if (!this.#verifier) return records;
      const positions = positionsOf(expected, records, end);
      await this.#verifier.checkRecords(records, ascend(positions) && records.every(({ key }) => beginsWith(key, within)));
      if (within.length === 0) await checkGaps(this.#verifier, positions);
      return records;
    });
  }

  /**
   * Appends all of these events to a stream or none, in order. Each is stored byte for byte as one record.
   *
   * @param {string} stream
   * @param {Iterable<Bytes>} events
   * @param {{ idempotencyKey?: string }} [options]
   * @returns {Promise<Written>}
   */
  async append(stream, events, { idempotencyKey, ...unknown } = {}) {
    refuse(unknown);
    const [path, values, noKey] = [appendPath(stream), eventValues(events), new Uint8Array()];
    const body = frames(values.map((value) => pair(noKey, value)), 0);
    const request = { method: 'POST', path, headers: { 'content-type': FRAMES }, body };
    return this.#send({ request, count: values.length, pairsAt: (first) => eventsAt(stream, first, values) }, idempotencyKey);
  }

  /**
   * Takes events without waiting for the ledger, and stores each of them once, in order. Making it asks no server.
   *
   * @param {string} stream
   * @param {ProducerOptions} options
   * @returns {Producer}
   */
  producer(stream, options) {
    return new Producer({ link: this.#link.copy(), newVerifier: this.#newVerifier, host: this.#host }, stream, options);
  }

  /**
   * A stream's events in batches, for `for await`. Each batch has a cursor, from which another consumer goes on.
   *
   * It has no end, and waits for as long as the ledger is away. With `verify`, events are proven as by {@link Client.search}.
   *
   * @param {string} stream
   * @param {ConsumerOptions} [options]
   * @returns {Consumer}
   */
  consumer(stream, options = {}) {
    return new Consumer({ link: this.#link.copy(), newVerifier: this.#newVerifier, onWarning: this.#onWarning }, stream, options);
  }

  /**
   * The streams that this client may read. The list is not verified.
   *
   * @param {{ page?: number }} [options]
   * @returns {AsyncGenerator<StreamInfo, void, undefined>}
   */
  async *streams({ page = 100, ...unknown } = {}) {
    refuse(unknown);
    yield* listStreams((path) => this.#call({ method: 'GET', path }), page);
  }

  /**
   * A stream's events, oldest first. With `verify`, also proves that none is omitted.
   *
   * @param {string} stream
   * @param {Bounds & { contains?: Bytes, page?: number, closed?: boolean, by?: 'arrival' }} [options] `contains` keeps the events that have these bytes,
   *   stored exactly so: {@link Client.search} also finds text that the sender has escaped. While no proven record reaches
   *   `until` or `end`, more events may belong to the range: `closed: true` then throws {@link Undecided}, `closed: false`
   *   gives the events so far, and the default gives them with a warning on the console. Times on a stream with a time field
   *   give a warning, unless `by` is `arrival`. To select by the events' own times, use {@link Client.search}.
   * @returns {AsyncGenerator<Record, void, undefined>}
   */
  async *events(stream, { since, until, start, end, contains = '', page = 1_000, closed, by, ...unknown } = {}) {
    refuse(unknown);
    if (by !== undefined && by !== 'arrival') throw new TypeError(`events() goes by "arrival", not by ${by}: for own times, call search() with by: "time"`);
    const wanted = new Selection(stream, { since, until, start, end });
    if (closed && !(this.#verifier && wanted.hasEnd)) throw new TypeError('closed: true needs verify: true, and until or end');
    let maySurprise = by === undefined && (since ?? until) !== undefined;
    const getPage = this.#pages(GO_ON.fromPosition);
    const get = async (/** @type {string} */ path) => {
      // After the first answer, the server in use is one that works.
      const answer = await getPage(path);
      if (maySurprise) {
        maySurprise = false;
        for (const warning of await this.#defaults.ofRange(stream)) this.#onWarning(warning);
      }
      return answer;
    };
    const post = (/** @type {string} */ path) => this.#call({ method: 'POST', path });
    const onOpenRange = () => this.#reportOpenRange(stream, closed);
    const reading = { wanted, contains: asBytes(contains), limit: page, maxAgeMs: this.#maxAgeMs, closed, onOpenRange };
    if (!this.#verifier) yield* readEvents(get, reading);
    else if (this.#digests) yield* readByDigest({ get, post }, this.#verifier, reading);
    else yield* readVerifiedEvents(get, this.#verifier, reading);
  }

  /**
   * @param {string} stream
   * @param {boolean | undefined} closed
   */
  #reportOpenRange(stream, closed) {
    const why = `the range of stream ${stream} is still open: more events may arrive, or may be withheld`;
    if (closed) throw new Undecided(`${why}: read it again later`);
    if (closed === false || this.#hasWarned) return;
    this.#hasWarned = true;
    console.warn(`scribe-ledger: ${why}. Pass closed: true to make this an error, or closed: false to accept it.`);
  }

  /**
   * A stream's events as they arrive, from position `start` or from now. Reconnects like {@link Client.watch}.
   *
   * @param {string} stream
   * @param {WatchOptions & { contains?: Bytes }} [options]
   * @returns {AsyncGenerator<Record, void, undefined>}
   */
  async *follow(stream, { start, signal, contains = '', ...unknown } = {}) {
    refuse(unknown);
    const [wanted, matches] = [new Selection(stream, { start }), containing(asBytes(contains))];
    yield* this.#watchRecords(asBytes(`${stream}/`), { start, signal }, async (expected, records, end) => {
      const events = wanted.eventsAmong(records);
      if (this.#verifier && end !== undefined) await checkEvents(this.#verifier, wanted, expected ?? records[0]?.seq ?? end, end, events);
      return events.filter(matches);
    });
  }

  /**
   * The events that match a LogQL log query, such as `{stream="audit"} | json | user="ann"`, for `for await`. Pages are
   * fetched as the loop needs them, from any member.
   *
   * With `verify`, each event is proven to be in the ledger. That it matches, and that none is omitted, is not. Only a range of
   * arrivals is proven, so that is the default. If a stream has a time field, `since` and `until` then need `by`, or the loop throws
   * a `TypeError`.
   *
   * @param {string} query
   * @param {SearchOptions} [options]
   * @returns {Search}
   */
  search(query, { since, until, start, end, order, limit, timeField, timeZone, view, by, page, ...unknown } = {}) {
    refuse(unknown);
    const options = { since, until, start, end, order, limit, timeField, timeZone, view, by, page };
    const get = async (/** @type {string} */ path) => (await this.#call({ method: 'GET', path })).body;
    return new Search({ get, pages: (howToGoOn) => this.#pages(howToGoOn) }, this.#verifier, query, options, this.#onWarning);
  }

  /**
   * The value of each group of a LogQL metric query, now or at `time`. Counts are not verified.
   *
   * @param {string} query Such as `sum by (verb) (count_over_time({stream="audit"} | json [24h]))`.
   * @param {{ time?: Time } & Reading} [options] A window includes its start; with `by: 'arrival'`, its end instead.
   * @returns {Promise<Results<Count>>}
   */
  async count(query, { time, view, by, timeField, timeZone, ...unknown } = {}) {
    refuse(unknown);
    const reading = { view, by, timeField, timeZone };
    const counts = await readCounts((path) => this.#call({ method: 'GET', path }), query, { time: windowEnd(time, reading), ...reading });
    return this.#advised(counts);
  }

  /**
   * As {@link Client.count}, at `since` (an hour ago) and then every `step` (1/250 of the range) until one covers `until` (now).
   *
   * @param {string} query
   * @param {{ since?: Time, until?: Time, step?: string } & Reading} [options] `step` is a duration such as `5m`.
   * @returns {Promise<Results<Series>>}
   */
  async countRange(query, { since = '1h', until, step, view, by, timeField, timeZone, ...unknown } = {}) {
    refuse(unknown);
    const reading = { view, by, timeField, timeZone };
    const series = await readSeries((path) => this.#call({ method: 'GET', path }), query, { since, until, step, ...reading });
    return this.#advised(series);
  }

  /**
   * Passes the warnings of a count on.
   *
   * @template T
   * @param {Results<T>} results
   */
  #advised(results) {
    for (const warning of results.warnings) this.#onWarning(warning);
    return results;
  }

  /**
   * @param {Uint8Array} within
   * @param {WatchOptions} options
   * @param {(before: number | undefined, records: Record[], after: number | undefined) => Promise<Record[]>} accept Takes
   *   records and the watch's positions around them; returns the records to yield.
   */
  async *#watchRecords(within, { start, signal }, accept) {
    const events = new Events(start ?? (await this.#verifier?.startOfWatch(this.#maxAgeMs)));
    while (!signal?.aborted) {
      const path = withQuery('/api/v1/watch', { prefix: given(within), from: events.next });
      const stream = await this.#link.open({ method: 'GET', path, headers: { accept: 'text/event-stream', ...events.seen.headers } })
        .catch(advising(GO_ON.fromPosition, Boolean(this.#verifier)));
      if (!stream) throw new ScribeError('the server did not return a stream');
      const end = () => stream.close();
      signal?.addEventListener('abort', end);
      // It may have been ended on the way here.
      if (signal?.aborted) end();
      events.begin();
      try {
        for (let piece = await stream.read(SILENCE_MS); piece && !signal?.aborted; piece = await stream.read(SILENCE_MS)) {
          const expected = events.next;
          const records = events.feed(piece);
          yield* await accept(expected, records, events.next);
          if (events.removed) break;
        }
      } finally {
        signal?.removeEventListener('abort', end);
        end();
      }
      if (signal?.aborted) return;
      if (events.removed) {
        const [expected, erased] = [events.next, await this.#erasedRecord(within, events)];
        events.next = erased.seq + 1;
        yield* await accept(expected, [erased], events.next);
      } else await turn(this.#link, PAUSE_MS);
    }
  }

  /**
   * The erased record at which a watch has ended. A watch has no marks, so the record is read by itself.
   *
   * @param {Uint8Array} within
   * @param {Events} events
   */
  async #erasedRecord(within, { next: from, removed: refused, seen }) {
    if (!(refused instanceof Erased) || from === undefined) throw refused;
    const path = withQuery('/api/v1/records', { prefix: given(within), from, limit: 1, erased: 'mark' });
    const items = list(readJson((await this.#pages(GO_ON.fromPosition, seen)(path)).body), 'records');
    const [record] = items.map((item) => readRecord(item, { valueIsText: true }));
    if (!record?.erased || record.seq < from) throw refused;
    return record;
  }

  /**
   * Checks that the ledger has only grown since the last time, and gives its newest signed checkpoint.
   *
   * @returns {Promise<Checkpoint>}
   */
  async checkpoint() {
    if (!this.#verifier) throw new TypeError('checking a checkpoint needs verify: true');
    return this.#verifier.checkGrowth();
  }

  /**
   * @param {string} method
   * @param {Uint8Array} key
   * @param {Uint8Array | null} value
   * @param {WriteOptions} [options]
   */
  async #write(method, key, value, { expect, idempotencyKey, ...unknown } = {}) {
    refuse(unknown);
    const headers = { 'content-type': 'application/json', ...condition(expect) };
    const body = value ? JSON.stringify({ value: toBase64(value) }) : undefined;
    const request = { method, path: keyPath(key), headers, body };
    const seqMin = typeof expect === 'number' ? expect + 1 : 0;
    return this.#send({ request, count: 1, pairsAt: () => [pair(key, value)], seqMin, readSingle: (answer) => this.#documentAbout(answer, key) }, idempotencyKey);
  }

  /**
   * Sends a write under the caller's idempotency key, or else under a writer's next number.
   *
   * @param {Write} write
   * @param {string} [idempotencyKey]
   * @returns {Promise<Written>}
   */
  async #send(write, idempotencyKey) {
    /** @type {(name: string, doubt?: Doubt) => Promise<Written>} */
    const send = (name, doubt) => sendWrite((request) => this.#link.call(request, doubt), this.#verifier, write, { name, mayBeOld: name === idempotencyKey });
    return (idempotencyKey ?? null) === null ? this.#writers.lend(send) : send(/** @type {string} */ (idempotencyKey));
  }

  /**
   * @param {Answer} answer
   * @param {Uint8Array} key
   */
  async #documentAbout(answer, key) {
    const document = readJson(answer.body);
    if (namesKey(document, key)) return document;
    const why = 'the response is for a different key than requested';
    await this.#verifier?.reject(why, { response: document });
    throw new ScribeError(why);
  }

  /**
   * What there is at a path, if there is anything.
   *
   * @param {string} path
   * @param {Get} [get]
   */
  async #find(path, get = () => this.#call({ method: 'GET', path })) {
    try {
      return await get(path);
    } catch (error) {
      if (error instanceof ServerError && error.type === 'not-found') return undefined;
      throw error;
    }
  }

  /** @param {Request} request */
  #call(request) {
    return this.#link.call(request);
  }

  /**
   * Reads the pages of one range, and stops where a restore has lost what they have shown.
   *
   * @param {string} howToGoOn
   * @param {Seen} [seen]
   * @returns {Get}
   */
  #pages(howToGoOn, seen = new Seen()) {
    return async (path) => {
      const answer = await this.#call({ method: 'GET', path, headers: seen.headers }).catch(advising(howToGoOn, Boolean(this.#verifier)));
      seen.advance(answer.headers.get('scribe-seen'));
      return answer;
    };
  }
}

/**
 * Turns to another server, and waits a while.
 *
 * @param {Link} link
 * @param {number} ms
 */
async function turn(link, ms) {
  link.turn();
  await sleep(ms);
}

/**
 * @param {(request: Request) => Promise<Answer>} call
 * @returns {(path: string, headers?: Request['headers']) => Promise<Uint8Array>}
 */
const bodies = (call) => async (path, headers) => (await call({ method: 'GET', path, headers })).body;

/** @param {string} text */
function readUrl(text) {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (url && /^https?:$/.test(url.protocol) && url.href === `${url.origin}/`) return url.origin;
  const shown = String(text).replace(/^(\w+:\/\/)?.*@/, '$1***@');
  throw new TypeError(`"${shown}" is not a server URL: use http://HOST:PORT or https://HOST:PORT`);
}

/**
 * @param {Uint8Array} key
 * @param {Uint8Array | null} value
 * @returns {[Uint8Array, Uint8Array | null]}
 */
const pair = (key, value) => [key, value];

/** @param {Uint8Array} bytes */
const given = (bytes) => (bytes.length > 0 ? bytes : undefined);

/**
 * The order of keys: that of their bytes.
 *
 * @param {Uint8Array} one
 * @param {Uint8Array} other
 */
function order(one, other) {
  const at = one.findIndex((byte, index) => byte !== other[index]);
  return at < 0 ? one.length - other.length : one[at] - (other[at] ?? -1);
}

/**
 * @param {Uint8Array} key
 * @param {Uint8Array} prefix
 */
const beginsWith = (key, prefix) => prefix.every((byte, at) => key[at] === byte);

/**
 * @template T
 * @param {T[]} positions
 * @param {(one: T, other: T) => number} [compare]
 */
const ascend = (positions, compare = (one, other) => Number(one) - Number(other)) =>
  positions.every((position, at) => at === 0 || compare(positions[at - 1], position) < 0);

/**
 * The positions of a watch's records, between the last one before and the first one after them.
 *
 * @param {number | undefined} expected
 * @param {Record[]} records
 * @param {number | undefined} end
 */
function positionsOf(expected, records, end) {
  const seqs = records.map((record) => record.seq);
  if (expected !== undefined) seqs.unshift(expected - 1);
  if (end !== undefined) seqs.push(end);
  return seqs;
}

/**
 * @param {WriteOptions['expect']} expect
 * @returns {{ [name: string]: string }}
 */
function condition(expect) {
  if (expect === undefined) return {};
  if (expect === 'absent') return { 'if-none-match': '*' };
  if (expect === 'present') return { 'if-match': '*' };
  if (Number.isSafeInteger(expect)) return { 'if-match': `"${expect}"` };
  throw new TypeError(`expect must be "absent", "present" or a seq, not ${expect}`);
}

/**
 * @param {any} document
 * @param {string} field
 * @returns {any[]}
 */
function list(document, field) {
  if (Array.isArray(document[field])) return document[field];
  throw new ScribeError(`the response has no ${field}`);
}
