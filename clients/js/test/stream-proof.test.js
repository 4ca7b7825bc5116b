// The hashes of stream digests, and ranges that are checked against them. No server.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { VerificationError } from '../src/errors.js';
import { toBase64, toHex, toUtf8 } from '../src/proof/hash.js';
import { Leaf } from '../src/proof/leaf.js';
import { RangeCheck } from '../src/proof/stream-range.js';
import { linkHash, PAGE_EVENTS, pageHash, pieceRoot, StreamLink } from '../src/proof/stream.js';
import { eventKey } from '../src/streams.js';

const entry = async (seq, sender, value = `${seq}`) => ({ leaf: await Leaf.of(seq, 1000 + seq, eventKey('audit', seq), toUtf8(value)), sender });
const entries = await Promise.all(Array.from({ length: 600 }, (_, n) => entry(n, n < 100 ? 'alice' : '')));

/** The pieces of a stream that end at these counts. */
function piecesOf(ends) {
  let link = null;
  return ends.map((end) => {
    const starts = [];
    for (let at = link?.count ?? 0; at < end; at += PAGE_EVENTS) starts.push(at);
    const pages = Buffer.concat(starts.map((at) => pageHash(entries.slice(at, Math.min(at + PAGE_EVENTS, end)))));
    link = new StreamLink(end, end - 1, 999 + end, pieceRoot(pages), linkHash(link));
    return { link, starts, pages };
  });
}

const pieces = piecesOf([290, 300, 590, 600]);
const digest = { link: pieces.at(-1).link };
const edges = [...pieces.flatMap(({ starts }) => starts), 600];
const shown = ({ leaf, sender }) => [toBase64(leaf.encode()), sender];

/** An honest proof of the events `[start, end)`. */
function prove(start, end) {
  const base = pieces.findLast(({ link }) => link.count <= start)?.link;
  const first = start === (base?.count ?? 0) ? start : edges.findLast((edge) => edge < start);
  const last = edges.find((edge) => edge > end) ?? 600;
  return {
    base: base ? toBase64(base.encode()) : null,
    pieces: pieces.filter(({ link }) => link.count > start).map(({ link, starts, pages }) => ({
      count: link.count,
      last_seq: link.lastSeq,
      last_ms: link.lastMs,
      ...(starts[0] < last ? { pages: toBase64(pages) } : { root: toBase64(link.root) }),
    })),
    first,
    before: entries.slice(first, start).map(shown),
    after: entries.slice(end, last).map(shown),
  };
}

const ALL = { start: 0, end: Infinity, sinceMs: -Infinity, untilMs: Infinity };
const rangesOf = (start, end) => [{ ...ALL, start, end }, { ...ALL, sinceMs: 1000 + start, untilMs: 1000 + end }];

function verify(proof, events, range) {
  const check = new RangeCheck(proof, digest, range);
  for (const event of events) check.push(event);
  check.finish();
  return check.proven;
}

test('the link of the format’s vector', () => {
  assert.equal(toHex(linkHash(piecesOf([290, 300])[1].link)), '4c1d705691e639abf351869799d4d27ee6d64a000ca581dae7b9ac2c5b8682e4');
});

test('a range holds wherever it starts and ends, and not with an event less at either end', () => {
  const cuts = [0, 1, 256, 257, 290, 295, 300, 599, 600];
  for (const start of cuts) {
    for (const end of cuts.filter((cut) => cut >= start)) {
      const range = rangesOf(start, end)[(start + end) % 2];
      assert.equal(verify(prove(start, end), entries.slice(start, end), range), end - start);
      if (start === end) continue;
      assert.throws(() => verify(prove(start + 1, end), entries.slice(start + 1, end), range), /starts too late/);
      assert.throws(() => verify(prove(start, end - 1), entries.slice(start, end - 1), range), /ends too early/);
    }
  }
});

test('an event is proven only when its page is', () => {
  const check = new RangeCheck(prove(250, 295), digest, rangesOf(250, 295)[0]);
  const proven = entries.slice(250, 295).map((event) => (check.push(event), check.proven));
  assert.deepEqual([...new Set(proven)], [0, 6, 40]);
});

test('false events and false proofs are refused', async () => {
  const [proof, events, [range]] = [prove(50, 295), entries.slice(50, 295), rangesOf(50, 295)];
  const falseEvents = [
    events.toSpliced(10, 1),
    events.toSpliced(10, 0, events[10]),
    events.with(10, await entry(60, 'alice', 'changed')),
    events.with(10, await entry(60, 'mallory')),
    events.with(100, await entry(150, 'alice')),
    events.with(10, events[11]).with(11, events[10]),
    [...events, entries[295]],
  ];
  for (const each of falseEvents) assert.throws(() => verify(proof, each, range), VerificationError);
  // Whole pages are missing, and so is the neighbour that would show it.
  assert.throws(() => verify({ ...proof, after: [] }, entries.slice(50, 290), range), /ends too early/);
  assert.throws(() => verify({ ...proof, first: 256, before: [] }, entries.slice(256, 295), range), /starts too late/);
  const falseFields = {
    base: [toBase64(pieces[0].link.encode()), 'AAAA', undefined],
    pieces: [proof.pieces.slice(1), proof.pieces.slice(0, -1), [null], proof.pieces.map((piece) => ({ ...piece, count: 2 ** 52 })), undefined],
    first: [1, 256, -1, 0.5, 1e9, '0', undefined],
    before: [proof.before.slice(1), [[1, 'x']], [null], undefined],
    after: [proof.after.slice(0, -1), undefined],
  };
  for (const [field, values] of Object.entries(falseFields)) {
    for (const value of values) assert.throws(() => verify({ ...proof, [field]: value }, events, range), VerificationError, field);
  }
});
