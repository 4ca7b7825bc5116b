// Every call against a real node, with and without verification.

import assert from 'node:assert/strict';
import { after, test } from 'node:test';

import { Client, NoAnswer, PreconditionFailed, Receipt, VerifierKey } from '../src/node.js';
import { all, freePorts, startNode, temporary } from './nodes.js';

const node = await startNode({ after });
const directory = await temporary({ after });
const nobody = `http://127.0.0.1:${await freePorts(1)}`;
const utf8 = (text) => new TextEncoder().encode(text);

for (const verify of [false, true]) {
  const kind = verify ? 'verified' : 'plain';
  const ledger = new Client(node.url, verify ? { verify, state: `${directory}/state.json` } : {});

  test(`values are written, read and deleted: ${kind}`, async () => {
    const name = `${kind}/value`;
    const first = await ledger.put(name, 'hëllo\ufeff');
    const record = await ledger.get(name);
    assert.deepEqual([record.seq, record.keyText, record.text], [first.seq, name, 'hëllo\ufeff']);
    assert.ok(Math.abs(record.timestampMs - Date.now()) < 60_000);
    const bytes = Uint8Array.from({ length: 256 }, (_, at) => at);
    const second = await ledger.put(name, bytes);
    await ledger.delete(name);
    assert.equal(await ledger.get(name), null);
    assert.deepEqual((await ledger.get(name, { at: second.seq })).value, bytes);
    assert.deepEqual((await all(ledger.history(name))).map(({ value }) => value), [null, bytes, utf8('hëllo\ufeff')]);
    assert.deepEqual(await all(ledger.history(`${name}/never written`)), []);
  });

  test(`any key is a key: ${kind}`, async () => {
    for (const key of ['api/v1/kv', 'a//b', '/', '/../', '%2F', 'größe', Uint8Array.of(255, 0), 'x'.repeat(1024), ' ?#&+\n']) {
      for (const value of ['', 'value']) {
        const { seq } = await ledger.put(key, value);
        const record = await ledger.get(key);
        assert.deepEqual([record.seq, record.text], [seq, value], String(key));
        assert.equal((await ledger.history(key).next()).value.seq, seq);
      }
    }
  });

  test(`large values travel: ${kind}`, async () => {
    const value = new Uint8Array(8 << 20).fill(7);
    const { seq } = await ledger.put(`${kind}/large`, value);
    assert.deepEqual((await ledger.get(`${kind}/large`)).value, value);
    assert.deepEqual((await ledger.watch(`${kind}/large`, { start: seq }).next()).value.value, value);
  });

  test(`a write may demand what the key is: ${kind}`, async () => {
    const name = `${kind}/condition`;
    await assert.rejects(ledger.put(name, '1', { expect: 'present' }), PreconditionFailed);
    const { seq } = await ledger.put(name, '1', { expect: 'absent' });
    await assert.rejects(ledger.put(name, '2', { expect: 'absent' }), PreconditionFailed);
    await assert.rejects(ledger.delete(name, { expect: seq + 1_000_000 }), PreconditionFailed);
    await ledger.delete(name, { expect: seq });
  });

  test(`a repeated write happens once: ${kind}`, async () => {
    const name = `${kind}/repeated`;
    const first = await ledger.put(name, 'paid', { idempotencyKey: name });
    const again = await ledger.put(name, 'paid', { idempotencyKey: name });
    assert.deepEqual([again.seq, first.replayed, again.replayed], [first.seq, false, true]);
    await assert.rejects(ledger.put(name, 'other', { idempotencyKey: name }), { status: 422 });
  });

  test(`a batch is read back in order: ${kind}`, async () => {
    const name = `${kind}/batch/`;
    const pairs = Array.from({ length: 700 }, (_, at) => [`${name}${String(at).padStart(4, '0')}`, String(at)]);
    const written = await ledger.batch([...pairs, [`${name}0005`, null]]);
    assert.equal(written.count, 701);
    const records = await all(ledger.scan(name, { page: 300 }));
    assert.deepEqual(records.map(({ keyText, text }) => [keyText, text]), pairs.filter(([, value]) => value !== '5'));
    const some = await all(ledger.scan(name, { start: `${name}0010`, end: `${name}0013` }));
    assert.deepEqual(some.map(({ text }) => text), ['10', '11', '12']);
    const watched = await all(ledger.watch(name, { start: written.seq }), 701);
    assert.deepEqual(watched.map(({ seq }) => seq), Array.from({ length: 701 }, (_, at) => written.seq + at));
  });

  test(`a watch sees what is written later, and can be ended: ${kind}`, async () => {
    const name = `${kind}/watch/`;
    const { seq } = await ledger.put(`${name}before`, '0');
    const end = new AbortController();
    const watch = ledger.watch(name, { start: seq, signal: end.signal });
    assert.equal((await watch.next()).value.text, '0');
    for (const text of ['1', '2', '3']) {
      await ledger.put(name + text, text);
      await ledger.put('elsewhere', 'unseen');
      assert.equal((await watch.next()).value.text, text);
    }
    await ledger.delete(`${name}1`);
    assert.equal((await watch.next()).value.value, null);
    const next = watch.next();
    end.abort();
    assert.equal((await next).done, true);
  });
}

