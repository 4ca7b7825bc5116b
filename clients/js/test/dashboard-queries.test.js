// The queries that the dashboard writes, answered by a real node.

import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { after, test } from 'node:test';
import { setTimeout } from 'node:timers/promises';

import { countInto, cut, findSpan, ticksOf } from '../dashboard/buckets.js';
import { defaultColumns } from '../dashboard/columns.js';
import { Content, filterNameOf, findLinesBy } from '../dashboard/content.js';
import { fieldsOf } from '../dashboard/fields.js';
import { compile } from '../dashboard/filters.js';
import { parseJson } from '../dashboard/json.js';
import { parsePushed } from '../dashboard/pushed.js';
import { kindOf, selectorOf, termsOf, toLogQl, wordsOf } from '../dashboard/query.js';
import { hasTimeField } from '../dashboard/stream-settings.js';
import { cheapColumns, countValues } from '../dashboard/top-values.js';
import { Client } from '../src/node.js';
import { all, startNode } from './nodes.js';
import { push, seal, setStream } from './pushes.js';

const node = await startNode({ after });
const ledger = new Client(node.url);
const get = (path) => fetch(node.url + path).then(async (answer) => ({ headers: answer.headers, body: await answer.text() }));
const previewOf = (text, stream = 's') => ({ stream, sender: null, head: Buffer.from(text), valueBytes: Buffer.byteLength(text) });
const including = ({ name, value }) => `${filterNameOf(name)}=${value}`;

async function assertFinds(search, seqs, settings = []) {
  const { query, view } = compile({ q: '', ...search }, { settings });
  assert.deepEqual((await all(ledger.search(query, { view, by: 'arrival' }))).map(({ seq }) => seq), seqs, query);
}

const attribute = (key, value) => ({ key, value });
const OTLP = JSON.stringify({
  resourceLogs: [{
    resource: { attributes: [attribute('service.name', { stringValue: 'shop' }), attribute('both', { stringValue: 'resource' })] },
    scopeLogs: [{
      scope: { name: 'app' },
      logRecords: [{
        severityText: 'WARN',
        traceId: '5b8efff798038103d269b633813fc60c',
        body: { stringValue: 'paid' },
        attributes: [
          attribute('both', { stringValue: 'record' }),
          attribute('http.status', { intValue: '402' }),
          attribute('ok', { boolValue: false }),
          attribute('seq', { doubleValue: 1.5 }),
          attribute('cart', { kvlistValue: { values: [attribute('id', { stringValue: 'c7' })] } }),
        ],
      }],
    }],
  }],
});

