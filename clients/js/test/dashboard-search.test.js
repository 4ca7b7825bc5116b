// The dashboard's search in a browser, against real nodes.

import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { test } from 'node:test';

import { Client } from '../src/node.js';
import { all, startNode } from './nodes.js';
import { HOSTILE, open, says, skip } from './pages.js';
import { startProxy } from './proxy.js';
import { push, setStream, setTimeField } from './pushes.js';

const click = (page, name) => page.getByRole('link', { name, exact: true }).first().click();
const box = (page) => page.getByLabel('Text or LogQL');
const address = (page) => Object.fromEntries(new URLSearchParams(new URL(page.url()).hash.split('?')[1]));

async function search(page, text) {
  await box(page).fill(text);
  await box(page).press('Enter');
}

test('a tenant lists, tails and searches its streams, whose events stay text', { skip }, async (t) => {
  const [admin, tenant] = ['k'.repeat(40), 'n'.repeat(40)];
  const env = { SCRIBE_SECURITY_AUTH_ENABLED: 'true', SCRIBE_SECURITY_AUTH_API_KEYS: `ops:admin:${admin},app:read-only@audit/+proofs:${tenant}` };
  const { url } = await startNode(t, { env });
  const ledger = new Client(url, { apiKey: admin });
  await ledger.append('audit', [HOSTILE, '{a+b= & c?']);
  await ledger.append('payroll', ['secret']);
  const page = await open(t, url, { timezoneId: 'Asia/Tokyo' });
  await page.getByLabel('API key', { exact: true }).fill(tenant);
  await page.keyboard.press('Enter');
  await click(page, 'Search');
  await says(page, '#histogram-reading', /^2 matching events/);
  await says(page, '#events-said', /^Live tail: 2 events$/);
  await says(page, '#events-rows', '<img src=x onerror=alert(1)>U+202EU+0007');
  await page.locator('.opener').first().click();
  await click(page, 'Record and proof');
  await page.getByRole('button', { name: 'Verify' }).click();
  await says(page, '#record-verdict [data-state=well]', 'Verified');
  assert.doesNotMatch(await page.locator('#record-verdict').textContent(), /newest version/);

  await click(page, 'Streams');
  await says(page, '#streams-said', '1 stream');
  await click(page, 'record #1');
  await says(page, '#record-value', '{a+b= & c?');
  await page.goBack();
  await click(page, 'audit');
  await says(page, '#events-said', /^Live tail: 2 events$/);
  await ledger.append('audit', Array.from({ length: 5_000 }, (_, n) => `event ${n}`));
  await says(page, '#events-rows tr:first-child', 'event 4999');
  assert.equal(await page.locator('#events-rows tr').count(), 100);
  await click(page, 'Older');
  await says(page, '#events-rows tr:first-child', 'event 4899');
  await search(page, '+b= & c?');
  await says(page, '#events-said', /^Live tail: 1 event$/);
  await page.getByLabel(/^Arrived/).selectOption('Custom range');
  await page.getByLabel('Until').fill('2020-01-01T09:00');
  await page.getByRole('button', { name: 'Search' }).click();
  await says(page, '#events-hint', /^The first event arrived at .* after this range/);
  assert.deepEqual(address(page), { q: '+b= & c?', stream: 'audit', until: '2020-01-01T00:00:00.000Z' });
  assert.equal(await page.getByLabel('Until').inputValue(), '2020-01-01T09:00');

  // Links of earlier releases still lead to their events.
  await page.goto(`${url}/ui#/streams?stream=audit&contains=event+4321`);
  await says(page, '#events-said', /^Live tail: 1 event$/);
  await page.goto(`${url}/ui#/search?stream=payroll`);
  await says(page, '#events-warnings', 'You may not read the stream payroll');
});

