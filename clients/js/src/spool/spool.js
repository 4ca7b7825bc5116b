/**
 * The store of a producer whose events outlive it: each batch is a file. `names.js` draws the directory.
 *
 * Only syncs wait for the disk, in other threads. The other calls are synchronous, because each turn of a busy event loop would
 * cost more than they do.
 *
 * @module
 */

import { closeSync, ftruncateSync, openSync, readdirSync, readFileSync, renameSync, statSync, truncateSync, unlinkSync, writeSync } from 'node:fs';
import { join, resolve } from 'node:path';
import zlib from 'node:zlib';

import { counted } from '../advice.js';
import { ProducerError, ScribeError, SpoolFull } from '../errors.js';
import { framed, Queue } from '../producer/queue.js';
import { adoptParts, removeIfEmpty } from './adoption.js';
import { FILE_MODE, hasCode, isThere, makeFolder, sync, SYNC_MS, unlessGone, Unsynced, writeDurably } from './disk.js';
import { findFrames, intoBody, toFrame } from './frames.js';
import { Lock } from './lock.js';
import { batchName, newPart, partName, readBatchName, REFUSED, refusedName } from './names.js';

/** @import { Batch, Reports, Ticket } from '../producer/queue.js' */
/** @import { Bytes } from '../records.js' */
/** @import { Part } from './names.js' */

/**
 * @typedef {Part & { path: string }} Folder
 * @typedef {Batch & { part: Folder, index: number, path: string, held?: Uint8Array }} File `held` has its bytes from when they are read.
 */

const ADOPTION_MS = 2_000;

/** The program may be about to open a producer for the part that this one leaves. */
const LEFT_REPORT_MS = 5_000;

const FAILURE_REPORT_MS = 60_000;

export class Spool {
  /** @type {Queue<File>} */
  queue;
  #directory;
  #stream;
  #reports;
  #lock;
  #unsynced = new Unsynced((error) => this.#reportFailure(error));
  /** @type {Folder | undefined} Where new batches go. It is made for the first one, so that a full disk can still be emptied. */
  #part;
  /** @type {Map<string, Folder>} All parts whose batches are queued, by path. */
  #parts = new Map();
  #index = 0;
  /** The descriptor of the batch that is being filled. */
  #file = -1;
  /** @type {Folder | undefined} The only part in which a removal may not be durable. */
  #removedIn;
  /** @type {{ last: Promise<void>, next?: Promise<void> }} */
  #adoption = { last: Promise.resolve() };
  /** @type {Map<string, { why: string, dueAt: number }>} The parts that this producer does not send, and when it says so. */
  #left = new Map();
  #failedAt = -Infinity;
  #isClosed = false;
  #timers;

  /**
   * @param {string} directory
   * @param {string} stream
   * @param {number} maxBytes
   * @param {Reports} reports
   */
  constructor(directory, stream, maxBytes, reports) {
    if (!zlib.crc32) throw new ScribeError(`a spool needs Node.js 20.15, 22.2 or newer, and this is ${process.version}: upgrade it, or pass spool: null`);
    this.queue = new Queue(maxBytes);
    // The program may change its working directory.
    this.#directory = resolve(directory);
    this.#stream = stream;
    this.#reports = reports;
    this.#lock = new Lock(this.#directory);
    try {
      this.#holdLock();
    } catch (error) {
      throw this.#unusable(error);
    }
    this.opened = this.adopt();
    this.#timers = [setInterval(() => this.#tend(), SYNC_MS).unref(), setInterval(() => this.adopt(), ADOPTION_MS).unref()];
  }

  /** @param {Bytes} event */
  append(event) {
    const frame = toFrame(event);
    let batch = this.queue.roomFor(frame.length);
    try {
      batch ??= this.#begin();
      this.#write(frame, batch.bytes);
    } catch (error) {
      throw this.#unusable(error);
    }
    // From here on, the event outlives the process.
    this.queue.grow(batch, frame.length);
    this.#unsynced.add(batch.path);
    this.#unsynced.beginIfDue();
  }

