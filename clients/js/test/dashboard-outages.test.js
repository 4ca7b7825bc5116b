// The dashboard while its node is stopped, paused, slow or without a leader, and on a phone.

import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { test } from 'node:test';

import { Client } from '../src/node.js';
import { freePorts, startCluster, startNode } from './nodes.js';
import { open, says, skip } from './pages.js';
import { setTimeField } from './pushes.js';

const [ADMIN, READER] = ['k'.repeat(40), 'r'.repeat(40)];
const ENV = { SCRIBE_SECURITY_AUTH_ENABLED: 'true', SCRIBE_SECURITY_AUTH_API_KEYS: `ops:admin:${ADMIN},support:read-only:${READER}` };
const LONG_KEY = `customers/${'0123456789'.repeat(8)}`;

/** Each screen, with a text that shows that it has loaded what `fillLedger` writes. */
const SCREENS = [
  ['overview', '#members', 'leader'],
  ['search', '#histogram-reading', /^2 matching events/],
  [`search?q=${encodeURIComponent('sum by (verb) (count_over_time({stream="audit"} | json [1h]))')}`, '#events-counts', 'get2'],
  ['streams', '#streams-said', /^1 stream$/],
  ['keys', '#keys-rows', LONG_KEY],
  ['records', '#records-rows', LONG_KEY],
  ['record?seq=0', '#record-value', 'gold'],
  ['retention', '#retention-body', 'Retention is off'],
];

async function fillLedger(url) {
  const ledger = new Client(url, { apiKey: ADMIN });
  await ledger.put(LONG_KEY, 'gold');
  await ledger.append('audit', ['{"verb":"get"}', '{"verb":"get"}']);
  return ledger;
}

const go = (page, place) => page.evaluate(`new Promise((resolve) => { addEventListener('hashchange', () => resolve(), { once: true }); location.hash = '#/${place}'; })`);
const click = (page, name) => page.getByRole('link', { name, exact: true }).first().click();

async function showsOutage(page) {
  await says(page, '#state', 'Not responding');
  assert.match(await page.title(), /^Not responding/);
  assert.doesNotMatch(await page.locator('[data-old=all]').innerText(), /healthy/i);
  await says(page, '#trouble', 'The data shown is at least');
}

/** Holds back the requests that match, from the first on, until `release` is called. */
async function hold(page, pattern) {
  let [release, arrive] = [];
  const released = new Promise((resolve) => (release = resolve));
  const arrived = new Promise((resolve) => (arrive = resolve));
  await page.route(pattern, async (route) => {
    arrive(route.request());
    await released;
    await route.continue().catch(() => {});
  });
  return { arrived, release };
}

async function downloadedLines(page) {
  const [file] = await Promise.all([page.waitForEvent('download'), page.locator('#download-ndjson').click()]);
  return (await readFile(await file.path(), 'utf8')).trim().split('\n').length;
}

test('a paused node shows to every user, and live tails go on when it does', { skip }, async (t) => {
  const node = await startNode(t, { env: ENV });
  const ledger = await fillLedger(node.url);
  const [overview, search, records] = await Promise.all([`overview?key=${ADMIN}`, `search?key=${READER}`, `records?key=${READER}`].map((place) => open(t, node.url, { hash: `#/${place}` })));
  await says(overview, '#state', 'Healthy');
  await search.waitForResponse((response) => response.request().headers()['scribe-purpose'] === 'tail');
  await says(records, '#records-said', 'live');
  // A tab in the background has only its title.
  await overview.evaluate("Object.defineProperty(document, 'hidden', { value: true }), 0");
  node.signal('SIGSTOP');
  for (const page of [overview, search, records]) await showsOutage(page);
  await says(search, '#events-said', 'Live tail is interrupted: 2 events');
  await says(records, '#records-said', 'out of date');
  node.signal('SIGCONT');
  await ledger.append('audit', ['{"verb":"put"}']);
  await says(overview, '#state', 'Healthy');
  await says(search, '#events-said', 'Live tail: 3 events');
  await says(records, '#records-said', '0 to 3, live');
  for (const page of [overview, search, records]) await page.locator('body:not([data-old]) #trouble[hidden]').waitFor({ state: 'attached' });
  assert.deepEqual([await search.title(), await search.locator('#state:visible, #events-error:visible').count()], ['Scribe Ledger', 0]);
});

test('every screen that is opened while the node is stopped loads when the node is back', { skip }, async (t) => {
  const [port] = await freePorts(1);
  const node = await startNode(t, { port });
  await fillLedger(node.url);
  const pages = [];
  while (pages.length < SCREENS.length) {
    pages.push(await open(t, node.url, { hash: '#/keys?prefix=none' }));
    await says(pages.at(-1), '#state', 'Healthy');
  }
  await node.stop();
  for (const [at, [place]] of SCREENS.entries()) await go(pages[at], place);
  for (const page of pages) await showsOutage(page);
  await startNode(t, { port, directory: node.directory });
  for (const [at, [place, selector, text]] of SCREENS.entries()) {
    await says(pages[at], selector, text);
    await says(pages[at], '#state', 'Healthy');
    assert.doesNotMatch(await pages[at].locator('body').innerText(), /not responding/i, place);
  }
});

