// Fields of text lines, alternatives and grouped counts, in a browser.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { partsOfMetric, withLastStages } from '../dashboard/query.js';
import { Client } from '../src/node.js';
import { startNode } from './nodes.js';
import { HOSTILE, open, says, skip } from './pages.js';
import { setStream } from './pushes.js';

const hashOf = (search) => `#/search?${new URLSearchParams(search)}`;
const legend = (page) => page.locator('#histogram-legend li').allTextContents();

test('stages go to the end of each log query, and only a sum is taken over another window', () => {
  for (const query of ['{a="["} | (b=1) @', 'rate({a="b"} | logfmt @ [1h]) / rate(({a="c"} @ )[1h])', 'sum_over_time({a="b"}[1h] | logfmt @ | unwrap c)']) {
    assert.equal(withLastStages(query.replaceAll(' @', ''), ['@']), query);
  }
  assert.deepEqual(partsOfMetric('topk(3, sum by (a, b) (count_over_time({a="b"} |= "[" [1d])))'), { log: '{a="b"} |= "["', labels: ['a', 'b'], window: '1d', isSum: true, isCount: false });
  for (const query of ['sum(rate({a="b"}[1h]))', 'sum(count_over_time({a="b"}[1h])) > 5', 'count_over_time({a="b"}[1h] offset 1d)']) assert.ok(!partsOfMetric(query)?.isSum, query);
});

test('the fields of text lines are columns, filters and graphs', { skip }, async (t) => {
  const { url } = await startNode(t);
  await setStream(url, 'app', { time_field: '__line__' });
  const users = ['ann', 'ann', 'ann', 'bob', 'bob', 'cy'];
  await new Client(url).append('app', Array.from({ length: 120 }, (_, n) => `${new Date(Date.UTC(2019, 0, 1, n)).toISOString()} user=${users[n % 6]} id=${n}`));
  for (const q of ['| logfmt', '| pattern "<_> user=<user> <_>"', '| regexp "user=(?P<user>[a-z]+)"']) {
    const page = await open(t, url, { hash: hashOf({ q, stream: 'app', top: 'user' }) });
    await says(page, 'td[data-name=user]', 'cy');
    for (const [user, events] of [['ann', 60], ['cy', 80]]) {
      await page.locator('#fields').getByRole('link', { name: user, exact: true }).click();
      await says(page, '#histogram-reading', `${events} matching events`);
    }
    await page.getByRole('button', { name: 'Graph by user' }).click();
    await says(page, '#histogram-reading', 'by user');
    assert.deepEqual(await legend(page), ['ann 60', 'cy 20']);
    assert.equal(await page.locator('#events-warnings').textContent(), '');
    await page.close();
  }
  const page = await open(t, url, { hash: hashOf({ q: 'sum by (id) (count_over_time({stream="app"} | logfmt [1d]))', since: '2019-01-01', until: '2019-01-06' }) });
  await says(page, '#histogram-reading', 'by id');
  await says(page, '#events-said', /^120 groups/);
  assert.equal((await legend(page)).at(-1), 'Other 113');
});

test('rare fields of logfmt do not take the columns', { skip }, async (t) => {
  const { url } = await startNode(t);
  await new Client(url).append('sys', ['user=ann', 'user=bob', 'a=1 b=1 c=1 d=1 e=1 f=1']);
  await says(await open(t, url, { hash: hashOf({ q: '| logfmt', stream: 'sys' }) }), 'td[data-name=user]', 'ann');
});

test('the events of Windows and OpenTelemetry read well, also on a phone', { skip }, async (t) => {
  const { url } = await startNode(t);
  const roles = { key: 'user.roles', value: { arrayValue: { values: [{ stringValue: 'dev' }, { stringValue: 'ops' }] } } };
  await new Client(url).append('win', [JSON.stringify({ 'Event ID': HOSTILE, Message: 'a\r\nb' })]);
  await new Client(url).append('otel', [JSON.stringify({ resourceLogs: [{ scopeLogs: [{ logRecords: [{ eventName: 'login', attributes: [roles] }] }] }] })]);
  const page = await open(t, url, { hash: hashOf({ stream: 'win' }), viewport: { width: 390, height: 844 } });
  await says(page, '#histogram-reading', '1 matching event');
  assert.equal(await page.locator('td[data-name=Message]').textContent(), 'a\nb');
  assert.ok((await page.locator('#events-rows tr').boundingBox()).y < 500);
  await page.goto(`${url}/ui${hashOf({ stream: 'win', group: 'Event ID' })}`);
  await says(page, '#histogram-legend', '<img src=x onerror=alert(1)>U+202EU+0007 1');
  await page.goto(`${url}/ui${hashOf({ stream: 'otel', columns: 'event_name,user.roles', filter: 'user.roles=ops' })}`);
  await says(page, '#events-rows', 'logindevops');
});
