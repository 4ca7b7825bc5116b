// Searches, counts and the times that they take, against a real node.

import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { after, test } from 'node:test';

import { Client, quote, ScribeError, ServerError, VerificationError } from '../src/node.js';
import { formatJustBefore, formatTime, toMs } from '../src/times.js';
import { all, startNode, temporary } from './nodes.js';
import { startProxy } from './proxy.js';
import { push, setStream, setTimeField } from './pushes.js';

const node = await startNode({ after });

/** A new stream, and a client whose next page of a search is changed by each of `lies`. */
async function connect(t, verify = true) {
  const lies = [];
  const change = (path, text) => {
    if (!path.includes('query=') || lies.length === 0) return text;
    const page = JSON.parse(text);
    lies.pop()(page);
    return JSON.stringify(page);
  };
  const url = await startProxy(t, () => node.url, { change });
  const stream = randomUUID();
  const warned = [];
  const onWarning = (warning) => warned.push(warning);
  const ledger = new Client(url, verify ? { verify, onWarning, state: join(await temporary(t), 'state.json') } : { onWarning });
  return { ledger, lies, warned, stream, selector: `{stream="${stream}"}` };
}

for (const verify of [false, true]) {
  test(`a search pages in both directions, verify: ${verify}`, async (t) => {
    const { ledger, stream, selector } = await connect(t, verify);
    const { seq: first } = await ledger.append(stream, Array.from({ length: 60 }, (_, n) => JSON.stringify({ n, user: n % 3 ? 'José' : 'ann' })));
    await ledger.append(`${stream}.other`, ['{"user":"José"}']);
    const expected = (await all(ledger.events(stream))).filter(({ seq }) => (seq - first) % 3);
    const found = (options) => all(ledger.search(`${selector} | json | user="José"`, options));

    assert.deepEqual(await found({ page: 7 }), expected);
    assert.deepEqual(await found({ order: 'desc', since: '1h', page: 7 }), expected.toReversed());
    assert.deepEqual(await found({ order: 'desc', limit: 10, page: 7 }), expected.slice(-10).reverse());
    assert.deepEqual(await found({ start: first + 2, end: first + 5, order: 'desc', page: 1 }), [expected[2], expected[1]]);
    for (const options of [{ until: '1h' }, { since: '2200-01-01', order: 'desc' }, { limit: 0 }]) assert.deepEqual(await found(options), []);
  });
}

test('quoted text finds itself however it is escaped', async (t) => {
  const { ledger, stream, selector } = await connect(t, false);
  const texts = ['" or "', 'back\\slash`', 'line\nfeed\0\x7f\b', '\u202e😀\u{e0041} &+%'];
  await ledger.append(stream, texts.map((text) => JSON.stringify({ text })));
  for (const text of texts) {
    for (const stage of ['|= ', '| json | text=']) {
      const found = await all(ledger.search(`${selector} ${stage}${quote(text)}`));
      assert.deepEqual(found.map((event) => JSON.parse(event.text)), [{ text }]);
    }
  }
});

for (const order of ['asc', 'desc']) {
  test(`events without the time field are counted, ${order}`, async (t) => {
    const { ledger, stream, selector } = await connect(t);
    const days = Array.from({ length: 9 }, (_, n) => `{"at":"2020-01-0${n + 1}T00:00:00.000500Z"}`);
    await ledger.append(stream, days.flatMap((day) => [day, '{}']));
    const search = ledger.search(selector, { timeField: 'at', since: '2020-01-03T00:00:00.0004Z', until: '2020-01-07', order, page: 1 });
    assert.deepEqual((await all(search)).map(({ text }) => text).sort(), days.slice(2, 6));
    assert.equal(search.withoutTime, days.length);
  });

  test(`a changed page is refused and can be fetched again, ${order}`, async (t) => {
    const { ledger, lies, stream, selector } = await connect(t);
    await ledger.append(stream, [...'abcdef']);
    const search = ledger.search(selector, { order, page: 2 });
    const found = await all(search, 2);
    for (const lie of [({ records }) => (records[0].value = 'forged'), ({ records }) => records.reverse(), ({ records }) => records.fill(records[0])]) {
      lies.push(lie);
      await assert.rejects(all(search), VerificationError);
    }
    lies.push((page) => Object.assign(page, { records: [], next: found[1].seq + (order === 'asc' ? 1 : 0) }));
    await assert.rejects(all(search), /cannot resume/);
    assert.equal([...found, ...(await all(search))].map(({ text }) => text).join(''), order === 'asc' ? 'abcdef' : 'fedcba');
  });
}

