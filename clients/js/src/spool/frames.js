/**
 * The bytes of a spool's file, which the clients of all languages share. No I/O.
 *
 * ```text
 * u32 length | u32 ~length | u32 CRC-32 of the event | event          little-endian, one frame for each event
 * ```
 *
 * The second length tells a frame that a crash has cut from one whose length is damaged.
 *
 * @module
 */

// Older versions of Node.js lack `crc32`, and would fail at a named import.
import zlib from 'node:zlib';

import { EVENT_HEAD_BYTES as HEAD } from '../producer/queue.js';
import { checkBytes, FRAME_HEAD_BYTES, putEventHead, VALUE_BYTES_MAX } from '../records.js';

/** @import { Bytes } from '../records.js' */

/** A disk writes this many bytes or none. */
const SECTOR_BYTES = 512;

/** Most frames are built here, which saves an allocation. */
const scratch = roomFor(64 << 10);

/**
 * An event's frame, which is valid until the next call.
 *
 * @param {Bytes} event
 * @returns {Uint8Array}
 */
export function toFrame(event) {
  checkBytes(event, 'an event');
  const isText = typeof event === 'string';
  const { memory, bytes, view } = HEAD + event.length * (isText ? 3 : 1) <= scratch.bytes.length ? scratch : roomFor(HEAD + Buffer.byteLength(event));
  const length = isText ? bytes.write(event, HEAD) : event.length;
  if (!isText) bytes.set(event, HEAD);
  view.setUint32(0, length, true);
  view.setInt32(4, ~length, true);
  view.setUint32(8, zlib.crc32(new Uint8Array(memory, HEAD, length)), true);
  return new Uint8Array(memory, 0, HEAD + length);
}

/** @param {number} length */
function roomFor(length) {
  const memory = new ArrayBuffer(length);
  return { memory, bytes: Buffer.from(memory), view: new DataView(memory) };
}

/**
 * Finds the intact frames of a file.
 *
 * @param {Uint8Array} file
 * @returns {{ starts: number[], end: number, isDamaged: boolean }} `end` is where a torn tail begins, or else the file's length.
 */
export function findFrames(file) {
  const view = new DataView(file.buffer, file.byteOffset, file.length);
  const starts = [];
  let [at, isDamaged] = [0, false];
  while (at < file.length) {
    const end = intactEnd(view, at);
    if (end > 0) starts.push(at);
    else if (isTorn(file, view, at)) break;
    else isDamaged = true;
    at = end || nextIntact(view, at);
  }
  return { starts, end: at, isDamaged };
}

/**
 * Turns these frames into the body of a request. Its frames are shorter, so it overwrites the file's bytes.
 *
 * @param {Uint8Array} file
 * @param {number[]} starts
 */
export function intoBody(file, starts) {
  const view = new DataView(file.buffer, file.byteOffset, file.length);
  let used = 0;
  for (const at of starts) {
    const length = view.getUint32(at, true);
    putEventHead(view, used, length);
    file.copyWithin(used + FRAME_HEAD_BYTES, at + HEAD, at + HEAD + length);
    used += FRAME_HEAD_BYTES + length;
  }
  return file.subarray(0, used);
}

/**
 * Where a frame says that it ends; 0 if it has no valid head.
 *
 * @param {DataView} view
 * @param {number} at
 */
function claimedEnd(view, at) {
  if (at + HEAD > view.byteLength || view.getInt32(at, true) !== ~view.getInt32(at + 4, true)) return 0;
  const length = view.getUint32(at, true);
  // A run of 0xff before a run of zeros would pass for a frame that is cut off.
  return length <= VALUE_BYTES_MAX ? at + HEAD + length : 0;
}

/**
 * Where a frame ends; 0 unless it is intact.
 *
 * @param {DataView} view
 * @param {number} at
 */
function intactEnd(view, at) {
  const end = claimedEnd(view, at);
  if (end === 0 || end > view.byteLength) return 0;
  return zlib.crc32(new Uint8Array(view.buffer, view.byteOffset + at + HEAD, end - at - HEAD)) === view.getUint32(at + 8, true) ? end : 0;
}

/**
 * Whether the rest of the file is the beginning of a frame, and then perhaps the zeros that a power cut leaves.
 *
 * @param {Uint8Array} file
 * @param {DataView} view
 * @param {number} at
 */
function isTorn(file, view, at) {
  const written = file.findLastIndex((byte) => byte !== 0) + 1;
  const end = claimedEnd(view, at) || at + HEAD;
  if (end > file.length || written <= at) return true;
  // An event may end in zeros of its own, which must not hide that it is damaged.
  return written < end && (end < file.length || Math.ceil(written / SECTOR_BYTES) * SECTOR_BYTES < end);
}

/**
 * The first intact frame behind a damaged one, or the end of the file.
 *
 * @param {DataView} view
 * @param {number} at
 */
function nextIntact(view, at) {
  // An event may contain what looks like frames, so its own length is tried first.
  const claimed = claimedEnd(view, at);
  if (claimed > 0 && (claimed === view.byteLength || claimedEnd(view, claimed) > 0)) return claimed;
  for (let next = at + 1; next < view.byteLength; next += 1) if (intactEnd(view, next) > 0) return next;
  return view.byteLength;
}
