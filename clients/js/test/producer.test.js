// What a producer does with each answer, and what pino gets from it.

import assert from 'node:assert/strict';
import { exec } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { promisify } from 'node:util';

import pino from 'pino';

import { Client as BrowserClient } from '../src/client.js';
import { BatchRefused, Client, NoAnswer, ScribeError, SpoolFull } from '../src/node.js';
import { Outage } from '../src/outage.js';
import { Writer } from '../src/producer/writer.js';
import { all, startNode, temporary } from './nodes.js';
import { startProxy } from './proxy.js';
import { problem, startScripted, until } from './scripted.js';

const node = await startNode({ after });
const timeout = 60_000;
const texts = async (stream) => (await all(new Client(node.url).events(stream))).map(({ text }) => text);

for (const kind of ['spool', 'memory']) {
  const open = async (t, url, { stream = 'shop', client = {}, ...options } = {}) => {
    const [spool, reports] = [kind === 'spool' ? await temporary(t) : null, []];
    const producer = new Client(url, client).producer(stream, { spool, onError: (error) => reports.push(error), ...options });
    return { producer, spool, reports, types: () => reports.map(({ type }) => type) };
  };

  test(`events are stored as they were sent: ${kind}`, { timeout }, async (t) => {
    const { producer, reports } = await open(t, node.url, { stream: kind });
    const reused = new Uint8Array(3);
    const events = ['', 'two\nlines\n', '\ufeffü😀', Uint8Array.of(0, 255, 0), new Uint8Array(3 << 20), ...Array.from({ length: 2_000 }, (_, n) => `${n}`.padEnd(600))];
    for (const event of events) producer.send(event);
    for (const byte of [1, 2]) producer.send(reused.fill(byte));
    for (const event of [undefined, 7, { order: 1 }, 'half \ud83d', new Uint8Array((64 << 20) + 1)]) assert.throws(() => producer.send(event), TypeError);
    assert.throws(() => producer.send({ order: 1 }), /: an event must be text/);
    await producer.flush();
    assert.equal(producer.pending, 0);
    await producer.close();
    assert.throws(() => producer.send('late'), ScribeError);
    const stored = (await all(new Client(node.url).events(kind))).map(({ value }) => Buffer.from(value));
    assert.deepEqual(stored, [...events, [1, 1, 1], [2, 2, 2]].map((event) => Buffer.from(event)));
    assert.deepEqual(reports, []);
  });

  test(`batches stay below 1 MiB, and leave without a flush: ${kind}`, { timeout }, async (t) => {
    const { url, requests, stored } = await startScripted(t);
    const { producer } = await open(t, url);
    for (const bytes of [500_000, 500_000, 500_000, 2 << 20, 1]) producer.send('x'.repeat(bytes));
    await until(() => stored.length === 5);
    assert.deepEqual(requests.map(({ events, number, keep }) => [events.length, number, keep]), [[2, 1, true], [1, 2, true], [1, 3, true], [1, 4, true]]);
    await producer.close();
  });

  test(`a batch of tiny events ends at their number: ${kind}`, { timeout }, async (t) => {
    const { url, requests } = await startScripted(t);
    const { producer } = await open(t, url);
    for (let n = 0; n < 32_770; n += 1) producer.send('1');
    await producer.flush();
    const counts = requests.map(({ events }) => events.length);
    await producer.close();
    assert.deepEqual(counts, [32_768, 2]);
  });

  test(`a batch is sent again unchanged after every answer that is not the ledger's verdict on it: ${kind}`, { timeout }, async (t) => {
    const answers = [problem(401, 'unauthorized'), problem(403, 'forbidden'), problem(404, 'no-such-route'), problem(429, 'rate-limited'), problem(500, 'io'), 'break',
      problem(400, 'tls-required'), problem(400, 'of-a-gateway'), { status: 413, json: 'a proxy' }, { status: 302, json: 'sign in' }, { status: 200, json: { a: 'sign-in page' } }];
    const { url, requests, stored } = await startScripted(t, () => {
      if (answers.length === 5) producer.send('second');
      return answers.shift();
    });
    // With so many servers, no pause grows.
    const { producer, reports } = await open(t, Array(12).fill(url));
    producer.send('first');
    await until(() => stored.length === 2);
    await producer.close();
    assert.deepEqual(requests.slice(0, 12).map(({ key, events }) => [key, events]), Array(12).fill([requests[0].key, ['first']]));
    assert.deepEqual([stored, reports], [['first', 'second'], []]);
  });

  test(`a refused batch is kept and fails one flush, and the producer goes on: ${kind}`, { timeout }, async (t) => {
    const { url, requests, stored } = await startScripted(t, ({ events }) => (events.includes('bad') ? problem(413, 'too-large') : undefined));
    const { producer, spool, reports } = await open(t, url);
    for (const event of ['with it', 'bad']) producer.send(event);
    await Promise.all([1, 2].map(() => assert.rejects(producer.flush(), BatchRefused)));
    producer.send('good');
    await producer.flush();
    producer.send('bad');
    await assert.rejects(producer.close(), BatchRefused);
    assert.deepEqual([stored, reports.map(({ events }) => events.map((event) => String(Buffer.from(event))))], [['good'], [['with it', 'bad'], ['bad']]]);
    assert.deepEqual(requests.map(({ number }) => number), [1, 2, 1, 2, 3], 'each refusal closes its writer');
    if (spool) assert.deepEqual([readFileSync(reports[0].path), readdirSync(spool)], [requests[0].body, ['refused']]);
  });

  test(`a full producer refuses events, and close says what is left: ${kind}`, { timeout }, async (t) => {
    const { url } = await startScripted(t, () => problem(503, 'idempotency-full'));
    const { producer, spool, reports, types } = await open(t, url, { maxBytes: 40, client: { timeoutMs: 1 } });
    for (const event of ['12345678', '12345678']) producer.send(event);
    assert.throws(() => producer.send(''), SpoolFull);
    await until(() => reports.length > 0);
    assert.equal(reports[0].cause.type, 'idempotency-full');
    await assert.rejects(producer.flush({ timeoutMs: 0 }), (error) => error instanceof NoAnswer && /40 bytes.*12 of framing.*idempotency-full/.test(error.message));
    await (spool ? producer.close() : assert.rejects(producer.close(), /2 events are not acknowledged/));
    assert.deepEqual(types(), ['stalled', spool ? 'spool-left' : 'events-lost']);
    await assert.rejects(producer.flush(), NoAnswer);
  });

  test(`a flush does not wait for later events: ${kind}`, { timeout }, async (t) => {
    const { url, stored } = await startScripted(t, ({ events }) => {
      if (events.includes('first')) producer.send('later');
      return events.includes('later') ? 'hang' : undefined;
    });
    const { producer } = await open(t, url, { client: { timeoutMs: 1 } });
    producer.send('first');
    await producer.flush({ timeoutMs: Infinity });
    assert.deepEqual([stored, producer.pending], [['first'], 17]);
    await producer.close().catch(() => undefined);
  });
}