test('counts by group and over time', async (t) => {
  const { ledger, stream, selector } = await connect(t, false);
  await ledger.append(stream, ['get', 'get', 'list', 'get'].map((verb) => JSON.stringify({ verb })));
  const query = `sum by (verb) (count_over_time(${selector} | json [1m]))`;
  const [{ timestampMs }] = await all(ledger.events(stream));
  const later = (seconds) => new Date(timestampMs + seconds * 1_000);

  const counts = (await ledger.count(query, { time: later(30) })).sort((one, other) => one.value - other.value);
  assert.deepEqual(counts, [{ labels: { verb: 'list' }, value: 1 }, { labels: { verb: 'get' }, value: 3 }]);
  assert.deepEqual(await ledger.count(query, { time: '1h' }), []);
  const series = await ledger.countRange(`${query} > 1`, { since: later(-30), until: later(150), step: '1m' });
  assert.deepEqual(series, [{ labels: { verb: 'get' }, samples: [[later(30), 3]] }]);
  assert.equal((await ledger.countRange(query, { since: '30s', step: '1m' })).length, 2, 'the last step is not left out');
  await assert.rejects(ledger.countRange(selector), /search\(\)/);
});

test('searches and counts share a view and a clock', async () => {
  const [ledger, stream] = [new Client(node.url, { onWarning() {} }), randomUUID()];
  await setTimeField(node.url, stream, 'time');
  await push(node.url, stream, { app: 'api' }, [[Date.UTC(2020, 0), '{"user":"ann"}']]);
  const clocks = [{ since: '2019-12-31T23:30Z', until: '2020-01-01T00:30Z' }, { since: '1h', by: 'arrival' }];
  for (const [stages, finding] of [['|= "api"', 'stored'], ['| json | user="ann"', undefined]]) {
    const query = `{stream="${stream}", app="api"} ${stages}`;
    const metric = `sum(count_over_time(${query} [1h]))`;
    for (const options of clocks.flatMap((clock) => [clock, { ...clock, view: 'stored' }])) {
      const { view, by, until: time } = options;
      const answers = [all(ledger.search(query, options)), ledger.count(metric, { time, view, by }), ledger.countRange(metric, { step: '7m', ...options })];
      assert.deepEqual((await Promise.all(answers)).map(({ length }) => length), view === finding ? [1, 1, 1] : [0, 0, 0], `${stages} in ${view} by ${by}`);
    }
  }
});

test('a search takes a time zone, and keeps warnings', async (t) => {
  const warn = t.mock.method(console, 'warn', () => {});
  const [ledger, stream] = [new Client(node.url), randomUUID()];
  await ledger.append(stream, Array(2).fill('{"at":"2024-07-29 14:30:00","user":{"name":"ann"}}'));
  const zoned = ledger.search(`{stream="${stream}"}`, { until: '2024-07-29T13:00Z', timeField: 'at', timeZone: 'Europe/Berlin', page: 1 });
  assert.deepEqual([(await all(zoned)).length, zoned.warnings], [2, []]);
  const misspelled = ledger.search(`{stream="${stream}"} | json | name!="ann"`, { page: 1 });
  assert.equal((await all(misspelled)).length, 2);
  assert.deepEqual(misspelled.warnings.map((warning) => warning.includes('user_name')), [true]);
  await all(ledger.search(`{stream="${stream}"} | json | name!="ann"`));
  assert.deepEqual(warn.mock.calls.map((call) => call.arguments), [[`scribe-ledger: ${misspelled.warnings[0]}`]]);
});

test('a sum warns of the values that it leaves out', async (t) => {
  const { ledger, warned, stream, selector } = await connect(t, false);
  await ledger.append(stream, ['{"amount":"1,200.00"}', '{"amount":"900.00"}']);
  const query = `sum(sum_over_time(${selector} | json | unwrap amount [1h]))`;
  const [counts, series] = [await ledger.count(query), await ledger.countRange(query, { step: '1h' })];
  assert.deepEqual(counts, [{ labels: {}, value: 900 }]);
  assert.deepEqual(warned, [...counts.warnings, ...series.warnings]);
  assert.deepEqual(warned.map((warning) => warning.includes('1,200.00')), [true, true]);
});

