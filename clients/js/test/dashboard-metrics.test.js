// Metric queries in the dashboard: it draws what was asked, with the numbers of `scribe search`.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';

import { scaleOf } from '../dashboard/lines.js';
import { kindOf, partsOfMetric, rangesOf, withLongerWindows, withShorterWindows } from '../dashboard/query.js';
import { precise, rounded } from '../dashboard/units.js';
import { Client } from '../src/node.js';
import { bin, startNode } from './nodes.js';
import { HOSTILE, open, says, skip } from './pages.js';
import { setTimeField } from './pushes.js';

const { url } = await startNode({ after });
const DAY = { since: '2020-03-01T00:00:00.000Z', until: '2020-03-02T00:00:00.000Z' };
const WEB = '{stream="web"} | json';
const P99 = `quantile_over_time(0.99, ${WEB} | unwrap ms [1h]) by (path)`;

// A request every five minutes of one day, except from 06:00 to 08:00 and from 09:00 to 10:00.
await setTimeField(url, 'web', 'at');
await new Client(url).append('web', Array.from({ length: 288 }, (_, n) => n).filter((n) => ![6, 7, 9].includes(Math.floor(n / 12))).map((n) => JSON.stringify({
  at: new Date(Date.parse(DAY.since) + n * 300_000), path: ['/', '/pay', HOSTILE][n % 3], ms: ((n * 37) % 101) / 8, status: n % 7 ? 200 : 500, id: n, paid: n % 2 ? 900 : '1,200.00',
})));

/** Opens a search, and waits until it has ended. */
async function ask(t, search, options = {}) {
  const page = await open(t, url, { hash: `#/search?${new URLSearchParams(search)}`, timezoneId: 'UTC', ...options });
  await page.locator('#events:not([hidden]) #events-running[hidden]').waitFor({ state: 'attached' });
  return page;
}

/** The rows of the table of steps, each as start, value and labels. */
async function rowsOf(page) {
  const rows = await page.locator('#events-steps tbody tr').evaluateAll((all) => all.map((row) => [...row.cells].map((cell) => cell.querySelector('time')?.title ?? (cell.title || cell.textContent))));
  return rows.map(([start, value, ...labels]) => [start, Number(value), ...labels].join(' ')).sort();
}

/** The same rows, from the command line. */
async function printedRows({ q, since, until }) {
  const range = Object.entries({ since, until }).flatMap(([name, time]) => (time ? [`--${name}`, time] : []));
  const { stdout } = await promisify(execFile)(join(bin, 'scribe'), ['--server', url, '--format', 'json', 'search', ...range, '--', q]);
  const shown = (labels) => Object.keys(labels).sort().map((name) => labels[name].replace('\u202e\u0007', 'U+202EU+0007'));
  return JSON.parse(stdout).series.flatMap(({ labels, samples }) => samples.map(({ start, value }) => [start, value, ...shown(labels)].join(' '))).sort();
}

const legend = (page) => page.locator('#histogram-legend li').allTextContents();

test('every metric has the values of scribe search, also in a short last step', { skip }, async (t) => {
  const queries = [
    P99,
    `sum(rate(${WEB} [90m]))`,
    `sum by (status) (sum_over_time(${WEB} | unwrap ms [2h]))`,
    `# slow paths\navg by (path) (avg_over_time(${WEB} | unwrap ms [1.5h]))`,
    `-1 * (3 + sum(count_over_time(${WEB} | status>=500 [1h])) / sum(count_over_time(${WEB} [2h])))`,
    `topk(1, sum by (path) (bytes_over_time(${WEB} [1h] offset 2h)))`,
    'absent_over_time({stream="web"} [1h])',
  ];
  for (const q of queries) {
    for (const range of [DAY, { since: '2020-03-01T00:17:03.250Z', until: '2020-03-01T20:01:00.000Z' }]) {
      const page = await ask(t, { q, ...range });
      assert.deepEqual(await rowsOf(page), await printedRows({ q, ...range }), q);
      assert.ok(await page.locator('#histogram .series').count() > 0, q);
      await page.close();
    }
  }
});

test('without a start, the steps cover the events, and end with the sample of scribe search', { skip }, async (t) => {
  assert.deepEqual(await rowsOf(await ask(t, { q: P99 })), await printedRows({ q: P99, ...DAY }));
  const search = { q: P99, until: '2020-03-01T12:34:00.000Z' };
  assert.deepEqual((await rowsOf(await ask(t, search))).slice(-3), await printedRows(search));
  await new Client(url).append('new', ['{"ms":1}', '{"ms":2}']);
  for (const since of ['', '1h']) {
    const page = await ask(t, { q: 'avg_over_time({stream="new"} | json | unwrap ms [5m])', since });
    await says(page, '#histogram-reading', since ? '1 series in 12 steps of 5 min' : '1 series in 1 step of 5 min');
    assert.deepEqual(await legend(page), ['new 1.5']);
  }
});

