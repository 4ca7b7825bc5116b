// The pool of numbered writers behind every write.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { Client, NoAnswer, PreconditionFailed } from '../src/node.js';
import { all, startNode } from './nodes.js';
import { startProxy } from './proxy.js';
import { problem, startScripted } from './scripted.js';

test('calls share as many writers as run at a time, and each takes a new number', async (t) => {
  const { url, requests } = await startScripted(t);
  const ledger = new Client(url);
  const calls = [() => ledger.put('key', ''), () => ledger.delete('key'), () => ledger.batch([['key', '']]), () => ledger.append('shop', [''])];
  for (let round = 0; round < 3; round += 1) await Promise.all(calls.map((call) => call()));
  await ledger.put('key', '', { idempotencyKey: 'mine' });
  assert.equal(requests.pop().key, 'mine');
  const writers = [...new Set(requests.map(({ writer }) => writer))];
  assert.deepEqual(writers.map((id) => requests.filter(({ writer }) => writer === id).map(({ number }) => number)), Array(4).fill([1, 2, 3]));
  assert.ok(requests.every(({ key }) => /^scribe-writer\/[0-9a-f]{32}\/\d$/.test(key)));
});

test('a writer is used again only if no attempt of its last call can still be stored', async (t) => {
  const unmet = problem(412, 'precondition-failed');
  for (const [answers, outcome, isReused] of [
    [['break'], undefined, true],
    [[unmet], PreconditionFailed, true],
    [[problem(503, 'idempotency-full')], { type: 'idempotency-full' }, true],
    [['break', unmet], PreconditionFailed, false],
    [['break', problem(503, 'idempotency-full')], NoAnswer, false],
    [[problem(504, 'outcome-unknown'), problem(403, 'forbidden')], NoAnswer, false],
    [[{ json: { not: 'an acknowledgement' } }], NoAnswer, false],
    [[problem(409, 'stale-number')], { type: 'stale-number' }, false],
  ]) {
    const left = [...answers];
    const { url, requests } = await startScripted(t, () => left.shift());
    const ledger = new Client(url);
    await (outcome ? assert.rejects(ledger.put('key', 'first'), outcome) : ledger.put('key', 'first'));
    assert.deepEqual(requests.map(({ key }) => key), Array(answers.length + (outcome ? 0 : 1)).fill(requests[0].key));
    await ledger.put('key', 'second');
    assert.equal(requests.at(-1).key === `scribe-writer/${requests[0].writer}/2`, isReused, JSON.stringify(answers));
  }
});

test('a client makes more calls than the table of retries has rows', async (t) => {
  const { url } = await startNode(t, { env: { SCRIBE_LIMITS_IDEMPOTENCY_KEYS_MAX: '20' } });
  const ledger = new Client(url);
  for (let n = 0; n < 30; n += 1) {
    await ledger.append('shop', [String(n)]);
    await ledger.put('taken', '', { expect: 'absent' }).catch((error) => assert.ok(error instanceof PreconditionFailed, error));
  }
  const fill = async () => {
    for (let n = 0; n < 30; n += 1) await ledger.put('key', '', { idempotencyKey: `mine-${n}` });
  };
  await assert.rejects(fill, { type: 'idempotency-full' });
});

test('a write without a clear answer can be repeated under its key, whatever the client has written since', async (t) => {
  const node = await startNode(t);
  let isBroken = true;
  const ledger = new Client(await startProxy(t, () => node.url, { change: (_, text) => (isBroken ? 500 : text) }));
  const { idempotencyKey } = await ledger.append('shop', ['once']).catch((error) => error);
  isBroken = false;
  await ledger.append('shop', ['since']);
  assert.equal((await ledger.append('shop', ['once'], { idempotencyKey })).replayed, true);
  assert.deepEqual((await all(ledger.events('shop'))).map(({ text }) => text), ['once', 'since']);
});