test('an onWarning that throws loses no event', async () => {
  const [ledger, stream] = [new Client(node.url, { onWarning: assert.fail }), randomUUID()];
  const { seq } = await ledger.append(stream, Array(3).fill('{"user":"ann"}'));
  const search = ledger.search(`{stream="${stream}"} | json | usr!="bob"`, { end: seq + 3, page: 2 });
  await assert.rejects(all(search), /did you mean user/);
  assert.equal((await all(search)).length, 3);
});

for (const verify of [false, true]) {
  test(`a past day is found by own times, verify: ${verify}`, async (t) => {
    const { ledger, warned, stream, selector } = await connect(t, verify);
    await setTimeField(node.url, stream, 'at');
    const at = (hour) => new Date(Date.UTC(2020, 2, 1, hour));
    const { seq: first } = await ledger.append(stream, [23, 0, 24, 7, 0, -1, 12].map((hour) => JSON.stringify({ at: at(hour) })));
    const day = { since: at(0), until: at(24) };
    const found = async (options) => (await all(ledger.search(selector, { ...day, by: 'time', page: 2, ...options }))).map(({ seq }) => seq - first);
    for (const options of [{}, { timeField: 'at' }]) assert.deepEqual(await found(options), [1, 4, 3, 6, 0]);
    assert.deepEqual(await found({ order: 'desc' }), [0, 6, 3, 4, 1]);
    for (const options of [{ limit: 3 }, { start: first + 1, end: first + 6 }]) assert.deepEqual(await found(options), [1, 4, 3]);
    const count = `sum(count_over_time(${selector} [1d]))`;
    for (const options of [{}, { by: 'time' }, { timeField: 'at' }]) assert.deepEqual(await ledger.count(count, { time: at(24), ...options }), [{ labels: {}, value: 5 }]);
    const [{ samples }] = await ledger.countRange(count, { since: at(0), until: at(48), step: '1d' });
    assert.deepEqual(samples, [[at(0), 1], [at(24), 5], [at(48), 1]]);
    for (const events of [ledger.search(selector), ledger.events(stream)]) assert.equal((await all(events)).length, 7);
    assert.deepEqual(warned, []);

    for (const call of [
      (options) => all(ledger.search(selector, { ...day, ...options })),
      (options) => all(ledger.events(stream, { ...day, ...options })),
      (options) => ledger.count(count, { time: at(24), ...options }),
      (options) => ledger.countRange(count, { ...day, ...options }),
    ]) {
      assert.deepEqual([await call({ by: 'arrival' }), warned], [[], []]);
    }
    const wasWarned = () => assert.deepEqual(warned.splice(0).map((warning) => warning.includes(`time field of stream ${stream}`)), [true]);
    assert.deepEqual(await all(ledger.events(stream, day)), []);
    wasWarned();

    const byDefault = async (options) => (await all(ledger.search(selector, { page: 2, ...options }))).map(({ seq }) => seq - first);
    const arrived = [0, 1, 2, 3, 4, 5, 6];
    for (const options of [{ start: 0 }, { end: first + 7 }, { timeField: 'at' }]) assert.deepEqual(await byDefault(options), arrived);
    assert.deepEqual(await byDefault(), verify ? arrived : [5, 1, 4, 3, 6, 0, 2]);
    if (verify) {
      for (const period of [{ since: at(0) }, { until: at(0) }, { ...day, start: 0 }]) await assert.rejects(byDefault(period), /has a time field/);
    } else {
      assert.deepEqual([await byDefault(day), await byDefault({ ...day, start: 0 })], [[1, 4, 3, 6, 0], []]);
      wasWarned();
    }
    await assert.rejects(all(ledger.events(stream, { by: 'time' })), /search\(\)/);
  });
}

test('a changed page by time is refused', async (t) => {
  const { ledger, lies, stream, selector } = await connect(t);
  await ledger.append(stream, [...'abcd']);
  const search = ledger.search(selector, { by: 'time', page: 2 });
  for (const lie of [({ records }) => (records[0].value = 'forged'), ({ records }) => records.fill(records[0])]) {
    lies.push(lie);
    await assert.rejects(all(search), VerificationError);
  }
  lies.push((page) => Object.assign(page, { cursor: null }));
  await assert.rejects(all(search), /cannot resume/);
  assert.equal((await all(search)).map(({ text }) => text).join(''), 'abcd');
});