test('without a start, a count covers its window as in scribe search, and says what that leaves out', { skip }, async (t) => {
  const search = { q: `sum by (status) (count_over_time(${WEB} [1h]))`, until: '2020-03-01T12:00:00.000Z' };
  const page = await ask(t, search);
  const printed = (await printedRows(search)).map((row) => row.split(' ').slice(1).reverse());
  assert.deepEqual(await page.locator('#events-counts td').allTextContents(), printed.sort().flat());
  await says(page, '#histogram-reading', /^12 matching events/);
  const atAnyTime = await ask(t, { q: search.q });
  await says(atAnyTime, '#events-said', /^0 groups, .*the query’s window \[1h\]$/);
  await atAnyTime.getByRole('link', { name: 'Include all events' }).click();
  await says(atAnyTime, '#histogram-reading', /^252 matching events/);
});

test('lines have gaps, labels stay text, and a step can be read, zoomed into and downloaded', { skip }, async (t) => {
  const page = await ask(t, { q: P99, ...DAY }, { viewport: { width: 390, height: 844 } });
  await says(page, '#histogram-reading', '3 series in 24 steps of 1 h, by path');
  await says(page, '#histogram-legend', '<img src=x onerror=alert(1)>U+202EU+0007');
  assert.equal(await page.locator('#events img').count(), 0);
  assert.equal((await page.locator('#histogram .line').first().getAttribute('d')).match(/M/g).length, 3);
  assert.equal(await page.locator('html').evaluate((html) => html.scrollWidth), 390);
  assert.ok(await page.locator('#events-steps').evaluate((table) => table.offsetWidth <= table.parentElement.offsetWidth), 'a phone shows the whole label');
  assert.deepEqual(await page.locator('#histogram-axis .tick').allTextContents(), ['06:00', '12:00', '18:00']);
  const [download] = await Promise.all([page.waitForEvent('download'), page.locator('#download-csv').click()]);
  assert.equal((await readFile(await download.path(), 'utf8')).trim().split('\n').length, 1 + 21 * 3);
  await page.locator('#histogram-bars').press('Home');
  await says(page, '#histogram-reading', '2020-03-01 00:00:00 to 01:00:00');
  assert.ok((await legend(page)).includes('/ 3.713'), `${await legend(page)}`);
  await page.keyboard.press('Enter');
  await says(page, '#histogram-reading', '3 series in 1 step');
  await page.getByLabel('Text or LogQL').fill(WEB);
  await page.keyboard.press('Enter');
  await says(page, '#histogram-reading', '12 matching events');
  assert.equal(await page.locator('#histogram svg, #histogram-legend li, #events-steps:visible').count(), 0);
});

test('what cannot be drawn is said', { skip }, async (t) => {
  const count = `sum(count_over_time(${WEB} [1d]))`;
  const cases = [
    [`${count} * 0 / 0`, '#histogram-reading', '1 value is NaN or infinite'],
    [`${count} * 0 / 0`, '#events-steps', 'NaN'],
    [`sum by (id) (rate(${WEB} [1d]))`, '#histogram-legend', '245 more, of which 100 are drawn'],
    [`${count} > 1000`, '#histogram-reading', 'no value in this range'],
    ['sum(count_over_time({stream="wbe"} [1h]))', '#events-hint', /^No stream matches \{stream="wbe"\}\. The streams you can read: .*web\.$/],
    ['sum(rate({stream="wbe"} [1h]))', '#events-hint', 'No stream matches'],
    [`avg_over_time(${WEB} | unwrap mss [1h]) by ()`, '#events-warnings', 'mss'],
    [`sum(sum_over_time(${WEB} | unwrap paid [1h]))`, '#events-warnings', 'paid'],
    [`quantile_over_time(0.99, ${WEB} [1h])`, '#events-error', 'needs | unwrap'],
    [`rate(${WEB})`, '#events-error', 'a range such as [5m]'],
  ];
  for (const [q, selector, text] of cases) {
    const page = await ask(t, { q, ...DAY });
    await says(page, selector, text);
    assert.ok(await page.locator('#events-warnings p').count() <= 1, q);
    await page.close();
  }
  const page = await ask(t, { q: `sum(rate(${WEB} [1s]))`, ...DAY });
  await says(page, '#events-hint', 'Only the last 11,000 of the range’s 86,400 steps');
  await page.locator('#events-hint a').click();
  await says(page, '#histogram-reading', '288 steps of 5 min');
  const ungrouped = await ask(t, { q: `quantile_over_time(0.99, ${WEB} | unwrap ms [1h]) # p99`, ...DAY });
  await ungrouped.getByRole('link', { name: 'Show one series for all events' }).click();
  await says(ungrouped, '#histogram-reading', /^1 series in 24 steps/);
});

