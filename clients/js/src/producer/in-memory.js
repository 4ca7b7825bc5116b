/**
 * The store of a producer without a spool. A batch is the body of its request from the start.
 *
 * @module
 */

import { eventBytes, FRAME_HEAD_BYTES, putEventHead } from '../records.js';
import { EVENT_HEAD_BYTES, Queue } from './queue.js';

/** @import { Bytes } from '../records.js' */
/** @import { Batch, Store } from './queue.js' */

/** @typedef {Batch & { count: number, room: Uint8Array, view: DataView, used: number }} Held */

/**
 * @param {number} maxBytes
 * @returns {Store<Held>}
 */
export function inMemory(maxBytes) {
  /** @type {Queue<Held>} */
  const queue = new Queue(maxBytes);
  const nothing = async () => undefined;
  return {
    queue,

    append(/** @type {Bytes} */ event) {
      const value = eventBytes(event);
      const bytes = EVENT_HEAD_BYTES + value.length;
      const batch = queue.roomFor(bytes) ?? queue.begin({ bytes: 0, count: 0, used: 0, ...roomOf(new Uint8Array(), 0) });
      const end = batch.used + FRAME_HEAD_BYTES + value.length;
      if (end > batch.room.length) Object.assign(batch, roomOf(batch.room, Math.max(end, 2 ** Math.ceil(Math.log2(batch.room.length + 1)))));
      putEventHead(batch.view, batch.used, value.length);
      batch.room.set(value, batch.used + FRAME_HEAD_BYTES);
      batch.used = end;
      queue.grow(batch, bytes);
    },

    async read(batch) {
      if (batch === queue.filling) queue.filling = undefined;
      return { body: batch.room.subarray(0, batch.used), count: batch.count };
    },

    remove: (batch) => queue.remove(batch),

    // Nothing here outlives the program.
    number: nothing,
    keepRefused: nothing,
    settle: nothing,
    adopt: nothing,
    opened: nothing(),
    syncNow() {},
    exit() {},
    close: nothing,
  };
}

/**
 * @param {Uint8Array} before
 * @param {number} bytes
 */
function roomOf(before, bytes) {
  const room = new Uint8Array(bytes);
  room.set(before);
  return { room, view: new DataView(room.buffer) };
}