test('receipts hold offline', async () => {
  const { keys } = await (await fetch(`${node.url}/api/v1/keys`)).json();
  const ledger = new Client(node.url, { verify: true, keys, state: `${directory}/state.json` });
  const { seq, receipts } = await ledger.batch([['receipt', 'first'], ['receipt', 'last']]);
  for (const [at, value] of ['first', 'last'].entries()) {
    const { size } = await Receipt.parse(receipts[at]).verify(keys.map(VerifierKey.parse), utf8('receipt'), utf8(value));
    assert.ok(size > seq + 1);
  }
});

test('calls that make no sense send nothing', async () => {
  const ledger = new Client(nobody);
  for (const call of [
    () => ledger.put('', 'value'),
    () => ledger.put('x'.repeat(1025), 'value'),
    () => ledger.put('..', 'value'),
    () => ledger.put('half \ud800', 'value'),
    () => ledger.put('key', { an: 'object' }),
    () => ledger.put('key', 'value', { expect: 'maybe' }),
    () => ledger.put('key', 'value', { expcet: 'absent' }),
    () => ledger.put('key', 'value', { idempotencyKey: '' }),
    () => ledger.put('key', 'value', { idempotencyKey: 'line\nend' }),
    () => ledger.batch([]),
    () => ledger.batch([['key', 'value'], ['', 'value']]),
    () => ledger.checkpoint(),
  ]) {
    await assert.rejects(call, TypeError, String(call));
  }
});

test('settings that make no sense are refused', () => {
  for (const [servers, options] of [
    [[], {}],
    ['127.0.0.1:8001', {}],
    ['ftp://127.0.0.1', {}],
    ['http://127.0.0.1:8001/path', {}],
    [nobody, { apiKey: 'line\nend' }],
    [nobody, { keys: ['key'] }],
    [nobody, { timeoutMs: 0 }],
    [nobody, { verfy: true }],
  ]) {
    assert.throws(() => new Client(servers, options), TypeError, JSON.stringify([servers, options]));
  }
  assert.throws(() => new Client('http://ann:hunter2@127.0.0.1:8001'), /"http:\/\/\*\*\*@127.0.0.1:8001"/);
});

test('a key that no URL can name is written by batch and read by scan', async () => {
  const ledger = new Client(node.url);
  await ledger.batch([['..', 'value']]);
  assert.equal((await ledger.scan('..').next()).value.text, 'value');
});

test('a server that is not there is told in time', async () => {
  await assert.rejects(new Client(nobody, { timeoutMs: 300 }).put('key', 'value'), (error) => {
    return error instanceof NoAnswer && /^scribe-writer\/[0-9a-f]{32}\/1$/.test(error.idempotencyKey);
  });
});

test('a batch of strings is refused, and not taken for pairs of characters', async (t) => {
  const { url } = await startNode(t);
  await assert.rejects(new Client(url).batch(['key', 'value']), /list of pairs/);
});