test('an event opens to its JSON as written, and leads to a filter, its neighbours and its record', { skip }, async (t) => {
  const { url } = await startNode(t);
  const ledger = new Client(url);
  const others = (from) => Array.from({ length: 50 }, (_, n) => JSON.stringify({ user: { name: 'bob' }, n: from + n }));
  const event = `{"id":12345678901234567890,"2":1.0,"2":[],"user":{"name":"<b>a\\"\u202e"},"ips":["10.0.0.1"]}`;
  await ledger.append('audit', [...others(0), event, ...others(51)]);
  const page = await open(t, url);
  await click(page, 'Search');
  await says(page, '#events-said', 'Live tail');
  await search(page, '10.0.0.1');
  await says(page, '#events-rows mark', '10.0.0.1');
  await page.locator('.opener').click();
  const json = '{\n  "id": 12345678901234567890,\n  "2": 1.0,\n  "2": [],\n  "user": {\n    "name": "<b>a\\"U+202E"\n  },\n  "ips": [\n    "10.0.0.1"\n  ]\n}\n';
  assert.equal(await page.locator('#events-rows .json').textContent(), json);

  await page.getByTitle('Filter by user.name').click();
  await says(page, '#events-rows mark', '10.0.0.1');
  await page.locator('.opener[aria-expanded=false]').click();
  assert.deepEqual(address(page), { q: '10.0.0.1', filter: 'user.name=<b>a"\u202e' });
  await click(page, 'Record and proof');
  assert.equal(await page.locator('#record-value .json').textContent(), json);
  const [saved] = await Promise.all([page.waitForEvent('download'), page.getByRole('button', { name: 'Download the value' }).click()]);
  assert.equal(await readFile(await saved.path(), 'utf8'), event);
  await page.goBack();
  await click(page, 'Surrounding events');
  await says(page, '#events-said', '41 events around record 50');
  await says(page, '#events-rows tr:nth-child(21)[aria-current]', '<b>a');
  await click(page, 'Newer');
  await says(page, '#events-rows tr:first-child', 'bob90');
  for (let steps = 0; steps < 3; steps += 1) await page.goBack();
  await says(page, '#events-said', /1 event$/);
  assert.equal(await box(page).inputValue(), '10.0.0.1');

  await search(page, 'sum by (user_name) (count_over_time({stream="audit"} | json [1h]))');
  await says(page, '#events-counts tbody', '<b>a"U+202E');
  assert.deepEqual(await page.locator('#events-counts td').allTextContents(), ['bob', '100', '<b>a"U+202E', '1']);
  await search(page, '{stream="audit"} | line_format "{{ upper .a }}"');
  await says(page, '#events-error', 'upper');
  await search(page, 'name BOB');
  await says(page, '#events-hint', 'case-sensitive');
  assert.ok(await page.locator('#events-error').isHidden());
  await click(page, 'Search again and ignore case');
  await says(page, '#histogram-reading', '100 matching events');
  await page.goto(`${url}/ui#/search?q=10.0.0.1+`);
  await says(page, '#histogram-reading', /^1 matching event/);
});

test('a pushed entry shows its line and labels, which lead to queries that find it', { skip }, async (t) => {
  const { url } = await startNode(t);
  await push(url, 'k8s', { app: 'api' }, [[1, '{"user":{"name":"ann"}}', { trace_id: '4bf92f' }], [2, '{"user":{"name":"bob"}}']]);
  await push(url, 'k8s', { app: HOSTILE }, [[3, 'GET /api']]);
  const page = await open(t, url);
  const finds = async (filter, lines) => {
    if (filter) await says(page, '#events-filters', filter);
    await says(page, '#histogram-reading', `${lines.length} matching`);
    assert.deepEqual(await page.locator('.excerpt').allTextContents(), lines);
  };
  const [ann, bob] = ['ann', 'bob'].map((name) => JSON.stringify({ user: { name } }));
  await page.goto(`${url}/ui#/search?q=api&columns=__line__`);
  await finds('', ['GET /api', bob, ann]);
  for (const at of [0, 1]) await page.locator('.opener').nth(at).click();
  await says(page, '.labels', 'app=<img src=x onerror=alert(1)>U+202EU+0007');
  assert.ok(await page.getByLabel('Select and sort by').isHidden());
  await click(page, 'app=api');
  await finds('labels.app is api', [bob, ann]);
  await page.goto(`${url}/ui#/search?q=4bf9&columns=__line__`);
  await finds('', [ann]);
  await page.locator('.excerpt').click();
  await page.getByTitle('Filter by user.name').click();
  await finds('user.name is ann', [ann]);
  await push(url, 'k8s', { app: 'api' }, [[4, ann, { trace_id: '4bf92f' }]]);
  await says(page, '#events-said', 'Live tail: 2 events');

  await page.getByRole('button', { name: 'Remove the filter' }).click();
  await page.locator('.chip').waitFor({ state: 'detached' });
  await search(page, '{app="api"} | json | name="ann"');
  await says(page, '#events-warnings', 'user_name');
  await search(page, 'sum(count_over_time({app="api"} | json | name!="ann" [1h]))');
  await says(page, '#events-counts td', '3');
  await says(page, '#events-warnings', 'user_name');
});