/** Events, and how many of their values a filter can select. */
const EVENTS = [
  [String.raw`{"user":{"name":"a\"b\\c","groups":["x","y"]},"big":12345678901234567890123,"float":1.50e+3,"ok":true,"none":null}`, 6],
  [String.raw`{"path":"\/etc\/shadow","\u0061":"Jos\u00e9","tick":"${'`'}|#}","hidden":"\u202e\n\u0000\ud83d\ude00","half":"\ud800"}`, 4],
  ['{"a":1,"a":2,"o":{"x":1},"o":{"y":2},"a_b":"flat","a":{"b":"nested"},"a-b":"dash"}', 4],
  ['{"stream":"s","seq":1,"sender":"x","stream_extracted":"t","__error__":"e","json":1,"drop":2,"or":3,"line_format":4}', 9],
  [String.raw`{"1st":"a","":{"":"b","c":"d"},"größe😀":"e","k8s.io/name":"f","q\"\\]":["g"]," pad ":"h","tab\t":"i","_":"j"}`, 9],
  ['[{"a":[[1,2],{"b":"c"}]},"d"]', 4],
  [OTLP, 19],
];

test('a filter by any value finds its event, and no event without that value', async () => {
  for (const [event, selectable] of EVENTS) {
    const stream = randomUUID();
    const { seq } = await ledger.append(stream, [event, '{"other":"event","a_b":"other"}']);
    const fields = [...fieldsOf(parseJson(event)).values()];
    assert.equal(fields.length, selectable, event);
    await assertFinds({ stream, q: '"', filter: fields.map(including) }, [seq]);
    for (const field of fields) {
      await assertFinds({ stream, filter: [including(field)] }, [seq]);
      await assertFinds({ stream, filter: [`${field.name}!=${field.value}`] }, [seq + 1]);
      assert.ok(new Content(previewOf(event)).values(field.name).includes(field.value), field.name);
    }
  }
});

test('a filter by any label, metadata or field of a pushed entry finds it, whatever stages the query has', async (t) => {
  t.after(() => findLinesBy([]));
  const stream = randomUUID();
  const line = String.raw`{"app":"inner","trace_id":"own","user":"José \"J\"","time":"noon","line":7,"ids":["x"],"labels":{"app":"deep"}}`;
  await push(node.url, stream, { app: 'a"}\n', stream: 'stdout', pod: 'p', ids_0: 'label' }, [[1, line, { 'trace.id': 't', pod: 'q' }]]);
  await push(node.url, stream, { app: 'other' }, [[1, '{"user":"bob"}']]);
  const selector = toLogQl('', stream);
  const [{ seq, text }] = await all(ledger.search(selector));
  const pushed = parsePushed(text);
  const fields = new Content(previewOf(text)).fields.filter(({ name }) => name !== 'stream');
  assert.deepEqual([pushed.line, fields.length, parsePushed(text.replace(',', ', '))], [line, 13, undefined]);
  for (const stages of ['', '!= "absent"', '| json | line_format "{{.user}}"', '| json | label_format user="x"', '| json | keep user # why']) {
    for (const field of fields) await assertFinds({ stream, q: stages, filter: [including(field)] }, [seq]);
  }
  // Plain text goes on matching beside the line.
  await assertFinds({ stream, q: 'stdout', filter: ['labels.pod=p', 'metadata["trace.id"]=t', 'ids[*]=x', 'time=noon', '["app"]=inner'] }, [seq]);
});

test('a column steps into JSON within a string, and its value finds the event', async () => {
  const stream = randomUUID();
  const event = JSON.stringify({ AuditData: String.raw`{"Url":"https:\/\/a.example","Actor":[{"ID":"ann"},{"ID":null},{"ID":"bob"}]}`, Note: 'text' });
  const { seq } = await ledger.append(stream, [event, '{"AuditData":"{}"}']);
  const content = new Content(previewOf(event));
  const values = ['AuditData.Url', 'AuditData.Actor[*].ID', 'Note.a'].map((column) => content.values(column));
  assert.deepEqual(values, [['https://a.example'], ['ann', 'bob'], []]);
  await assertFinds({ stream, filter: [including(content.fieldAt('AuditData.Url', 'https://a.example'))] }, [seq]);
});

test('a wrapped event has the line that the server sees, and a filter by any of its fields finds it', async (t) => {
  t.after(() => findLinesBy([]));
  const withBody = (body) => OTLP.replace('{"stringValue":"paid"}', JSON.stringify(body));
  const map = { kvlistValue: { values: [attribute('n', { intValue: '7' }), attribute('ids', { arrayValue: { values: [{ stringValue: 'a"' }, {}] } })] } };
  const wrapped = [
    ['log', String.raw`{"log":"{\"user\":{\"name\":\"ann\"},\"ids\":[1],\"n\":2}\n","stream":"stderr","k8s":{"pod":"p"},"tags":["t"],"at":"2020-01-01T00:00:00Z"}`, 6],
    ['event.line', '{"event":{"line":{"user":"ann"},"id":3},"host":"h"}', 3],
    ['log', '{"log":"GET /\\n","host":"h"}', 1],
    ['log', '{"user":"ann"}', 1],
    ['data', '{"type":"log","user":{"id":1},"data":{"type":"refund","user":{"id":2}}}', 4],
    ['body', withBody({ stringValue: '{"user":{"name":"ann"},"n":2}' }), 11],
    ['body', withBody(map), 10],
  ];
  for (const [field, event, selectable] of wrapped) {
    const stream = randomUUID();
    const own = { line_field: field, time_field: 'at', columns: [] };
    const settings = [{ pattern: stream, ...own }];
    await setStream(node.url, stream, own);
    const { seq } = await ledger.append(stream, [event, '{"other":"event"}']);
    findLinesBy(settings);
    const content = new Content(previewOf(event, stream));
    const query = new URLSearchParams({ query: `${toLogQl('', stream)} | seq=${seq}`, by: 'arrival', end: new Date(Date.now() + 60_000).toISOString() });
    const { result } = JSON.parse((await get(`/api/loki/api/v1/query_range?${query}`)).body).data;
    assert.equal(content.line, result[0].values[0][1]);
    const fields = content.fields.filter(({ name }) => name !== 'stream');
    assert.equal(fields.length, selectable, event);
    for (const each of fields) {
      for (const q of ['', '{']) await assertFinds({ stream, q, filter: [including(each)] }, [seq], settings);
      assert.deepEqual(content.values(each.name), [each.value], each.name);
    }
  }
});

/** Checks that the filters and the top values of a column agree with its cells, in both views. */
async function assertSelectsWhatItShows(stream, column, expected, settings = []) {
  findLinesBy(settings);
  const records = await all(ledger.search(toLogQl('', stream), { by: 'arrival' }));
  const cells = records.map(({ text }) => new Content(previewOf(text, stream)).values(column).join());
  assert.deepEqual(cells, expected, column);
  const name = filterNameOf(column);
  const seqsOf = (keeps) => records.filter((_, at) => keeps(cells[at])).map(({ seq }) => seq);
  const counts = new Map(cells.map((value) => [value, seqsOf((cell) => cell === value).length]));
  for (const q of ['', '{']) {
    for (const value of counts.keys()) {
      await assertFinds({ stream, q, filter: [`${name}=${value}`] }, seqsOf((cell) => cell === value), settings);
      await assertFinds({ stream, q, filter: [`${name}!=${value}`] }, seqsOf((cell) => cell !== value), settings);
    }
    assert.deepEqual(await countValues(get, { search: { q, stream }, settings, by: 'arrival', startMs: 0, endMs: Date.now() + 60_000 }, name), counts, `${name} ${q}`);
  }
}

test('a name that the line shares with its wrapper or a label selects what its column shows', async (t) => {
  t.after(() => findLinesBy([]));
  const [wrapped, pushed] = [randomUUID(), randomUUID()];
  const own = { line_field: 'data', columns: ['type'] };
  await setStream(node.url, wrapped, own);
  const events = [{ type: 'log', data: { type: 'refund' } }, { type: 'log', k8s: { pod: 'p' }, data: {} }, { data: { type: 'log' } }, { type: 'refund', data: { type: 'sale' } }, { data: {} }];
  await ledger.append(wrapped, events.map((event) => JSON.stringify(event)));
  const ofWrapped = { type: ['refund', 'log', 'log', 'sale', ''], k8s_pod: ['', 'p', '', '', ''] };
  for (const [column, cells] of Object.entries(ofWrapped)) await assertSelectsWhatItShows(wrapped, column, cells, [{ pattern: wrapped, ...own }]);

  await push(node.url, pushed, { app: 'api' }, [[1, '{"app":"cart"}'], [2, 'text']]);
  await push(node.url, pushed, { app: 'cart' }, [[3, '{"app":"api"}'], [4, '{}', { user: 'ann' }], [5, '{"user":"bob"}', { user: 'ann' }]]);
  const ofPushed = { app: ['cart', 'api', 'api', 'cart', 'cart'], 'outer:app': ['api', 'api', 'cart', 'cart', 'cart'], user: ['', '', '', 'ann', 'bob'] };
  for (const [column, cells] of Object.entries(ofPushed)) await assertSelectsWhatItShows(pushed, column, cells);
});

test('the derived service_name of a pushed entry is a label, which the line’s own field hides', async (t) => {
  t.after(() => findLinesBy([]));
  const stream = randomUUID();
  await push(node.url, stream, { job: 'logs', app: 'api' }, [[1, '{"service_name":"own"}'], [2, 'text']]);
  await assertSelectsWhatItShows(stream, 'service_name', ['own', 'api']);
});

test('a dotted name finds a flat key wherever no nested field has a value', async (t) => {
  t.after(() => findLinesBy([]));
  const stream = randomUUID();
  const events = ['{"a.b.c":1}', '{"a":{"b.c":2}}', '{"a.b":{"c":3}}', '{"a":{"b":{"c":4}},"a.b.c":0}', '{"a":{"b":{"c":null}},"a.b.c":5}', '{"a":{"b.c":0},"a.b":{"c":6}}', '{"a":"b"}'];
  const namesOf = (event) => [...fieldsOf(parseJson(event)).values()].map(({ name }) => name).join();
  assert.deepEqual(events.map(namesOf), ['a.b.c', 'a.b.c', 'a.b.c', 'a.b.c,["a.b.c"]', 'a.b.c', 'a["b.c"],a.b.c', 'a']);
  findLinesBy([{ pattern: 's', line_field: 'log.text', time_field: 'log.at', columns: [] }]);
  const { line, pairs } = new Content(previewOf('{"log.text":"GET /","log.at":1,"host":"h"}'));
  assert.deepEqual([line, pairs.map(including)], ['GET /', ['host=h']]);
  await ledger.append(stream, events);
  await assertSelectsWhatItShows(stream, 'a.b.c', ['1', '2', '3', '4', '5', '6', '']);
});

test('words are found in any order, and as a phrase within quotes', async () => {
  const stream = randomUUID();
  const { seq } = await ledger.append(stream, ['{"user":"ann lee","verb":"delete"}', '{"user":"lee","verb":"delete","of":"ann"}']);
  for (const q of ['delete ann', ' ann\u00a0delete\n']) await assertFinds({ stream, q }, [seq, seq + 1]);
  for (const q of ['delete "ann lee"', '"user":"ann lee"']) await assertFinds({ stream, q }, [seq]);
  assert.deepEqual([wordsOf('"ann" say"s'), wordsOf(' a'.repeat(17)).length], [['"ann"', 'say"s'], 1]);
});

test('only searches that need no event count their columns at once', () => {
  const settings = [{ pattern: 'a*', columns: ['verb', '["user"].name', 'ips[*]', 'sender'] }, { pattern: 'b', columns: ['verb'] }];
  const cheap = (search, streams = ['a', 'c']) => cheapColumns(settings, { q: '', stream: '', ...search }, streams).join();
  for (const search of [{ stream: 'a', filter: ['user.name!=ann', 'stream=a'] }, { q: '{stream="ab", app="api"}' }]) assert.equal(cheap(search), 'verb,["user"].name');
  assert.equal(cheap({}, ['a', 'b']), 'verb');
  for (const search of [{}, { stream: 'c' }, { q: '{stream="a", sender="x"}' }, { q: '{stream="a"} |= "x"' }]) assert.equal(cheap(search), '');
  for (const more of [{ q: 'ann' }, { filter: ['code=1'] }, { filter: ['ips[*]=1'] }]) assert.equal(cheap({ stream: 'a', ...more }), '');
});

test('the histogram and the top values of columns read no sealed event', async () => {
  const settings = { time_field: 'at', columns: ['user.username', 'verb'] };
  await setStream(node.url, 'audit', settings);
  const event = (n) => JSON.stringify({ at: new Date(n * 3_600_000 + 1e12), verb: n % 2 ? 'delete' : 'get', user: n % 3 ? { username: 'ann' } : {} });
  await ledger.append('audit', Array.from({ length: 600 }, (_, n) => event(n)));
  await seal(node.url);
  const metrics = async () => (await fetch(`${node.url}/metrics`, { headers: { accept: 'application/json' } })).json();
  while ((await metrics()).search.unfiltered_segments > 0) await setTimeout(20);
  const asked = new Set();
  const getUnread = async (path) => {
    const answer = await get(path);
    const query = new URLSearchParams(path.split('?')[1]).get('query');
    asked.add(query.replace(/\[\d+ms\]/, '[]'));
    assert.equal(JSON.parse(answer.body).data.stats.summary.totalBytesProcessed, 0, query);
    return answer;
  };
  const question = { query: toLogQl('', 'audit'), view: 'line', by: 'time' };
  const span = await findSpan(get, question, {}, Date.now());
  const { buckets } = cut(span.startMs, span.endMs, 100);
  await countInto(getUnread, question, buckets);
  assert.equal(buckets.reduce((sum, { count }) => sum + count, 0), 600);
  const top = async (name, filter) => Object.fromEntries(await countValues(getUnread, { search: { q: '', stream: 'audit', filter }, settings: [], by: 'time', ...span }, name));
  assert.deepEqual(
    [await top('verb'), await top('user.username'), await top('user.username', ['verb=delete'])],
    [{ get: 300, delete: 300 }, { ann: 400, '': 200 }, { ann: 200, '': 100 }],
  );
  assert.deepEqual([...asked], [
    'sum(count_over_time({stream="audit"} []))',
    'topk(100, sum by (verb) (count_over_time({stream="audit"} | json [])))',
    'topk(100, sum by (user_username__0) (count_over_time({stream="audit"} | json user_username__0="user.username" [])))',
    'topk(100, sum by (user_username__1) (count_over_time({stream="audit"} | json | drop user_username__1 | json user_username__1="user.username" | verb="delete" [])))',
  ]);
});

test('a stream has the time field of its name, or else of its longest prefix', () => {
  const settings = Object.entries({ 'a*': 'at', 'ab*': null, 'abc*': 'at', abc: null }).map(([pattern, field]) => ({ pattern, time_field: field }));
  const timed = ['{stream="a"}', '{stream="abcd"}', '{upstream="b"}', '{stream!="b"} | stream="b"', 'rate({stream="b"}[1m]) / rate({stream="a"}[1m])'];
  for (const query of [...timed, '{stream="b"} |= "{"', '{app="a", stream = `abd`}', 'rate({stream="abc"}[1m])']) {
    assert.equal(hasTimeField(settings, query), timed.includes(query), query);
  }
});

test('a value is found and counted in any element of an array, once for each event', async () => {
  const stream = randomUUID();
  const events = [['a', 'b,c'], ['b,c', 'a', 'a'], ['d'], []].map((ids) => JSON.stringify({ targets: ids.map((id) => ({ id })) }));
  const { seq } = await ledger.append(stream, events);
  const [field] = fieldsOf(parseJson(events[0])).values();
  await assertFinds({ stream, filter: [including(field)] }, [seq, seq + 1]);
  for (const q of ['', 'targets']) {
    const counts = await countValues(get, { search: { q, stream }, settings: [], by: 'arrival', startMs: 0, endMs: Date.now() + 60_000 }, field.name);
    assert.deepEqual(Object.fromEntries(counts), { a: 2, 'b,c': 2, d: 1, '': 1 });
  }
});

test('case is ignored in text and filters, but not in selectors and paths', async () => {
  const stream = randomUUID();
  const { seq } = await ledger.append(stream, [String.raw`{"Who":"JOSÉ (A.B) \\ \"X\""}`, '{"Who":"josé (a-b)"}']);
  const queries = ['josé (a.b) \\ "x"', '(a.b) josé', '|= "none" or `a.b`', '!= "A-B"', String.raw`|= "a\x2eb"`, '| json w="Who", v="Who" | label_format u="{{.v}}" | u=~"j.*x."', '| json | Who!="José (A-B)"'];
  for (const q of queries) await assertFinds({ stream, q, case: 'ignore' }, [seq]);
  await assertFinds({ stream: stream.toUpperCase(), case: 'ignore' }, []);
});

test('columns are those of the settings, or else who did what', () => {
  const trail = '{"eventVersion":"1.08","userIdentity":{"arn":"a"},"eventSource":"s3","eventName":"Get","sourceIPAddress":"::1","errorCode":"Denied"}';
  const columns = (text, settings = []) => defaultColumns([previewOf(text)], settings).join();
  assert.equal(columns(trail), 'userIdentity.arn,eventName,eventSource,errorCode,sourceIPAddress');
  assert.equal(columns(trail, [{ pattern: 's*', columns: ['a', 'b'] }]), 'a,b');
  assert.equal(columns(OTLP), 'service_name,http_status,body');
});

test('text lines and the events of several streams show stream and line, unless the streams declare the same columns', () => {
  const json = '{"user":"ann","action":"login","status":200}';
  const columns = (events, settings = []) => defaultColumns(events.map((event) => previewOf(...event)), settings).join();
  assert.equal(columns([['plain text'], [json]]), 'stream,__line__');
  assert.equal(columns([['plain text'], ...Array(9).fill([json])]), 'user,action,status,__line__');
  const both = [[json, 'a1'], [json, 'a2']];
  assert.equal(columns(both), 'stream,__line__');
  assert.equal(columns(both, [{ pattern: 'a1', columns: ['user'] }]), 'stream,__line__');
  assert.equal(columns(both, [{ pattern: 'a*', columns: ['user'] }]), 'stream,user');
});

test('a time axis has evenly spaced ticks for a range of any length', () => {
  for (let spanMs = 1_000; spanMs < 2e12; spanMs *= 3) {
    const { buckets, stepMs } = cut(1e12, 1e12 + spanMs, 130);
    const ticks = ticksOf(buckets, stepMs, 10);
    const gaps = new Set(ticks.slice(1).map(({ at }, before) => at - ticks[before].at));
    assert.ok(gaps.size === 1 && [...gaps][0] >= 10, `${spanMs} ms: ${[...gaps]}`);
  }
});

test('pasted JSON is text, and LogQL is not', () => {
  for (const text of ['', 'ann', '{"user":"ann"}', '{ann}', 'rate(limit)', 'GET /a?b={c=1}']) assert.equal(kindOf(text), 'text', text);
  for (const text of ['{}', ' { stream =~ "a" }', '{stream=']) assert.equal(kindOf(text), 'log', text);
  for (const text of ['rate({stream="a"}[1m])', '60 * rate({app="a"}[1m])', 'sum by (a) (rate({stream="a"}[1m]))']) assert.equal(kindOf(text), 'metric', text);
  const query = '{stream=~"a{2}"} |= "one" != "no" |~ "re" | json | b=`two` | c!="no"';
  assert.deepEqual([selectorOf(query), termsOf(query)], ['{stream=~"a{2}"}', ['one', 'two']]);
});

test('JSON that is too deep, cut short or a scalar is not indented', () => {
  for (const text of ['['.repeat(65) + ']'.repeat(65), '{"a":', '"a"', 'null', '']) assert.equal(parseJson(text), undefined);
});

test('each bucket has exactly the events that arrived in it', async () => {
  const stream = randomUUID();
  for (let n = 0; n < 40; n += 1) await ledger.append(stream, ['hit', 'miss', 'hit']);
  const query = toLogQl('hit', stream);
  const times = (await all(ledger.search(query))).map(({ timestampMs }) => timestampMs);
  const [first, last] = [times[0], times.at(-1)];
  for (const [startMs, endMs] of [[first, last + 1], [first + 1, last], [times[40], times[40] + 1], [0, last + 1], [first - 3_600_123, times[40]]]) {
    const { buckets } = cut(startMs, endMs, 100);
    await countInto(get, { query, view: 'stored', by: 'arrival' }, buckets);
    assert.ok(buckets.length <= 101 && buckets[0].startMs === startMs && buckets.at(-1).endMs === endMs);
    const expected = buckets.map((bucket) => times.filter((ms) => ms >= bucket.startMs && ms < bucket.endMs).length);
    assert.deepEqual(buckets.map(({ count }) => count), expected);
  }
});