test('only the time fields of the selected streams count', async (t) => {
  const { ledger, stream } = await connect(t);
  await setStream(node.url, `${stream}-*`, { time_field: 'at', line_field: 'log' });
  await setStream(node.url, `${stream}-plain`, { columns: ['user'] });
  const search = (query) => all(ledger.search(query.replaceAll('S', stream), { since: '1h' }));
  for (const query of [
    '{stream="S-a"} | json',
    '# not {stream="S"}\n{stream=`S-a`} |= "GET"',
    '{stream=~"S|S-a"} | json | status>=500',
    '{stream=~"S.*"}',
    '{stream=~"(S)-a"}',
    '{stream="S\\x2da"}',
    '{stream="stderr"}',
    '{app="api"}',
  ]) await assert.rejects(search(query), /has a time field/, query);
  for (const query of ['{stream=~"S|S-plain"} |= "GET"', '{stream="S-plain"} |= `{stream="S-a"}`']) assert.deepEqual(await search(query), []);
});

test('a new time field applies to the next search', async (t) => {
  const { ledger, stream, selector } = await connect(t, false);
  await ledger.append(stream, ['{"at":"2020-03-01T12:00:00Z"}']);
  assert.deepEqual(await all(ledger.search(selector, { until: '2020-03-02' })), []);
  await setTimeField(node.url, stream, 'at');
  assert.equal((await all(ledger.search(selector, { until: '2020-03-02' }))).length, 1);
});

test('unreadable settings fail only a search', async (t) => {
  const asked = [];
  const change = (path, text) => (path.startsWith('/api/v1/streams') && asked.push(path) ? '<html>' : text);
  const [ledger, stream] = [new Client(await startProxy(t, () => node.url, { change })), randomUUID()];
  await ledger.append(stream, ['a']);
  const read = async () => (await all(ledger.events(stream, { since: '1h' }))).length;
  assert.deepEqual([await read(), await read(), asked.length], [1, 1, 1]);
  await assert.rejects(all(ledger.search(`{stream="${stream}"}`)), ScribeError);
});

test('a count need not be finite', async () => {
  for (const [query, value] of [['vector(10) ^ 999', Infinity], ['0 - vector(10) ^ 999', -Infinity], ['vector(0) / 0', Number.NaN]]) {
    assert.deepEqual(await new Client(node.url).count(query), [{ labels: {}, value }]);
  }
});

test('a bad query throws the message of the server, and a bad argument a TypeError', async () => {
  const ledger = new Client(node.url);
  const query = '{stream="a"} | line_format "{{ upper .a }}"';
  const isExplained = (error) => error instanceof ServerError && error.status === 400 && error.detail.includes('upper');
  await assert.rejects(all(ledger.search(query)), isExplained);
  await assert.rejects(ledger.count(`count_over_time(${query} [1m])`), isExplained);
  for (const options of [{ order: 'up' }, { limit: -1 }, { page: 0 }, { start: '1h' }, { since: 5 }, { time_field: 'at' }, { view: 'raw' }, { timeZone: 'UTC' }, { by: 'own' }, { by: 'arrival', timeField: 'at' }]) {
    assert.throws(() => ledger.search('{stream="a"}', options), TypeError);
  }
  await assert.rejects(ledger.countRange('vector(1)', { step: 60 }), TypeError);
});

test('times may be short or relative', (t) => {
  const midnight = Date.UTC(2026, 0, 1);
  t.mock.method(Date, 'now', () => midnight + 90 * 60_000);
  for (const time of ['2026-01-01', '2026-01-01T00:00Z', '2026-01-01 02:00+02:00', '2026-01-01t00:00:00.0000z', '1h30m']) {
    assert.equal(toMs(time), midnight, time);
  }
  assert.deepEqual([toMs('now'), toMs('999999999y'), toMs('2026-01-01T00:00:00.0070001Z')], [Date.now(), 0, midnight + 8]);
  assert.equal(formatTime('2026-01-01T02:00:00.123456789+02:00'), '2026-01-01T00:00:00.123456789Z');
  assert.deepEqual(['2026-01-01', '2026-01-01T00:00:00.00001Z'].map(formatJustBefore), ['2025-12-31T23:59:59.999999999Z', '2026-01-01T00:00:00.000009999Z']);
  for (const wrong of ['2026-01-01T14:00', '2026-02-30', '1700000000', '-1h', '1 hour', '']) assert.throws(() => toMs(wrong), TypeError);
});