test('a backfilled year is listed, counted and paged by its own time, or by arrival', { skip }, async (t) => {
  const { url } = await startNode(t);
  const ledger = new Client(url);
  const event = (day) => JSON.stringify({ at: new Date(Date.UTC(2019, 0, 1 + day)), day });
  await setTimeField(url, 'trail*', 'at');
  const days = Array.from({ length: 180 }, (_, n) => 2 * ((n * 7) % 180));
  await ledger.append('trail', days.map(event));
  const page = await open(t, url, { timezoneId: 'UTC' });
  const shownDays = async () => (await page.locator('[data-name=day]').allTextContents()).map(Number);
  await page.goto(`${url}/ui#/search?stream=trail&since=1h&columns=day`);
  await says(page, '#events-hint', 'The last event happened at 2019-12-25 00:00:00, before this range');
  await page.getByLabel('Happened').selectOption('At any time');
  await says(page, '#histogram-reading', '180 matching events');
  await says(page, '#histogram-axis', /^2019-01-01.*2019-12-25/);
  await says(page, '#events-rows tr:first-child', /^2019-12-25 00:00:00.000/);

  await ledger.append('trail', [event(355)]);
  days.push(355);
  await says(page, '#events-rows tr:nth-child(3) [data-name=day]', '355');
  const firstPage = await shownDays();
  await click(page, 'Older');
  await says(page, '#events-said', /^81 events$/);
  assert.deepEqual([...firstPage, ...(await shownDays())], days.toSorted((one, other) => other - one));

  await page.getByLabel('Select and sort by').selectOption('Arrival');
  await says(page, '#events-said', 'Live tail: 100 events, back to record');
  await says(page, '#histogram-reading', '181 matching events');
  assert.deepEqual([address(page), await shownDays()], [{ stream: 'trail', by: 'arrival', columns: 'day' }, days.slice(-100).reverse()]);

  for (const [by, expected] of Object.entries({ arrival: days, time: days.toSorted((one, other) => one - other) })) {
    await page.goto(`${url}/ui#/search?stream=trail&columns=day&order=asc&by=${by}`);
    await says(page, '#events-said', /^100 events, up to/);
    const oldest = await shownDays();
    await click(page, 'Newer');
    await says(page, '#events-said', /^81 events$/);
    assert.deepEqual([...oldest, ...(await shownDays())], expected);
  }

  await ledger.append('trail', ['{"at":"2199-01-01T00:00:00Z"}', '{"at":"<b>soon"}']);
  await page.goto(`${url}/ui#/search?stream=trail&since=1h`);
  await says(page, '#events-warnings', '<b>soon');
  await says(page, '#histogram-reading', /^2 matching events, \d+ (?:s|min) per bar/);
  await page.goto(`${url}/ui#/search?stream=trail&filter=at!=<b>soon`);
  await says(page, '#histogram-reading', '182 matching events');
  assert.doesNotMatch(await page.locator('#histogram-axis').textContent(), /2199/);
  await says(page, '#events-head th', 'Time (UTC)');
  await click(page, '1 dated in the future is not in the chart');
  await says(page, '#histogram-reading', /^1 matching event/);
  await says(page, '#histogram-axis', '2199');
});