test('a producer whose number is taken goes on under a new writer, and says so', { timeout }, async (t) => {
  const { url, requests, stored } = await startScripted(t, () => (requests.length === 1 ? problem(409, 'stale-number') : undefined));
  const reports = [];
  const producer = new Client(url).producer('shop', { spool: null, onError: ({ type }) => reports.push(type) });
  producer.send('event');
  await producer.close();
  assert.deepEqual([stored, reports], [['event'], ['may-be-doubled']]);
  assert.notEqual(requests[0].writer, requests[1].writer);
});

test('the command in the report of a refused batch stores it', { timeout }, async (t) => {
  const refusals = [problem(413, 'too-large')];
  const { url, requests, stored } = await startScripted(t, () => refusals.pop());
  const producer = new Client(url).producer('shop', { spool: join(await temporary(t), "ann's $spool"), onError() {} });
  producer.send('refused');
  const { message } = await producer.close().catch((error) => error);
  assert.match(message, /with 1 event of stream shop/);
  await promisify(exec)(`${message.split('`')[1]} --noproxy '*'`);
  assert.deepEqual([stored, requests.at(-1).url.pathname], [['refused'], '/api/v1/events/shop']);
});

test('a restore shows at close although it has broken the connections', { timeout }, async (t) => {
  for (const serverCount of [1, 3]) {
    const answers = [undefined, ...Array(serverCount).fill('break'), { writer: 'unknown' }];
    const [{ url }, reports] = [await startScripted(t, () => answers.shift()), []];
    const producer = new Client(Array(serverCount).fill(url)).producer('shop', { spool: null, onError: ({ message }) => reports.push(message) });
    producer.send('lost');
    await producer.close();
    assert.match(reports.join('\n'), /^the ledger has lost up to 1 acknowledged batch of stream shop,.* at about [\dT:-]{19}Z\..*$/);
  }
});

test('a forgotten writer is a loss only if the ledger had to remember it', () => {
  const [minute, day, start] = [60_000, 86_400_000, Date.UTC(2026, 0)];
  for (const [first, idleMs, retriedAfterMs, second, lost, mayBeDoubled] of [
    ['unknown', minute, undefined, 'unknown', 1, false],
    ['unknown', minute, 1, 'unknown', 1, true],
    ['unknown', minute, undefined, 'unseen=3', 3, false],
    ['unknown', minute, 6 * day, 'next', 0, false],
    ['unknown', minute, 8 * day, 'unknown', 0, true],
    // An idle producer, and a ledger whose feature level is raised between two batches.
    ['unknown', 8 * day, 1, 'unknown', 0, false],
    [null, minute, 1, 'unknown', 0, false],
    [null, minute, 6 * minute, 'unknown', 0, true],
    [null, day, minute, null, 0, false],
    [null, minute, 6 * minute, null, 0, true],
  ]) {
    const writer = new Writer();
    assert.deepEqual(writer.judge(first, { ticket: writer.nextTicket(start), mayBeStored: true }, start), { lost: 0, mayBeDoubled: false });
    const verdict = writer.judge(second, { ticket: writer.nextTicket(start + idleMs), mayBeStored: retriedAfterMs !== undefined }, start + idleMs + (retriedAfterMs ?? 0));
    assert.deepEqual(verdict, { lost, mayBeDoubled }, JSON.stringify([first, idleMs, retriedAfterMs, second]));
  }
});

test('an outage is reported after 10 s, and then every minute', (t) => {
  let now = 0;
  t.mock.method(performance, 'now', () => now);
  const outage = new Outage(3);
  const reportedAt = [];
  for (; now <= 140_000; now += 1_000) if (outage.takeReport()) reportedAt.push(outage.seconds);
  assert.deepEqual(reportedAt, [10, 70, 130]);
  const pauses = Array.from({ length: 6_000 }, () => outage.add(new NoAnswer()));
  assert.ok(pauses.every((pause, at) => (at % 3 < 2 ? pause === 0 : pause > 0 && pause <= 2_000)));
});

test('a hung server is left for the next', { timeout }, async (t) => {
  const hung = await startScripted(t, () => 'hang');
  const producer = new Client([hung.url, node.url]).producer('left', { spool: null });
  producer.send('event');
  await producer.close();
  assert.deepEqual([hung.requests.length, await texts('left')], [1, ['event']]);
});

test('with verify, a batch is acknowledged only by a receipt that holds', { timeout }, async (t) => {
  let lies = 2;
  const change = (path, text) => (path.startsWith('/api/v1/events/') && (lies -= 1) >= 0 ? text.replace(/"first_seq":/, '"first_seq":1') : text);
  const directory = await temporary(t);
  const ledger = new Client(await startProxy(t, () => node.url, { change }), { verify: true, state: join(directory, 'state.json') });
  await ledger.put('before', '');
  const producer = ledger.producer('verified', { spool: join(directory, 'spool'), onError: assert.fail });
  for (const event of ['a', 'b', 'c']) producer.send(event);
  await producer.flush();
  assert.deepEqual([lies, await texts('verified')], [-1, ['a', 'b', 'c']]);
  await producer.close();
});

test('a producer needs a choice of spool, and a browser has none', async () => {
  const ledger = new Client(node.url);
  for (const options of [undefined, {}, { spool: '' }, { spool: false }, { spool: null, maxBytes: 0 }, { spool: null, onError: 1 }, { spool: null, maxbytes: 1 }]) {
    assert.throws(() => ledger.producer('shop', options), TypeError, JSON.stringify(options));
  }
  assert.throws(() => ledger.producer('../shop', { spool: null }), TypeError);
  assert.throws(() => new BrowserClient(node.url).producer('shop', { spool: 'spool' }), /needs Node.js/);
  const producer = ledger.producer('shop', { spool: null });
  for (const options of [5, { timeout: 5 }, { timeoutMs: -1 }]) await assert.rejects(producer.flush(options), TypeError);
  await producer.close();
});

test('each line of pino is one event, however pino is given the producer', { timeout }, async (t) => {
  const options = { base: null, timestamp: false };
  const ways = {
    destination: (producer) => pino(producer.destination()),
    producer: (producer) => pino(producer),
    crlf: (producer) => pino({ ...options, crlf: true }, producer.destination()),
    multistream: (producer) => pino(options, pino.multistream([{ stream: producer.destination() }, { level: 'fatal', stream: { write() {} } }])),
  };
  for (const [stream, way] of Object.entries(ways)) {
    const producer = new Client(node.url).producer(stream, { spool: await temporary(t), onError: assert.fail });
    const logger = way(producer);
    logger.child({ order: 7 }).info('two\nlines');
    logger.fatal('half \ud83d');
    // A multistream has no flush.
    await (stream === 'multistream' ? producer.flush() : promisify((done) => logger.flush(done))());
    const lines = await texts(stream);
    assert.deepEqual(lines.map((line) => [JSON.parse(line).msg, line.at(-1)]), [['two\nlines', '}'], ['half \ud83d', '}']], stream);
    await producer.close();
  }
});

test('lines that find no room are counted and reported, also if onError logs or throws', { timeout }, async (t) => {
  const { url, stored } = await startScripted(t);
  const printed = t.mock.method(process.stderr, 'write', () => true);
  const reports = [];
  const onError = (error) => {
    reports.push(error.message);
    logger.error(error);
    throw new Error('a bug in onError');
  };
  const producer = new Client(url).producer('shop', { spool: null, maxBytes: 100, onError });
  const logger = pino({ base: null, timestamp: false }, producer.destination());
  for (let n = 0; n < 10; n += 1) logger.info('line');
  assert.deepEqual([producer.destination().dropped, reports.length], [9, 1]);
  await producer.close();
  assert.equal(stored.length, 2);
  assert.match(reports[1], /8 now, 9 in all.*full/);
  assert.match(printed.mock.calls[0].arguments[0], /^scribe-ledger: .*dropped.*a bug in onError\)\n$/);
});
