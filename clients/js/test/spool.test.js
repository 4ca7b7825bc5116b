// A spool's files: torn, damaged, left by others, removed, and in awkward places.

import assert from 'node:assert/strict';
import { cpSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { crc32 } from 'node:zlib';

import { Client, NoAnswer, ScribeError, SpoolFull } from '../src/node.js';
import { eventsIn } from '../src/records.js';
import { findFrames, intoBody, toFrame } from '../src/spool/frames.js';
import { temporary } from './nodes.js';
import { problem, startScripted, until } from './scripted.js';

const SEED = Number(process.env.SIM_SEED ?? process.env.SIM_SEED_FIRST ?? 0);
const [OLD_WRITER, DEAD] = ['ab'.repeat(16), 'd'.repeat(16)];
const DAY_MS = 86_400_000;
const timeout = 60_000;

/** Whole numbers below a bound, the same for a seed. */
function chance(seed) {
  let state = seed;
  return (bound) => {
    state = (state + 0x9e3779b9) | 0;
    const mixed = Math.imul(state ^ (state >>> 16), 0x21f0aaad);
    return (Math.imul(mixed ^ (mixed >>> 15), 0x735a2d97) >>> 8) % bound;
  };
}

const fileOf = (events) => Buffer.concat(events.map((event) => Buffer.from(toFrame(event))));

function read(file) {
  const { starts, end, isDamaged } = findFrames(file);
  return { events: eventsIn(intoBody(Buffer.from(file), starts)), end, isDamaged };
}

/** Events of any bytes. The last byte is never zero, so that zeros cannot complete a frame that is cut. */
const drawEvents = (draw) => Array.from({ length: 2 + draw(5) }, () => Buffer.from([...Array.from({ length: draw(30) }, () => draw(3) && draw(256)), 1 + draw(255)]));

/** Where each event's frame ends. */
const endsOf = (events) => events.map((_, at) => fileOf(events.slice(0, at + 1)).length);

/** Makes the part of a dead producer. */
function leave(spool, files, { stream = 'shop', created = 1, owner = DEAD, version = 1 } = {}) {
  const part = join(spool, `v${version}@${String(created).padStart(13, '0')}-0123abcd@${owner}@${stream}`);
  mkdirSync(part, { recursive: true });
  for (const [name, bytes] of Object.entries(files)) writeFileSync(join(part, name), bytes);
  return part;
}

const waiting = (index) => `${String(index).padStart(12, '0')}.events`;
/** The ledger has shown `knownAgeMs` ago that it keeps the writer, or never if that is null. */
function numbered(index, number, ageMs = 0, knownAgeMs = number > 1 ? ageMs : null) {
  return waiting(index).replace('events', `${OLD_WRITER}.${number}.${Date.now() - ageMs}.${knownAgeMs === null ? 0 : Date.now() - knownAgeMs}.batch`);
}

async function begin(t, script) {
  const [ledger, spool, reports] = [await startScripted(t, script), join(await temporary(t), 'spool'), []];
  const open = (options = {}, timeoutMs = undefined) => new Client(ledger.url, { timeoutMs }).producer('shop', { spool, onError: (error) => reports.push(error), ...options });
  return { ...ledger, spool, reports, open, types: () => reports.map(({ type }) => type) };
}

const filesIn = (spool) => readdirSync(spool, { recursive: true }).filter((name) => /\.(events|batch|damaged)$/.test(name)).map((name) => join(spool, name));

test('a frame is refused exactly if its text has half a character', () => {
  const draw = chance(SEED);
  const units = ['a', 'é', '東', '👍', '\ud83d', '\udc4d'];
  for (let round = 0; round < 500; round += 1) {
    const text = Array.from({ length: draw(6) }, () => units[draw(units.length)]).join('');
    if (/\p{Surrogate}/u.test(text)) assert.throws(() => toFrame(text), /lone surrogate/);
    else assert.deepEqual(read(fileOf([text])).events, [Buffer.from(text)]);
  }
});

test('a frame has the bytes that the other languages read', () => {
  assert.equal(fileOf(['123456789']).toString('hex'), '09000000f6ffffff2639f4cb313233343536373839');
  for (const text of ['', 'ü€😀', '€'.repeat(21_841), '€'.repeat(21_842), 'x'.repeat(100_000)]) {
    assert.deepEqual(fileOf([text]), fileOf([Buffer.from(text)]));
    assert.equal(fileOf([text]).readUInt32LE(8), crc32(text));
    assert.deepEqual(read(fileOf([text, text])).events.map(String), [text, text]);
  }
});

test('a file that is cut anywhere, and perhaps filled with zeros, has its whole events and no damage', () => {
  for (let seed = SEED; seed < SEED + 30; seed += 1) {
    const draw = chance(seed);
    const events = [...drawEvents(draw), Buffer.concat([fileOf(['no event of its own']), Buffer.of(1)])];
    const [file, ends] = [fileOf(events), endsOf(events)];
    for (let cut = 0; cut <= file.length; cut += 1) {
      const whole = ends.filter((end) => end <= cut).length;
      for (const zeros of [0, file.length - cut + 1 + draw(100)]) {
        const found = read(Buffer.concat([file.subarray(0, cut), Buffer.alloc(zeros)]));
        assert.deepEqual(found, { events: events.slice(0, whole), end: ends[whole - 1] ?? 0, isDamaged: false }, `seed ${seed}, cut at ${cut}, ${zeros} zeros`);
      }
    }
  }
});

test('damage at any byte is noticed, and costs only the events that it touches', () => {
  for (let seed = SEED; seed < SEED + 30; seed += 1) {
    const draw = chance(seed);
    const events = drawEvents(draw);
    const [file, ends] = [fileOf(events), endsOf(events)];
    // The last byte stays, so that no damage looks like a torn tail.
    for (let at = 0; at < file.length - 1; at += 1) {
      const end = Math.min(at + 1 + draw(40), file.length - 1);
      const [flipped, wiped] = [Buffer.from(file), Buffer.from(file).fill(0, at, end)];
      flipped[at] ^= 1 << draw(8);
      for (const damaged of [flipped, wiped].filter((bytes) => !bytes.equals(file))) {
        const intact = events.filter((_, n) => damaged.compare(file, ends[n - 1] ?? 0, ends[n], ends[n - 1] ?? 0, ends[n]) === 0);
        assert.deepEqual(read(damaged), { events: intact, end: file.length, isDamaged: true }, `seed ${seed}, byte ${at}`);
      }
    }
  }
});

test('damage that resembles a torn tail is noticed', () => {
  const endsInZeros = fileOf(['a', Buffer.from('event\0\0')]).fill('!', 25, 26);
  const claimsMuch = fileOf(['a', 'b', 'c']).fill(0xff, 13, 17).fill(0, 17, 21);
  assert.deepEqual([endsInZeros, claimsMuch].map(read).map(({ events, isDamaged }) => [events.join(''), isDamaged]), [['a', true], ['ac', true]]);
  assert.equal(read(fileOf(['x'.repeat(600)]).fill(0, 512)).isDamaged, false, 'a power cut has lost the second sector');
});

test('what dead producers have left goes first, oldest first, and a numbered batch under its own number', { timeout }, async (t) => {
  const { spool, open, requests, stored, reports } = await begin(t);
  leave(spool, { [waiting(0)]: fileOf(['d']) }, { created: 2, owner: 'e'.repeat(16) });
  leave(spool, { [numbered(8, 5)]: fileOf(['a', 'b']), [waiting(9)]: fileOf(['c', 'torn']).subarray(0, -2), [waiting(10)]: '' });
  leave(spool, {}, { stream: 'other' });
  const producer = open();
  producer.send('e');
  await producer.close();
  assert.deepEqual(stored, ['a', 'b', 'c', 'd', 'e']);
  const keys = requests.map(({ writer, number, keep }) => `${writer === OLD_WRITER ? 'old' : 'new'} ${number}${keep ? '' : ' closes'}`);
  assert.deepEqual(keys, ['old 5', 'old 6 closes', 'new 1', 'new 2', 'new 3', 'new 4 closes']);
  assert.deepEqual([reports, readdirSync(spool)], [[], []]);
});

test('the spools that the producers of 0.2.0 have left are sent whole', { timeout }, async (t) => {
  for (const language of ['rust', 'python', 'javascript']) {
    const { url, spool, requests, stored } = await begin(t);
    cpSync(new URL(`../../../tests/released/29e5048f/spools/${language}`, import.meta.url), spool, { recursive: true });
    const [, writer] = filesIn(spool).find((file) => file.endsWith('.batch')).split('/').at(-1).split('.');
    // The numbered batch is so old that it is reported as possibly doubled.
    await new Client(url).producer(language, { spool, onError: () => {} }).close();
    assert.deepEqual(stored, ['{"n":1}', '{"n":2}', '{"n":"drei, größer"}']);
    assert.deepEqual([requests[0].key, readdirSync(spool)], [`scribe-writer/${writer}/1/keep`, []]);
  }
});

test('a found writer is closed only after its last batch, even if another batch comes between', { timeout }, async (t) => {
  const { spool, open, requests, reports } = await begin(t);
  leave(spool, { [numbered(0, 5)]: fileOf(['a']), [numbered(2, 6)]: fileOf(['c']), [waiting(1)]: fileOf(['b']) });
  await open().close();
  assert.deepEqual(requests.filter(({ writer }) => writer === OLD_WRITER).map(({ number, keep }) => [number, keep]), [[5, true], [6, true], [7, false]]);
  assert.deepEqual(reports, []);
});

test('an adopter takes an unknown writer for a loss only if the ledger has shown that it keeps it', { timeout }, async (t) => {
  for (const [writer, expected] of [[null, []], ['unknown', ['batches-lost', 'may-be-doubled']]]) {
    const { spool, open, requests } = await begin(t, ({ number }) => (number === 1 ? { writer } : problem(503, 'no-quorum')));
    const producer = open({}, 1);
    producer.send('a');
    await producer.flush({ timeoutMs: timeout });
    producer.send('b');
    await until(() => requests.length > 1);
    await producer.close();
    assert.equal(requests[1].writer, requests[0].writer);
    const later = await begin(t, ({ keep }) => (keep ? { writer: 'unknown' } : undefined));
    await later.open({ spool }).close();
    assert.deepEqual([later.stored, later.types()], [['b'], expected]);
  }
});

test('a writer is closed also after a refusal, and the answer shows a restore', { timeout }, async (t) => {
  for (const [last, writer, expected] of [
    ['good', 'unseen=1', ['batches-lost']],
    ['good', 'unknown', ['batches-lost']],
    ['bad', 'unseen=1', ['too-large']],
    ['bad', 'unseen=2', ['too-large', 'batches-lost']],
    ['bad', 'unknown', ['too-large', 'batches-lost']],
  ]) {
    const { open, requests, types } = await begin(t, ({ events, keep }) => (events.includes('bad') ? problem(413, 'too-large') : keep ? undefined : { writer }));
    const producer = open();
    producer.send('first');
    await producer.flush();
    producer.send(last);
    await producer.close().catch(() => undefined);
    assert.deepEqual([requests.map(({ keep }) => keep), types()], [[true, true, false], expected], `${last} ${writer}`);
  }
});

test('a torn tail stays silent after its file has got a number', { timeout }, async (t) => {
  let isDown = true;
  const { spool, open, requests, stored, types } = await begin(t, () => (isDown ? problem(503, 'no-quorum') : undefined));
  leave(spool, { [waiting(0)]: fileOf(['whole', 'torn']).subarray(0, -2) });
  const first = open({}, 1);
  await until(() => requests.length > 0);
  await first.close();
  isDown = false;
  await open().close();
  assert.deepEqual([stored, types()], [['whole'], ['spool-left']]);
  assert.equal(new Set(requests.filter(({ keep }) => keep).map(({ key }) => key)).size, 1);
});

test('a damaged file is kept and reported, and its intact events are sent', { timeout }, async (t) => {
  const { spool, open, stored, types } = await begin(t);
  const [flipped, cut] = [fileOf(['c', 'hit', 'd']).fill('!', 26, 27), fileOf(['a', 'b', 'cut']).subarray(0, -1)];
  leave(spool, { [numbered(0, 1)]: cut, [waiting(1)]: flipped });
  await open().close();
  assert.deepEqual([stored, types()], [['a', 'b', 'c', 'd'], ['spool-damaged', 'spool-damaged']]);
  assert.deepEqual(new Set(filesIn(spool).map((path) => readFileSync(path))), new Set([cut, flipped]));
});

test('a found batch is reported if the ledger cannot tell whether it has it', { timeout }, async (t) => {
  for (const [number, ageMs, answer, expected, knownAgeMs] of [
    [1, DAY_MS, { writer: 'unknown' }, []],
    [1, 8 * DAY_MS, { writer: 'unknown' }, ['may-be-doubled']],
    [3, 8 * DAY_MS, { writer: 'unknown' }, ['may-be-doubled']],
    [3, 8 * DAY_MS, { writer: 'next' }, []],
    [3, DAY_MS, { writer: 'unknown' }, ['batches-lost', 'may-be-doubled']],
    [3, DAY_MS, { writer: 'unseen=1' }, ['batches-lost']],
    // A rest and an outage have together outlasted the writer's row.
    [3, 4 * DAY_MS, { writer: 'unknown' }, [], 8 * DAY_MS],
    // The ledger has begun to number writes.
    [3, 0, { writer: 'unknown' }, [], null],
    [3, 600_000, { writer: 'unknown' }, ['may-be-doubled'], null],
    [3, 0, { writer: null }, []],
    [3, 600_000, { writer: null }, ['may-be-doubled']],
    [3, 0, problem(409, 'stale-number'), ['may-be-doubled']],
    [3, 0, problem(422, 'idempotency-mismatch'), ['may-be-doubled']],
  ]) {
    const { spool, open, requests, stored, types } = await begin(t, ({ writer, keep }) => (writer === OLD_WRITER && keep ? answer : undefined));
    leave(spool, { [numbered(0, number, ageMs, knownAgeMs)]: fileOf(['a']) });
    await open().close();
    assert.deepEqual([stored, types()], [['a'], expected], JSON.stringify([number, ageMs, answer]));
    // Whoever has taken the number may still use the writer.
    assert.equal(requests.some(({ writer, keep }) => writer === OLD_WRITER && !keep), !answer.status);
  }
});

test('parts that this producer cannot send stay, and each is reported once', { timeout }, async (t) => {
  const { spool, open, stored, types } = await begin(t);
  const files = { [waiting(0)]: fileOf(['not mine']) };
  const python = 'f'.repeat(16);
  for (const how of [{ stream: 'other' }, { version: 2 }, { owner: python }]) leave(spool, files, how);
  writeFileSync(join(spool, `${python}.lock`), '');
  const before = readdirSync(spool, { recursive: true });
  const producer = open();
  await producer.flush();
  await producer.close();
  assert.deepEqual([stored, types()], [[], Array(3).fill('spool-left')]);
  assert.deepEqual(readdirSync(spool, { recursive: true }), before);
});

test('a live part stays with its producer, and one of several adopts it afterwards, also under a long path', { timeout }, async (t) => {
  const { spool: above, open, stored } = await begin(t);
  const spool = process.platform === 'linux' ? join(above, 'ä'.repeat(100)) : above;
  const down = await startScripted(t, () => problem(503, 'no-quorum'));
  const owner = new Client(down.url, { timeoutMs: 1 }).producer('shop', { spool, onError() {} });
  owner.send('secret');
  const others = [1, 2, 3].map(() => open({ spool }));
  await Promise.all(others.map((other) => other.flush()));
  assert.deepEqual(stored, []);
  for (const name of ['', ...readdirSync(spool, { recursive: true })]) assert.equal(statSync(join(spool, name)).mode & 0o077, 0, name);
  await owner.close();
  await until(async () => (await Promise.all(others.map((other) => other.flush()))) && stored.length > 0);
  await Promise.all(others.map((other) => other.close()));
  assert.deepEqual([stored, readdirSync(spool)], [['secret'], []]);
});

test('adopted events count against maxBytes', { timeout }, async (t) => {
  const { spool, open } = await begin(t, () => problem(503, 'no-quorum'));
  leave(spool, { [waiting(0)]: fileOf(['x'.repeat(88)]) });
  const producer = open({ maxBytes: 100 }, 1);
  await assert.rejects(producer.flush(), NoAnswer);
  assert.equal(producer.pending, 100);
  assert.throws(() => producer.send(''), SpoolFull);
  await producer.close();
});

test('a removed spool is made again, and whatever was lost with it fails the flush', { timeout }, async (t) => {
  const { spool, open, stored, types } = await begin(t);
  const producer = open();
  producer.send('in the open file');
  rmSync(spool, { recursive: true });
  producer.send('after the removal');
  await producer.flush();
  producer.send('x'.repeat(1 << 20));
  producer.send('in the next file');
  assert.equal(filesIn(spool).length, 2);
  assert.equal(readdirSync(spool).filter((name) => name.endsWith('.lock')).length, 1);
  rmSync(spool, { recursive: true });
  await assert.rejects(producer.flush(), { type: 'events-lost' });
  await producer.close();
  assert.deepEqual(stored, ['in the open file', 'after the removal', 'in the next file']);
  assert.deepEqual(types().filter((type) => type !== 'spool-damaged'), ['events-lost']);
});

test('a waiting file that another program has cut fails the flush', { timeout }, async (t) => {
  const { spool, open, stored } = await begin(t);
  const producer = open();
  for (const event of ['kept', 'cut']) producer.send(event);
  writeFileSync(filesIn(spool)[0], fileOf(['kept']));
  await assert.rejects(producer.close(), { type: 'spool-damaged' });
  assert.deepEqual(stored, ['kept']);
});

test('a spool that cannot be made fails at once', async (t) => {
  const { spool, open } = await begin(t);
  writeFileSync(spool, '');
  assert.throws(open, (error) => error instanceof ScribeError && error.message.includes(spool));
});