test('a stream’s columns show their top values over the whole range, each whatever becomes of the others', { skip }, async (t) => {
  const { url } = await startNode(t);
  await setStream(url, 'audit', { columns: ['id', 'path', 'user.name', 'verb'] });
  // The rare user is in neither end of the sample.
  const event = (n) => ({ id: `id-${n}`, path: `/${n % 20}`, user: { name: n >= 200 && n < 207 ? HOSTILE : 'ann' }, verb: n % 2 ? 'get' : 'put' });
  await new Client(url).append('audit', Array.from({ length: 500 }, (_, n) => JSON.stringify(event(n))));
  const page = await open(t, url);
  const field = (name) => page.locator(`[data-field="${name}"]`);
  const countOf = (name) => (asked) => asked.searchParams.get('query')?.includes(`sum by (${name})`) ?? false;
  await page.route(countOf('path'), (route) => route.fulfill({ status: 400, contentType: 'text/plain', body: 'the query needs too much memory: group by fewer labels' }));
  await click(page, 'Search');
  await says(page, '[data-field=path]', 'Counted in only 100 events: there are too many different values');
  await says(page, '[data-field=id]', 'Too many different values');
  assert.deepEqual(await field('user.name').locator('li').allTextContents(), ['ann493', '<img src=x onerror=alert(1)>U+202EU+00077']);
  await page.getByRole('button', { name: 'Count anyway' }).click();
  await says(page, '[data-field=id] li', 'id-');
  await field('user.name').getByRole('link').nth(1).click();
  await says(page, '#histogram-reading', /^7 matching events/);
  await says(page, '[data-field=verb] ol', 'put4get3');

  // A count that nobody waits for any more is cancelled, and the others go on.
  await page.route(countOf('verb'), () => {});
  for (const leave of [() => search(page, 'id-20'), () => field('verb').locator('summary').click()]) {
    await Promise.all([page.waitForRequest((request) => countOf('verb')(new URL(request.url()))), page.goto(`${url}/ui#/search?stream=audit`)]);
    await Promise.all([page.waitForEvent('requestfailed', (request) => countOf('verb')(new URL(request.url()))), leave()]);
    await page.locator('#events-running').waitFor({ state: 'hidden' });
    assert.equal(await field('verb').locator('[open]').count(), 0);
  }
  await says(page, '[data-field=path]', 'too many different values');
  assert.equal(await page.locator('main img').count(), 0);
});

test('an event with a line field shows its line, and the fields around it', { skip }, async (t) => {
  const { url } = await startNode(t);
  await setStream(url, 'docker', { line_field: 'log' });
  await new Client(url).append('docker', ['ann', 'bob'].map((user) => JSON.stringify({ log: `{"user":"${user}"}\n`, pod: 'api-1' })));
  const page = await open(t, url, { hash: '#/search?q=api-1&columns=__line__' });
  await says(page, '#histogram-reading', '2 matching');
  assert.deepEqual(await page.locator('.excerpt').allTextContents(), ['{"user":"bob"}', '{"user":"ann"}']);
  await page.locator('.opener').first().click();
  await says(page, '.labels', /^pod=api-1$/);
  await page.getByTitle('Filter by user').click();
  await says(page, '#histogram-reading', /^1 matching/);

  // CloudEvents have a type of their own.
  await setStream(url, 'cloud', { line_field: 'data', columns: ['type'] });
  await new Client(url).append('cloud', ['sale', 'refund', 'refund'].map((type) => JSON.stringify({ type: 'log', data: { type } })));
  await page.goto(`${url}/ui#/search?stream=cloud`);
  await says(page, '[data-field=type] ol', 'refund2sale1');
  await click(page, 'refund');
  await says(page, '#histogram-reading', /^2 matching/);
  await page.locator('.opener').first().click();
  await click(page, 'type=log');
  await says(page, '#events-filters', 'outer:type is log');
  await says(page, '#histogram-reading', /^2 matching/);
  assert.equal(await page.locator('#events-warnings').textContent(), '');
  await page.getByRole('button', { name: 'Edit as LogQL' }).click();
  await page.locator('.chip').first().waitFor({ state: 'detached' });
  await says(page, '#histogram-reading', /^2 matching/);
});