test('a member without a quorum says so, and still shows every screen', { skip }, async (t) => {
  const nodes = await startCluster(t);
  await fillLedger(nodes[0].url);
  const page = await open(t, nodes[0].url, { hash: '#/search' });
  await says(page, '#events-said', 'Live tail: 2 events');
  await Promise.all(nodes.slice(1).map((node) => node.stop('SIGKILL')));
  await go(page, 'overview');
  await says(page, '#quorum', 'no quorum');
  await says(page, '#state[data-state=bad]', 'warnings');
  for (const [place, selector, text] of SCREENS.slice(1)) {
    await go(page, place);
    await says(page, selector, text);
  }
  // A reader has no status to go by.
  await page.route('**/access/me', (route) => route.fulfill({ json: { authentication: true, name: 'support', grants: 'read-only' } }));
  await page.reload();
  await says(page, '#state', 'Not ready');
  await says(page, '#trouble', 'may lack the newest records');
});

test('count, rows, pages and download end at one position, whatever is written between their requests', { skip }, async (t) => {
  const { url } = await startNode(t);
  await setTimeField(url, 'timed', 'at');
  for (const stream of ['plain', 'timed']) {
    const append = (length) => new Client(url).append(stream, Array.from({ length }, () => JSON.stringify({ at: new Date(Date.now() - 60_000), verb: 'get' })));
    await append(1);
    const page = await open(t, url, { hash: `#/search?stream=${stream}&since=1h&top=verb` });
    const shows = async (events, rows) => {
      await says(page, '#events-said', rows);
      await says(page, '#histogram-reading', new RegExp(`^${events} matching`));
      await says(page, '[data-field=verb] li', new RegExp(`^get${events}$`));
      assert.equal(await downloadedLines(page), events, stream);
    };
    await shows(1, /^Live tail: 1 event$/);
    await append(2);
    await shows(3, /^Live tail: 3 events$/);
    assert.equal(await page.locator('[data-link=older]:visible').count(), 0);

    const counts = await hold(page, '**/api/loki/**');
    await click(page, 'Pause');
    await page.reload();
    await counts.arrived;
    await append(147);
    counts.release();
    await shows(3, /^3 events$/);

    await click(page, 'Live tail');
    await shows(150, /^Live tail: 100 events/);
    await click(page, 'Older');
    await append(5);
    await page.reload();
    await shows(150, /^50 events$/);
    await click(page, 'Newest');
    await shows(150, /^100 events/);
    await page.close();
  }
});

test('a request that a newer one has overtaken is cancelled on every screen, and a double click asks once', { skip }, async (t) => {
  const { url } = await startNode(t);
  const ledger = await fillLedger(url);
  await ledger.batch(Array.from({ length: 45 }, (_, n) => ['counter', `${n}`]));
  const page = await open(t, url);
  const races = [
    ['search?q=get', /records\?query=.*get/, 'search?q=put', '#events-said', /^Live tail: 0 events$/],
    ['keys?prefix=cust', /prefix=cust/, 'keys?prefix=coun', '#keys-rows', /^47counter[^/]*$/],
    ['records?at=1', /from=0&to=2/, 'records?at=5', '#records-said', /^0 to 5$/],
    ['record?seq=0', /\/get\/customers/, 'record?seq=3', '#record-value', /^0\s*$/],
    ['streams?after=audit', /after=audit/, 'streams', '#streams-said', /^1 stream$/],
  ];
  for (const [slow, request, quick, selector, text] of races) {
    const { arrived, release } = await hold(page, request);
    await go(page, slow);
    const overtaken = await arrived;
    await Promise.all([page.waitForEvent('requestfailed', (failed) => failed === overtaken), go(page, quick)]);
    release();
    await says(page, selector, text);
  }

  await go(page, 'record?seq=47');
  const { release } = await hold(page, /history\?before=/);
  await page.getByRole('button', { name: 'Older versions' }).dblclick();
  release();
  await page.locator('#record-versions tr').nth(39).waitFor();
  await page.getByRole('button', { name: 'Older versions' }).click();
  await page.locator('#record-older-versions').waitFor({ state: 'hidden' });
  assert.equal(await page.locator('#record-versions tr').count(), 45);
});

test('every screen fits a phone, and lists have their keys’ names', { skip }, async (t) => {
  const { url } = await startNode(t);
  const page = await open(t, url, { hash: '#/streams', viewport: { width: 390, height: 844 } });
  const fits = async (place) => assert.equal(await page.evaluate('document.documentElement.scrollWidth'), 390, place);
  await says(page, '#welcome', 'curl');
  await fits('welcome');
  await fillLedger(url);
  for (const [place, selector, text] of SCREENS) {
    await go(page, place);
    await says(page, selector, text);
    await fits(place);
    if (text === LONG_KEY) assert.ok((await page.locator(`${selector} td`, { hasText: text }).boundingBox()).width > 150, place);
  }
});
