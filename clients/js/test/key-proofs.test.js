// `complete: true` against honest nodes. What it refuses is in the table of lies.

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';

import { Client } from '../src/node.js';
import { all, startNode } from './nodes.js';

test('the newest value, absence and a long history are proven', async (t) => {
  const { url, directory } = await startNode(t, { env: { SCRIBE_LEDGER_KEY_PROOFS: 'true' } });
  const ledger = new Client(url, { verify: true, complete: true, state: join(directory, 'state.json') });
  assert.equal(await ledger.get('door'), null);
  await ledger.batch([['door', 'open'], ['door', ''], ['gone', 'here'], ['gone', null]]);
  const check = async () => {
    assert.equal((await ledger.get('door')).seq, 1);
    assert.equal((await ledger.get('door', { at: 0 })).text, 'open');
    assert.equal((await ledger.get('gone', { at: 2, consistency: 'stale' })).text, 'here');
    assert.deepEqual([await ledger.get('gone'), await ledger.get('gone', { at: 1 }), await ledger.get('never')], [null, null, null]);
    assert.deepEqual((await all(ledger.history('gone'))).map(({ seq }) => seq), [3, 2]);
    assert.deepEqual(await all(ledger.history('never')), []);
  };
  // First from the tail alone, then from the key map.
  await check();
  const values = Array.from({ length: 1_300 }, (_, n) => `${n}`);
  await ledger.batch(values.map((value) => ['long', value]));
  await check();
  assert.deepEqual((await all(ledger.history('long'))).map(({ text }) => text), values.toReversed());
  await assert.rejects(ledger.get('door', { at: 10_000 }), { name: 'ServerError', status: 400 });

  // Together they are more than a page of a history may have.
  for (const byte of [0, 1, 2]) await ledger.put('large', new Uint8Array(3 << 20).fill(byte));
  assert.deepEqual((await all(ledger.history('large'))).map(({ value }) => value[0]), [2, 1, 0]);
});

test('options that cannot be meant are refused', async () => {
  const url = 'http://127.0.0.1:1';
  assert.throws(() => new Client(url, { complete: true }), /needs verify/);
  assert.throws(() => new Client(url, { verify: true, complete: true, maxAgeMs: 60_000 }), /maxAgeMs/);
  await assert.rejects(new Client(url, { verify: true, complete: true }).get('key', { at: -1 }), TypeError);
});