test('lines get most of the table, and open with their line breaks', { skip }, async (t) => {
  const { url } = await startNode(t);
  const trace = `Error: ${HOSTILE}\n\tat one\n\tat two`;
  await new Client(url).append('json', [JSON.stringify({ user: 'ann', action: 'pay', path: 'C:\\new', error: trace })]);
  await new Client(url).append('text', [trace]);
  const page = await open(t, url, { hash: '#/search', viewport: { width: 1_366, height: 768 } });
  await says(page, '#histogram-reading', '2 matching');
  assert.deepEqual((await page.locator('#events-head th').allTextContents()).slice(1), ['stream', 'Line']);
  assert.ok((await page.locator('.excerpt').first().boundingBox()).width > 700);
  for (const at of [0, 1]) await page.locator('.opener').nth(at).click();
  assert.equal(await page.locator('.whole pre').first().innerText(), 'Error: <img src=x onerror=alert(1)>U+202EU+0007\n\tat one\n\tat two');
  const heightOf = async (name) => (await page.locator('.json .line', { hasText: `"${name}"` }).boundingBox()).height;
  assert.equal(Math.round((await heightOf('error')) / (await heightOf('path'))), 3);
  assert.doesNotMatch(await page.locator('#events-rows').textContent(), /U\+000[9A]/);
  await page.setViewportSize({ width: 390, height: 800 });
  assert.equal(await page.evaluate('document.documentElement.scrollWidth'), 390);
});

test('an empty result names a cause only if that is true', { skip }, async (t) => {
  const { url } = await startNode(t);
  const ledger = new Client(url);
  await setTimeField(url, 'timed', 'at');
  for (const stream of ['json', 'timed']) await ledger.append(stream, ['ann', 'bob'].map((user) => JSON.stringify({ at: '2020-03-01T09:00:00Z', user })));
  await ledger.append('nginx', ['10.0.0.1 - ann [01/Mar/2020:09:00:00 +0000] "GET / HTTP/1.1" 200 5']);
  const page = await open(t, url);
  const march = 'since=2020-03-01&until=2020-03-02';
  const causes = {
    'stream=json&q=nobody+else&since=1h': /^No event matches\.$/,
    'stream=json&q=ANN': /^No event matches\. The search is case-sensitive/,
    'stream=json&q=user=eve': /^No event matches\.$/,
    'stream=json&q=ann+bob': /none has all of them/,
    'stream=json&q=ann&filter=user=bob': /without the last filter/,
    'stream=json&until=2019-01-01': /after this range\. Some events match outside this range/,
    'stream=timed&since=1h': /Select by arrival$/,
    [`stream=timed&by=arrival&${march}`]: /Select by event time$/,
    [`stream=json&q=nobody&${march}`]: /after this range\.$/,
    [`stream=json&${march}`]: /scribe streams set json --time-field at\.$/,
    [`stream=nginx&${march}`]: /scribe streams set nginx --time-field __line__\.$/,
  };
  for (const [search, cause] of Object.entries(causes)) {
    await Promise.all([page.waitForRequest(/\/api\/v1\/streams/), page.goto(`${url}/ui#/search?${search}`)]);
    await page.locator('#events-running').waitFor({ state: 'hidden' });
    assert.match(await page.locator('#events-hint').textContent(), cause, search);
  }
});

