// The dashboard's paging and live tail, against a model of the paged route.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { findEvents, joined, ROWS_MAX } from '../dashboard/tail.js';

const positions = (length, step = 1) => Array.from({ length }, (_, n) => n * step);
const seqsOf = ({ events }) => events.map(({ seq }) => seq);

/** A page ends at its limit, or after it has searched `searchedMax` positions. */
const pagesOf = (seqs, searchedMax = Infinity) => async (path) => {
  const query = Object.fromEntries(new URLSearchParams(path.split('?')[1]));
  const [from, to, limit] = [query.from ?? 0, query.to, query.limit].map(Number);
  const start = Math.max(from, to - searchedMax);
  const found = seqs.filter((seq) => seq >= start && seq < to).reverse().slice(0, limit);
  const records = found.map((seq) => ({ seq, key: 's/k', value: 'v', timestamp_ms: 0 }));
  const page = { records, next: found.length === limit ? found.at(-1) : start, end: from };
  return { headers: new Headers({ 'scribe-end': to }), body: Buffer.from(JSON.stringify(page)) };
};

test('paging back gives every event once, whether pages are full, short or empty', async () => {
  for (const seqs of [[], positions(1_000), positions(250, 97)]) {
    for (const searchedMax of [70, 5_000, Infinity]) {
      const found = [];
      for (let to = 30_000; to > 0; ) {
        const tail = await findEvents(pagesOf(seqs, searchedMax), { query: '{}', order: 'desc', to }, ROWS_MAX);
        assert.ok(tail.end === to && tail.left === tail.start && (tail.events.length === ROWS_MAX || tail.left === 0));
        found.push(...seqsOf(tail));
        to = tail.start;
      }
      assert.deepEqual(found, seqs.toReversed());
    }
  }
});

test('a live tail keeps the newest rows, and a burst costs one request', async (t) => {
  const get = t.mock.fn(pagesOf(positions(50_000)));
  let tail = { events: [], start: 0, end: 0 };
  for (const to of [60, 120, 50_000]) {
    tail = joined(await findEvents(get, { query: '{}', order: 'desc', from: tail.end, to }, ROWS_MAX), tail);
    assert.deepEqual([seqsOf(tail), tail.start], [positions(to).slice(-ROWS_MAX).reverse(), Math.max(to - ROWS_MAX, 0)]);
  }
  assert.equal(get.mock.callCount(), 3);
});
