// The consumer, against a real node and against servers that fail or lie.

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, test } from 'node:test';

import { Client, NoAnswer, VerificationError } from '../src/node.js';
import { Link } from '../src/link.js';
import { startNode, temporary } from './nodes.js';
import { startProxy } from './proxy.js';
import { problem, startScripted, until } from './scripted.js';

const node = await startNode({ after });
const timeout = 60_000;
const numbers = (count) => Array.from({ length: count }, (_, n) => JSON.stringify({ n, kind: n % 3 ? 'charge' : 'refund' }));
const textsOf = ({ events }) => events.map(({ text }) => text);
const next = async (consumer) => (await consumer.next()).value;

for (const verify of [false, true]) {
  test(`a consumer goes on from any saved cursor, verify: ${verify}`, { timeout }, async (t) => {
    const [stream, values] = [`shop-${verify}`, numbers(25)];
    const ledger = new Client(node.url, { onWarning: assert.fail, ...(verify && { verify, state: join(await temporary(t), 'state.json') }) });
    for (const half of [values.slice(0, 12), values.slice(12)]) await ledger.append(stream, half).then(() => ledger.append('other', ['between']));
    for (const [query, expected] of [[undefined, values], ['| json | kind="refund"', values.filter((_, n) => n % 3 === 0)]]) {
      const found = [];
      for (let batch; batch?.lag !== 0; found.push(...textsOf(batch))) {
        batch = await next(ledger.consumer(stream, { cursor: batch?.cursor, query, limit: 4 }));
        assert.ok(batch.events.length <= 4);
      }
      assert.deepEqual(found, expected);
    }
  });
}

test('a consumer warns once of a missing stream, waits for its events, and ends at its signal', { timeout }, async () => {
  const [warnings, found, end] = [[], [], new AbortController()];
  const ledger = new Client(node.url, { timeoutMs: 1_500, onWarning: (warning) => warnings.push(warning) });
  for await (const batch of ledger.consumer('later', { signal: end.signal })) {
    found.push(textsOf(batch));
    if (found.length === 1) await new Client(node.url).append('later', ['first']);
    if (batch.events.length > 0) setImmediate(() => end.abort());
  }
  assert.deepEqual([found[0], found.flat()], [[], ['first']]);
  assert.match(warnings.join('\n'), /^stream later does not exist.*$/);
});

test('a consumer retries what may pass and throws the rest, and skips nothing after either', { timeout }, async (t) => {
  const page = (cursor) => ({ json: { records: [], from: 0, next: 0, cursor, lag: 0, stream_exists: true } });
  const missing = problem(404, 'no-such-route');
  const answers = [page('A'), 'break', missing, missing, problem(429, 'rate-limited'), problem(500, 'io'), page('B'), problem(401, 'unauthorized'), { json: {} }, page('C'), page('D'), 'hang'];
  const { url, requests } = await startScripted(t, () => answers.shift());
  const [warnings, end] = [[], new AbortController()];
  const consumer = new Client(Array(9).fill(url), { onWarning: (warning) => warnings.push(warning) }).consumer('shop', { signal: end.signal });
  const batches = consumer[Symbol.asyncIterator]();
  for (const cursor of 'AB') assert.equal((await next(batches)).cursor, cursor);
  await assert.rejects(batches.next(), { status: 401 });
  await assert.rejects(batches.next(), /not a batch/);
  assert.deepEqual((await Promise.all([next(batches), next(batches)])).map(({ cursor }) => cursor), ['C', 'D']);
  const last = batches.next();
  await until(() => answers.length === 0);
  end.abort();
  assert.equal((await last).done, true);
  assert.equal(requests.map(({ url: asked }) => asked.searchParams.get('cursor') ?? '-').join(''), '-AAAAAABBBCD');
  assert.match(warnings.join('\n'), /^a server has no consumers.*$/);
});

test('with verify, a batch has only unchanged events of its stream, each once', { timeout }, async (t) => {
  const honest = new Client(node.url);
  await honest.append('elsewhere', ['true']);
  await honest.append('proven', ['a', 'b', 'c', 'd']);
  const answerOf = async (stream) => (await fetch(`${node.url}/api/v1/consume?stream=${stream}&limit=2`)).json();
  const [foreign, first] = [await answerOf('elsewhere'), await answerOf('proven')];
  let lie;
  const url = await startProxy(t, () => node.url, { change: (path, text) => (lie && path.includes('/consume') ? JSON.stringify(lie(JSON.parse(text))) : text) });
  const ledger = new Client(url, { verify: true, state: join(await temporary(t), 'state.json') });
  await assert.rejects(async () => {
    lie = () => foreign;
    await ledger.consumer('proven').next();
  }, VerificationError);
  lie = undefined;
  const consumer = ledger.consumer('proven', { limit: 2 });
  assert.deepEqual(textsOf(await next(consumer)), ['a', 'b']);
  for (lie of [
    (page) => ({ ...page, records: page.records.map((record) => ({ ...record, value: 'x' })) }),
    (page) => ({ ...page, records: page.records.toReversed() }),
    (page) => ({ ...page, next: page.records[1].seq }),
    (page) => ({ ...page, records: first.records }),
    () => first,
  ]) {
    await assert.rejects(consumer.next(), VerificationError, String(lie));
  }
  lie = undefined;
  assert.deepEqual(textsOf(await next(consumer)), ['c', 'd']);
});

test('a consumer leaves a hung server, and asks the next one for the proofs, too', { timeout }, async (t) => {
  await new Client(node.url).append('left', ['event']);
  const hung = await startScripted(t, () => 'hang');
  const ledger = new Client([hung.url, node.url], { verify: true, state: join(await temporary(t), 'state.json'), timeoutMs: 10 * timeout });
  assert.deepEqual([textsOf(await next(ledger.consumer('left'))), hung.requests.length], [['event'], 1]);
});

test('the patience of a consumer grows until a slow page gets through, and shrinks after a fast one', { timeout }, async (t) => {
  let [now, pageMs] = [0, 12_000];
  const waits = [];
  t.mock.method(performance, 'now', () => now);
  t.mock.method(Link.prototype, 'once', async (_, timeoutMs) => {
    waits.push(timeoutMs / 1000);
    now += Math.min(timeoutMs, pageMs);
    if (timeoutMs < pageMs) throw new NoAnswer('timed out');
    return { body: Buffer.from(JSON.stringify({ records: [], from: 0, next: 0, cursor: 'A', lag: 0 })) };
  });
  const consumer = new Client([node.url, node.url], { onWarning() {} }).consumer('shop');
  for (pageMs of [12_000, 12_000, 2_000, 2_000]) await consumer.next();
  assert.deepEqual(waits, [5, 5, 8, 8, 14, 22, 22, 5]);
});

test('a consumer that makes no sense is refused', async () => {
  const ledger = new Client(node.url);
  for (const options of [{ cursor: '' }, { cursor: 7 }, { query: 7 }, { limit: 0 }, { start: 0 }]) assert.throws(() => ledger.consumer('shop', options), TypeError);
  assert.throws(() => ledger.consumer('a b'), TypeError);
  for (const options of [{ cursor: 'nonsense' }, { query: '| nonsense |' }]) await assert.rejects(ledger.consumer('shop', options).next(), { status: 400 });
});