test('text that compares fields leads to its filter, and a misspelt field is named as it was typed', { skip }, async (t) => {
  const { url } = await startNode(t);
  const event = (verb, username, code) => JSON.stringify({ verb, user: { username }, responseStatus: { code } });
  await new Client(url).append('audit', [event('get', 'dev-04', 200), event('delete', 'dev-04', 403), event('delete', 'dev-05', 500), event('get', 'dev-05', 404)]);
  const page = await open(t, url, { hash: '#/search' });
  const found = { 'verb=delete': 2, 'verb="delete"': 2, 'responseStatus.code>=400': 3, 'verb=delete user.username=dev-04': 1, 'code>=404 dev-05': 2 };
  for (const [text, events] of Object.entries(found)) {
    await search(page, text);
    await says(page, '#histogram-reading', /^0 matching/);
    await page.locator('#events-warnings a').click();
    await says(page, '#histogram-reading', new RegExp(`^${events} matching`));
  }
  await page.goto(`${url}/ui#/search?stream=audit&group=vreb`);
  await says(page, '#events-warnings', 'has the field vreb; did you mean verb?');
  await page.goto(`${url}/ui#/search?stream=audit&filter=user.usernme=dev-04`);
  await says(page, '#events-warnings', /has the field user\.usernme; /);
});

test('the histogram zooms by drag, click and keyboard', { skip }, async (t) => {
  const { url } = await startNode(t);
  const ledger = new Client(url);
  await ledger.append('audit', ['one', 'two', 'three']);
  const [{ timestampMs }] = await all(ledger.events('audit'));
  const hour = timestampMs - (timestampMs % 3_600_000);
  const utc = (hours) => new Date(hour + hours * 3_600_000).toISOString();
  const page = await open(t, url, { timezoneId: 'UTC' });
  await page.goto(`${url}/ui#/search?stream=audit&since=${utc(-99)}&until=${utc(1)}`);
  const reads = (text) => says(page, '#histogram-reading', text);
  await reads('3 matching events, 1 h per bar');
  assert.deepEqual(await page.locator('#histogram-scale span').allTextContents(), ['4', '2', '0']);
  assert.match((await page.locator('#histogram-axis .tick').allTextContents()).join(), /12:00,\d{4}-\d\d-\d\d,12:00/);
  const bars = page.locator('#histogram-bars span');

  await bars.nth(98).dragTo(bars.nth(99));
  await reads('3 matching events, 1 min per bar');
  assert.deepEqual(address(page), { stream: 'audit', since: utc(-1), until: utc(1) });
  await page.goBack();
  await reads('1 h per bar');
  await bars.nth(10).click();
  await says(page, '#events-hint', 'after this range');
  assert.deepEqual(address(page), { stream: 'audit', since: utc(-89), until: utc(-88) });
  await page.goBack();
  await reads('1 h per bar');

  await page.mouse.move(0, 0);
  const histogram = page.locator('#histogram-bars');
  await histogram.press('End');
  await reads(/^3 events, /);
  for (const key of ['Shift+ArrowLeft', 'Shift+ArrowLeft', 'Enter']) await histogram.press(key);
  await reads('3 matching events, 2 min per bar');
  assert.deepEqual(address(page), { stream: 'audit', since: utc(-2), until: utc(1) });
  assert.equal(await page.evaluate('document.activeElement.id'), 'histogram-bars');
});

test('a slow search shows its progress, stops, and continues from there', { skip }, async (t) => {
  const node = await startNode(t);
  await new Client(node.url).append('audit', Array.from({ length: 40 }, (_, n) => `event ${n}`));
  let isSlow = true;
  // The first page ends early, and the second never comes.
  const change = (path, text) => {
    if (!isSlow || !path.includes('order=desc')) return text;
    return JSON.stringify({ records: JSON.parse(text).records.slice(0, 10), next: 30, end: 0 });
  };
  const pages = (path) => (isSlow && path.includes('to=30') ? new Promise(() => {}) : undefined);
  const page = await open(t, await startProxy(t, () => node.url, { change, pages }));
  await click(page, 'Search');
  await says(page, '#events-said', 'Searching: 10 events, back to record 30');
  assert.equal(await page.getByRole('progressbar').getAttribute('value'), '0.25');
  const aborted = page.waitForEvent('requestfailed');
  await page.getByRole('button', { name: 'Stop' }).click();
  assert.match((await aborted).url(), /to=30/);
  await says(page, '#events-said', 'Stopped: 10 events, back to record 30');
  isSlow = false;
  await click(page, 'Older');
  await says(page, '#events-said', /^30 events$/);
  await says(page, '#histogram-reading', '40 matching events');
});