  /** @param {File} batch */
  async read(batch) {
    if (batch === this.queue.filling) this.#takeFilling();
    batch.held ??= unlessGone(() => readFileSync(batch.path));
    if (!batch.held) return this.#dropGone(batch);
    const { starts, end, isDamaged } = findFrames(batch.held);
    const [count, isTorn] = [starts.length, end < batch.held.length];
    // A batch was synced before it got its number, and this producer knows what it has written itself.
    if (isDamaged || (batch.ticket && (isTorn || count === 0)) || count < (batch.count ?? 0)) {
      const copy = await this.#keep(batch, 'damaged', batch.held);
      const error = new ProducerError('spool-damaged', `${batch.path} is damaged, so events may be lost: its ${counted(count, 'intact event is', 'intact events are')} sent, and ${copy} keeps its bytes`);
      this.#reports[batch.count === undefined ? 'tell' : 'fail'](error);
    } else if (isTorn) {
      unlessGone(() => truncateSync(batch.path, end));
    }
    if (count > 0) return { body: intoBody(batch.held, starts), count };
    this.remove(batch);
    return undefined;
  }

  /**
   * @param {File} batch
   * @param {Ticket} ticket
   */
  async number(batch, ticket) {
    // After a power cut, the batch before this one must not come back alone.
    await Promise.all([sync(batch.path), this.#removedIn !== batch.part && this.settle()]);
    const path = join(batch.part.path, batchName({ index: batch.index, ticket }));
    unlessGone(() => renameSync(batch.path, path));
    Object.assign(batch, { path, ticket });
    await sync(batch.part.path);
    // From here on, whoever finds the batch sends it under this ticket.
  }

  /** @param {File} batch */
  remove(batch) {
    unlessGone(() => unlinkSync(batch.path));
    // Only a batch that was sent can be doubled by coming back.
    if (batch.ticket) this.#removedIn = batch.part;
    this.queue.remove(batch);
  }

  /** @type {(batch: File, body: Uint8Array) => Promise<string>} */
  keepRefused = (batch, body) => this.#keep(batch, 'batch', body);

  async settle() {
    if (this.#removedIn) await sync(this.#removedIn.path);
  }

  /** @param {boolean} [isLast] */
  async adopt(isLast = false) {
    // A round that has begun may have missed a death, so callers share the next one.
    this.#adoption.next ??= this.#adoption.last.then(() => {
      this.#adoption = { last: this.#adoptOnce().catch((error) => this.#reportFailure(error)) };
      return this.#adoption.last;
    });
    await this.#adoption.next;
    for (const [name, left] of this.#left) {
      if (left.dueAt === Infinity || (!isLast && performance.now() < left.dueAt)) continue;
      left.dueAt = Infinity;
      this.#reports.tell(new ProducerError('spool-left', `${join(this.#directory, name)} is not sent: ${left.why}`));
    }
  }

  syncNow() {
    this.#unsynced.syncNow();
  }

  exit() {
    this.syncNow();
    // A later listener may still send, so a lock that guards events is left to the kernel.
    if (this.queue.pending === 0) this.#release();
  }

  async close() {
    this.#isClosed = true;
    this.#timers.forEach(clearInterval);
    await (this.#adoption.next ?? this.#adoption.last);
    await Promise.all([this.#unsynced.syncAll(), this.settle().catch((error) => this.#reportFailure(error))]);
    this.#release();
  }

  #release() {
    try {
      this.#endFilling();
      for (const path of this.#parts.keys()) removeIfEmpty(path);
      this.#part = undefined;
      this.#lock.release();
    } catch (error) {
      this.#reportFailure(error);
    }
  }

  #holdLock() {
    if (this.#lock.isHeld) return;
    for (const folder of makeFolder(this.#directory)) this.#unsynced.add(folder);
    this.#lock.take();
  }

  /** Begins the next batch. */
  #begin() {
    this.#noticeRemoval();
    this.#endFilling();
    if (!this.#part) {
      this.#holdLock();
      const part = this.#folderOf(newPart(this.#lock.owner, this.#stream));
      for (const folder of makeFolder(part.path)) this.#unsynced.add(folder);
      this.#parts.set(part.path, part);
      this.#part = part;
    }
    const [part, index] = [this.#part, this.#index];
    const path = join(part.path, batchName({ index }));
    this.#index += 1;
    this.#file = openSync(path, 'wx+', FILE_MODE);
    this.#unsynced.add(part.path);
    return this.queue.begin({ part, index, path, bytes: 0, count: 0 });
  }

  /**
   * @param {Uint8Array} frame
   * @param {number} at
   */
  #write(frame, at) {
    try {
      // A write is short only if the next one fails, and that one says why.
      for (let done = 0; done < frame.length; ) done += writeSync(this.#file, frame, done, frame.length - done, at + done);
    } catch (error) {
      try {
        ftruncateSync(this.#file, at);
      } catch {
        // The piece stays as a torn tail.
        this.#endFilling();
      }
      throw error;
    }
  }

  #endFilling() {
    if (!this.queue.filling) return;
    this.queue.filling = undefined;
    closeSync(this.#file);
  }

  /** Ends the batch that is being filled, and reads it by its descriptor, which outlasts a removal. */
  #takeFilling() {
    try {
      // Every write has named its position, so the descriptor is still at the start.
      if (this.queue.filling) this.queue.filling.held = readFileSync(this.#file);
    } finally {
      this.#endFilling();
    }
  }

  #tend() {
    this.#unsynced.syncAll();
    try {
      this.#noticeRemoval();
      this.#holdLock();
    } catch (error) {
      this.#reportFailure(error);
    }
  }

  /** If another program has removed this producer's part, saves what can be saved. The next batch gets a new part. */
  #noticeRemoval() {
    if (!this.#part || isThere(this.#part.path)) return;
    const what = `another program has removed or renamed ${this.#part.path}, and the producer makes a new one. If a producer has taken it, events may be doubled`;
    // `onError` may send, and the caller may be in the middle of a send.
    queueMicrotask(() => this.#reports.tell(new ProducerError('spool-damaged', what)));
    this.#part = undefined;
    this.#takeFilling();
  }

  /**
   * Gives up all batches whose files are gone, with one report.
   *
   * @param {File} first
   */
  #dropGone(first) {
    const gone = this.queue.batches.filter((batch) => batch === first || (batch !== this.queue.filling && !batch.held && !isThere(batch.path)));
    for (const batch of gone) this.queue.remove(batch);
    const bytes = gone.reduce((sum, batch) => sum + batch.bytes, 0);
    this.#reports.fail(new ProducerError('events-lost', `${framed(bytes)} are lost: another program has removed them from ${this.#directory}`));
    return undefined;
  }

  async #adoptOnce() {
    if (this.#isClosed) return;
    this.#holdLock();
    const { owned, left } = await adoptParts(this.#directory, this.#lock, this.#stream);
    for (const part of owned.map((each) => this.#folderOf(each))) if (!this.#parts.has(part.path)) this.#enqueue(part);
    for (const part of this.#parts.values()) {
      if (part === this.#part || this.queue.batches.some((batch) => batch.part === part)) continue;
      // A folder that is gone cannot be synced.
      await sync(part.path);
      if (removeIfEmpty(part.path)) this.#parts.delete(part.path);
      else left.set(partName(part), 'it has files that this client does not know');
    }
    const dueAt = performance.now() + LEFT_REPORT_MS;
    this.#left = new Map([...left].map(([name, why]) => [name, this.#left.get(name) ?? { why, dueAt }]));
  }

  /** @param {Folder} part An adopted one. */
  #enqueue(part) {
    /** @type {[string, File][]} */
    const batches = [];
    for (const name of readdirSync(part.path)) {
      const [known, path] = [readBatchName(name), join(part.path, name)];
      if (known) batches.push([path, { ...known, part, path, bytes: statSync(path).size }]);
    }
    this.#parts.set(part.path, part);
    this.queue.adopt(batches);
    this.#reports.onAdoption();
  }

  /**
   * @param {Part} part
   * @returns {Folder}
   */
  #folderOf(part) {
    return { ...part, path: join(this.#directory, partName(part)) };
  }

  /**
   * @param {File} batch
   * @param {'batch' | 'damaged'} kind
   * @param {Uint8Array} bytes
   */
  async #keep(batch, kind, bytes) {
    const path = join(this.#directory, REFUSED, refusedName(batch, kind));
    await writeDurably(path, bytes);
    return path;
  }

  /** @param {unknown} cause */
  #unusable(cause) {
    const Kind = hasCode(cause, 'ENOSPC', 'EDQUOT') ? SpoolFull : ScribeError;
    return new Kind(`cannot write to the spool ${this.#directory}: ${Object(cause).message}`, { cause });
  }

  /** @param {unknown} cause Of work in the background, which is tried again. */
  #reportFailure(cause) {
    if (performance.now() - this.#failedAt < FAILURE_REPORT_MS) return;
    this.#failedAt = performance.now();
    this.#reports.tell(new ProducerError('spool-failed', this.#unusable(cause).message, { cause }));
  }
}
