/**
 * The names in a spool, which the clients of all languages share. No I/O.
 *
 * ```text
 * OWNER.lock                          held for as long as a producer lives
 * v1@CREATED-ID@OWNER@STREAM/         a part: the batches of one producer, which is renamed to its adopter
 *     INDEX.events                    a batch that is being filled, or waits
 *     INDEX.WRITER.NUMBER.SENT.KNOWN.batch
 *                                     the same file once it has a number; it never changes again
 * refused/SENT-STREAM-ID-INDEX.batch  the body of a refused request; with `.damaged`, a file as it was found
 * ```
 *
 * @module
 */

import { randomHex } from '../writes.js';

/** @import { Ticket } from '../producer/queue.js' */

/** @typedef {{ created: string, id: string, owner: string, stream: string }} Part */

export const REFUSED = 'refused';

/** @param {number} ms */
const timeName = (ms) => String(ms).padStart(13, '0');

export const drawOwner = () => randomHex(8);

/** @param {string} owner */
export const lockName = (owner) => `${owner}.lock`;

/**
 * The owner that a lock names, or a part of any version.
 *
 * @param {string} name
 */
export const ownerIn = (name) => (/^([0-9a-f]{16})\.lock$/.exec(name) ?? /^v\d+@[^@]*@([0-9a-f]{16})@/.exec(name))?.[1];

/** @param {string} name */
export const isPartOfAnyVersion = (name) => /^v\d+@/.test(name);

/** @type {(owner: string, stream: string) => Part} */
export const newPart = (owner, stream) => ({ created: timeName(Date.now()), id: randomHex(4), owner, stream });

/** @param {Part} part */
export const partName = ({ created, id, owner, stream }) => `v1@${created}-${id}@${owner}@${stream}`;

/**
 * @param {string} name
 * @returns {Part | undefined}
 */
export function readPartName(name) {
  const [, created, id, owner, stream] = /^v1@(\d{13})-([0-9a-f]{8})@([0-9a-f]{16})@(.+)$/.exec(name) ?? [];
  return stream ? { created, id, owner, stream } : undefined;
}

/** @param {number} index */
const indexName = (index) => String(index).padStart(12, '0');

/** @param {{ index: number, ticket?: Ticket }} batch */
export const batchName = ({ index, ticket }) => `${indexName(index)}.${ticket ? `${ticket.writer}.${ticket.number}.${timeName(ticket.sentMs)}.${ticket.knownMs}.batch` : 'events'}`;

/**
 * @param {string} name
 * @returns {{ index: number, ticket?: Ticket } | undefined}
 */
export function readBatchName(name) {
  const [, index, writer, number, sent, known] = /^(\d{12})\.(?:events|([0-9a-f]{32})\.([1-9]\d{0,14})\.(\d{1,15})\.(\d{1,15})\.batch)$/.exec(name) ?? [];
  if (!index) return undefined;
  return { index: Number(index), ticket: writer ? { writer, number: Number(number), sentMs: Number(sent), knownMs: Number(known) } : undefined };
}

/**
 * @param {{ part: Part, index: number, ticket?: Ticket }} batch
 * @param {'batch' | 'damaged'} kind
 */
export const refusedName = ({ part, index, ticket }, kind) => `${ticket ? timeName(ticket.sentMs) : part.created}-${part.stream}-${part.id}-${indexName(index)}.${kind}`;
