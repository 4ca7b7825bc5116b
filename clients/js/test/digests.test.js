// Senders, open ranges and reads by digest, against a real node.

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, test } from 'node:test';

import { Client, Undecided, VerificationError } from '../src/node.js';
import { all, startNode, temporary } from './nodes.js';
import { startProxy } from './proxy.js';

// The ledger writes one digest a second for each identity, so each read that asks for one has its own.
const names = ['ann', 'bob', 'eve', 'joe'];
const keyOf = (name) => name.repeat(14);
const env = { SCRIBE_SECURITY_AUTH_ENABLED: 'true', SCRIBE_SECURITY_AUTH_API_KEYS: names.map((name) => `${name}:admin:${keyOf(name)}`).join() };
const node = await startNode({ after }, { env });

const connect = async (t, name, options = {}, url = node.url) =>
  new Client(url, { apiKey: keyOf(name), ...options, state: options.verify && join(await temporary(t), 'state.json') });

const values = Array.from({ length: 300 }, (_, n) => `event ${n}`);
const { seq: start } = await new Client(node.url, { apiKey: keyOf('ann') }).append('audit', values);
await new Client(node.url, { apiKey: keyOf('bob') }).append('audit', ['last']);

test('a sender that is not proven is only claimed to a verifying client', async (t) => {
  for (const [verify, sender] of [[undefined, 'ann'], [true, null]]) {
    const ledger = await connect(t, 'ann', { verify });
    for (const events of [ledger.events('audit'), ledger.search('{stream="audit"}')]) {
      const [event] = await all(events, 1);
      assert.deepEqual([event.sender, event.claimedSender], [sender, 'ann']);
    }
  }
});

test('a digest proves a range and its senders', async (t) => {
  const ledger = await connect(t, 'ann', { verify: true, digests: true });
  const events = await all(ledger.events('audit', { page: 100 }));
  assert.deepEqual(events.map(({ text, sender }) => [text, sender]), [...values.map((text) => [text, 'ann']), ['last', 'bob']]);
  const { size } = await ledger.checkpoint();
  assert.deepEqual(await all(ledger.events('audit', { start: start + 3, end: start + 260, closed: true })), events.slice(3, 260));
  assert.deepEqual(await all(ledger.events('audit', { end: start + 301, contains: 'last' })), events.slice(-1));
  assert.deepEqual(await all(ledger.events('audit', { until: '2020-01-01', closed: true })), []);
  assert.equal((await ledger.checkpoint()).size, size, 'a range that a digest closes needs no new one');
  assert.deepEqual(await all((await connect(t, 'bob', { verify: true, digests: true })).events('unknown')), []);
  assert.throws(() => new Client(node.url, { digests: true }), TypeError);
});

test('no event of a page with a false sender is yielded', async (t) => {
  const url = await startProxy(t, () => node.url, { change: (_, text) => text.replace('"sender":"bob"', '"sender":"ann"') });
  const ledger = await connect(t, 'eve', { verify: true, digests: true }, url);
  const events = [];
  const read = async () => {
    for await (const event of ledger.events('audit', { page: 100 })) events.push(event);
  };
  await assert.rejects(read, (error) => error.name === 'VerificationError' && /another sender/.test(error.why) && Boolean(error.evidence));
  assert.equal(events.length, 256);
});

test('a range that nothing closes gives one warning, or cannot be decided', async (t) => {
  const warn = t.mock.method(console, 'warn', () => {});
  const ledger = await connect(t, 'ann', { verify: true });
  for (const [closed, warnings] of [[false, 0], [undefined, 1], [undefined, 1]]) {
    assert.equal((await all(ledger.events('audit', { until: '2200-01-01', closed }))).length, 301);
    assert.equal(warn.mock.callCount(), warnings);
  }
  await assert.rejects(all(ledger.events('audit', { closed: true })), TypeError);
  const byDigest = await connect(t, 'joe', { verify: true, digests: true });
  await assert.rejects(all(byDigest.events('audit', { until: '2200-01-01', closed: true })), (error) => {
    return error instanceof Undecided && error instanceof VerificationError && error.evidence === undefined;
  });
});