test('a metric query is known by its outline', () => {
  for (const text of ['# why\nrate({a="b"}[1m])', '2 * (3 + sum(rate({a="b"}[1m])))', '1e3 * rate({a="b"}[1m])', '5 < bool rate({a="b"}[1m])']) assert.equal(kindOf(text), 'metric', text);
  assert.deepEqual(['# why\n{a="b"}', '#42 {a=1}', '12 errors(x) {a=1}', 'f("{a=1}")'].map(kindOf), ['log', 'text', 'text', 'text']);
  const query = 'rate({a="["} [1.5h] offset -1d) / rate({a="b"}[1h30m10s] | json)';
  assert.deepEqual(rangesOf(query).map(({ windowMs, offsetMs }) => [windowMs, offsetMs]), [[5_400_000, -86_400_000], [5_410_000, 0]]);
  assert.deepEqual([withShorterWindows(query, 5_400_000), withLongerWindows('rate({a="b"}[5m])', 12)], [undefined, 'rate({a="b"}[1h])']);
  assert.ok(partsOfMetric('sort_desc(sum(count_over_time({a="b"}[1h])) by (c))').isCount);
  for (const other of ['sum(bytes_over_time({a="b"}[1h]))', 'sum without (c) (count_over_time({a="b"}[1h]))', 'sum(count_over_time({a="b"}[1h])) * 2']) assert.ok(!partsOfMetric(other).isCount, other);
  for (const other of ['sum_over_time({a="b"}[1h] | json | unwrap c) > 5', 'count_over_time({a="b"}[1h] offset 1d | json)']) assert.ok(!partsOfMetric(other)?.isSum, other);
});

test('a scale encloses zero and any values', () => {
  assert.deepEqual([scaleOf(3, 97), scaleOf(-7, 2), scaleOf(0, 0), scaleOf(Infinity, -Infinity)], [[0, 25, 50, 75, 100], [-7.5, -5, -2.5, 0, 2.5], [0, 1], [0, 1]]);
  for (const size of [5e-324, 1e-9, 0.3, 1e21, Number.MAX_VALUE]) {
    const scale = scaleOf(-size, size);
    assert.ok(scale.length <= 6 && scale.every(Number.isFinite) && scale[0] <= -size && scale.at(-1) >= size, `${size}: ${scale}`);
  }
  assert.deepEqual([-0, 0.1 + 0.2, -1234567.8, 1e-9, Number.NaN, -Infinity].map(rounded), ['0', '0.3', '-1,234,568', '1e-9', 'NaN', '-Infinity']);
});

test('a table shows a sum without its rounding errors, and every cent', () => {
  const values = [721.1959999999997, 0.1 + 0.2, 123_456_789_012.25, Number.MAX_SAFE_INTEGER, 1e-9, -0, Number.NaN, Infinity];
  assert.deepEqual(values.map(precise), ['721.196', '0.3', '123,456,789,012.25', '9,007,199,254,740,991', '1e-9', '0', 'NaN', 'Infinity']);
});

test('a new ledger does not say that all 0 records are verified', { skip }, async (t) => {
  await says(await open(t, (await startNode(t)).url), '#integrity', /^No records to verify yet\.$/);
  const node = await startNode(t, { env: { SCRIBE_STORAGE_SCRUB_SECS: '1' } });
  let status;
  while (!status?.integrity.local) status = await (await sleep(100).then(() => fetch(`${node.url}/api/v1/status`))).json();
  const page = await open(t, node.url);
  await says(page, '#integrity', /^No records to verify yet\.$/);
  status.records.applied = 2;
  status.integrity.summary += '; 2 newer records not verified yet';
  await page.route('**/api/v1/status*', (route) => route.fulfill({ json: status }));
  await says(page, '#integrity', /^The ledger was empty when it was last checked; 2 newer records not verified yet\.$/);
});
