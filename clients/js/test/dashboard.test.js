// The dashboard in a browser, as people use it: real nodes, real clicks, and answers that are changed on their way.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { promisify } from 'node:util';

import { Client } from '../src/node.js';
import { startCluster, startNode } from './nodes.js';
import { HOSTILE, open, says, skip } from './pages.js';
import { startProxy } from './proxy.js';

test('keys are found, read and verified, and stay text', { skip }, async (t) => {
  const { url } = await startNode(t);
  const ledger = new Client(url);
  await ledger.batch([['a/1', 'one'], ['a/2', HOSTILE], [HOSTILE, new Uint8Array([0xff, 0, 1])], ['a/1', 'uno'], ['long', 'x'.repeat(3 << 20)], ['a/2', null]]);
  const page = await open(t, url);
  await says(page, '#state', 'Healthy');
  await says(page, '#records', '6');
  await says(page, '#members', url.slice(7));
  const { version, feature_level: level } = await (await fetch(`${url}/api/v1/status`)).json();
  await says(page, '#members [data-name=Version]', `${version}, up to level ${level}`);
  await says(page, '#feature-level', `feature level ${level}`);

  await page.getByRole('link', { name: 'Keys' }).click();
  await says(page, '#keys-said', '3 in all');
  assert.equal(await page.locator('#keys-rows img').count(), 0);
  await says(page, '#keys-rows', '<img src=x onerror=alert(1)>U+202EU+0007');
  // As of record 1 there were two keys.
  await page.getByLabel('As of record').fill('1');
  await page.getByLabel('Prefix').fill('a/');
  await page.keyboard.press('Enter');
  await says(page, '#keys-said', '2 in all');
  await page.getByRole('link', { name: 'a/1' }).click();
  await says(page, '#record-value', 'one');
  await says(page, '#record-versions tr:nth-child(1)', '3');

  await page.getByRole('button', { name: 'Verify' }).click();
  await says(page, '#record-verdict', 'This browser has not seen this ledger before');
  await says(page, '#record-verdict [data-state=well]', 'Verified in this browser');
  await says(page, '#record-verdict', /Not proven: that it is the newest version.*ledger\.key_proofs/);
  await ledger.put('b', 'later');
  await page.reload();
  await page.getByRole('button', { name: 'Verify' }).click();
  await says(page, '#record-verdict [data-state=well]', 'The ledger has only grown since this browser last saw it, with 6 records');

  for (const [seq, shown] of [[1, 'onerror=alert(1)>U+202EU+0007'], [2, 'ff 00 01'], [4, 'the first 64 KiB of 3 MiB'], [5, 'deletes the key']]) {
    await page.goto(`${url}/ui#/record?seq=${seq}`);
    await says(page, '#record', shown);
    await page.getByRole('button', { name: 'Verify' }).click();
    await says(page, '#record-verdict [data-state=well]', `Record ${seq} has this key`);
  }
});

test('a deleted key leads to its history, and a list can be asked for again', { skip }, async (t) => {
  const { url } = await startNode(t);
  const ledger = new Client(url);
  await ledger.batch([['order-1', 'open'], ['order-10', 'open'], ['order-1', null]]);
  const page = await open(t, url, { hash: '#/keys?prefix=order-1' });
  await says(page, '#keys-deleted', 'The key order-1 was deleted by record 2');
  await ledger.put('order-11', 'open');
  await page.getByRole('button', { name: 'List' }).click();
  await says(page, '#keys-said', '2 in all');
  await page.getByRole('link', { name: 'Show its history' }).click();
  await says(page, '#record-versions', /^2deleted.*04 B/);
});

test('an empty ledger gives a command that works, and then shows its event', { skip }, async (t) => {
  const key = 'k'.repeat(40);
  for (const env of [{}, { SCRIBE_SECURITY_AUTH_ENABLED: 'true', SCRIBE_SECURITY_AUTH_API_KEYS: `ops:admin:${key}` }]) {
    const { url } = await startNode(t, { env });
    const [overview, search] = await Promise.all(['overview', 'search'].map((view) => open(t, url, { hash: `#/${view}?key=${key}`, permissions: ['clipboard-read', 'clipboard-write'] })));
    await says(search, '#events-hint', 'There are no events yet');
    await says(search, '#welcome', 'Send your first event');
    await overview.getByRole('button', { name: 'Copy the command' }).click();
    await says(overview, '#welcome-said', 'Copied');
    const command = await overview.evaluate('navigator.clipboard.readText()');
    await promisify(execFile)('sh', ['-c', command], { env: { PATH: process.env.PATH, SCRIBE_API_KEY: key } });
    await says(overview, '#welcome-first', /in the stream audit.*"action":"login"/);
    await says(overview, '#keys-count', /^[1-9]/);
    await says(search, '#events-rows', 'login');
    await search.locator('#welcome').waitFor({ state: 'hidden' });
  }
});

test('key proofs show the newest version, a later one and an absent key, and refuse a lie', { skip }, async (t) => {
  const node = await startNode(t, { env: { SCRIBE_LEDGER_KEY_PROOFS: 'true' } });
  const others = Array.from({ length: 300 }, (_, n) => [`other/${n}`, '']);
  await new Client(node.url).batch([['account', '100'], ['account', '200'], ['gone', 'here'], ['gone', null], ...others]);
  let lie = (_, text) => text;
  const url = await startProxy(t, () => node.url, { change: (path, text) => lie(path, text) });
  const page = await open(t, url);
  const verdict = async (place, state, text) => {
    await page.goto(`${url}/ui#/${place}`);
    await page.reload();
    await page.getByRole('button', { name: 'Verify' }).click();
    await says(page, `.verdict [data-state=${state}]`, text);
  };
  await verdict('record?seq=1', 'well', 'It is the newest version of its key.');
  await verdict('record?seq=0', 'well', 'It is not the newest version: record 1 is');
  await verdict('record?seq=3', 'well', 'so the key is absent');
  await verdict('keys?prefix=never', 'well', 'This exact key is absent: it was never written');
  await verdict('keys?prefix=gone', 'well', 'record 3 deletes it');
  lie = (path, text) => (path.startsWith('/api/v1/kv?') ? '{"items":[],"next_cursor":null}' : text);
  await verdict('keys?prefix=account', 'warned', 'The key has a value, in record 1');
  lie = (path, text) => (path.startsWith('/api/v1/proofs/key/') ? JSON.stringify({ ...JSON.parse(text), runs: [] }) : text);
  await verdict('record?seq=0', 'bad', 'Verification failed');
});

test('records are seen as they come', { skip }, async (t) => {
  const { url } = await startNode(t);
  const ledger = new Client(url);
  const page = await open(t, url);
  await page.getByRole('link', { name: 'Records' }).click();
  await says(page, '#records-said', 'No records yet');
  await ledger.batch(Array.from({ length: 70 }, (_, n) => [`key ${n}`, 'value']));
  await says(page, '#records-rows tr:first-child', 'key 69');
  await page.getByRole('link', { name: 'Older' }).click();
  await says(page, '#records-rows tr:first-child', 'key 39');
  for (const [typed, first] of [['#1,000', 'key 69'], ['12', 'key 12']]) {
    await page.getByLabel('From record').fill(typed);
    await page.keyboard.press('Enter');
    await says(page, '#records-rows tr:first-child', first);
  }
  await page.getByRole('link', { name: 'Live tail' }).click();
  await ledger.put('last', 'value');
  await says(page, '#records-rows tr:first-child', 'last');
});

test('a record that was changed on its way is refused', { skip }, async (t) => {
  const node = await startNode(t);
  await new Client(node.url).batch([['honest', 'value'], ['account', '100'], ['account', '200']]);
  let isLying = false;
  const pages = (path) => (isLying && path.startsWith('/get/account') ? { type: 'application/octet-stream', text: '999' } : undefined);
  const url = await startProxy(t, () => node.url, { pages });
  const page = await open(t, url);
  const verdict = async (seq, state, text) => {
    await page.goto(`${url}/ui#/record?seq=${seq}`);
    await page.getByRole('button', { name: 'Verify' }).click();
    await says(page, `#record-verdict [data-state=${state}]`, text);
  };
  await verdict(2, 'well', 'Verified');
  isLying = true;
  await verdict(0, 'well', 'Verified');
  await verdict(1, 'bad', 'Verification failed');
  await says(page, '#record-value', '999');
  const [evidence] = await Promise.all([page.waitForEvent('download'), page.getByRole('link', { name: 'Save the evidence' }).click()]);
  assert.equal(evidence.suggestedFilename(), 'evidence.json');
});

test('a node that asks for keys is shown one, which only its tab keeps', { skip }, async (t) => {
  const [key, narrow] = ['k'.repeat(40), 'n'.repeat(40)];
  const env = { SCRIBE_SECURITY_AUTH_ENABLED: 'true', SCRIBE_SECURITY_AUTH_API_KEYS: `ops:admin:${key},app:read-only@greet:${narrow}` };
  const { url } = await startNode(t, { env });
  await new Client(url, { apiKey: `${key}\n` }).put('greeting', 'hello');
  const page = await open(t, url);
  await page.getByLabel('API key', { exact: true }).fill('wrong');
  await page.keyboard.press('Enter');
  await says(page, '#key:has([aria-invalid=true])', /The API key was refused\s+unknown API key/);
  await page.getByLabel('API key', { exact: true }).fill(narrow);
  await page.getByRole('button', { name: 'Sign in' }).click();
  // It reads, and may not see how the node is.
  await says(page, 'nav [aria-current]', 'Search');
  await page.getByRole('link', { name: 'Keys' }).click();
  await says(page, '#keys-said', '1 in all');
  await page.getByLabel('Prefix').fill('other');
  await page.keyboard.press('Enter');
  await says(page, '#keys-said', 'only keys that begin with greet');
  await page.getByLabel('Prefix').fill('greet');
  await page.keyboard.press('Enter');
  await page.getByRole('link', { name: 'greeting' }).click();
  await says(page, '#record-value', 'hello');
  assert.ok(await page.locator('#record-verify').isHidden());
  await page.getByRole('button', { name: 'API key…' }).click();
  await page.getByLabel('API key', { exact: true }).fill(key);
  await page.keyboard.press('Enter');
  await says(page, '#state', 'Healthy');
  const kept = await page.evaluate('JSON.stringify([{ ...localStorage }, document.cookie, location.href])');
  assert.ok(!kept.includes(key) && !kept.includes(narrow), kept);
  await page.getByRole('button', { name: 'Sign out' }).click();
  await says(page, '#key-why', 'authentication required');
});

test('behind a sign-in proxy, an ended session offers to sign in again, and a denial gives its reason', { skip }, async (t) => {
  const node = await startNode(t);
  const me = { authentication: true, name: 'oidc:auditor@example.com', grants: 'read-only+monitor' };
  const page = await open(t, await startProxy(t, () => node.url, { change: (path, text) => (path.endsWith('/access/me') ? JSON.stringify(me) : text) }));
  await says(page, '#who', `leader · ${me.name}`);
  assert.ok(await page.locator('#key-change').isHidden());
  // This is how oauth2-proxy refuses.
  await page.route('**/api/**', (route) => route.fulfill({ status: 401, json: {} }));
  await page.locator('#session').getByRole('button', { name: 'Cancel' }).click();
  await says(page, '#warnings .todo', 'Sign in again.');
  await page.getByRole('link', { name: 'Streams' }).click();
  await says(page, '#streams', 'your session has ended');
  await page.getByRole('button', { name: 'Sign in again' }).click();
  // After the reload the page has no name, and the refusal no reason.
  await says(page, '#key-why', 'HTTP 401');

  await page.route('**/api/**', (route) => route.fulfill({ status: 403, json: { detail: 'none of your groups has a grant' } }));
  await page.reload();
  await says(page, '#trouble', /^Access denied: none of your groups has a grant\.$/);
  assert.equal(await page.locator('header button:visible, nav a:visible').count(), 0);
});

test('a public status needs no key', { skip }, async (t) => {
  const { url } = await startNode(t, { env: { SCRIBE_SECURITY_AUTH_ENABLED: 'true', SCRIBE_SECURITY_AUTH_PUBLIC: 'metrics' } });
  const page = await open(t, url);
  await says(page, '#who', 'Node 1');
  await page.getByRole('link', { name: 'Search' }).click();
  await says(page, '#key-why', 'authentication required');
});

test('the last hour is drawn, and read at any moment of it', { skip }, async (t) => {
  const node = await startNode(t);
  const hour = {
    every_ms: 10_000,
    age_ms: 0,
    records: [0, 50_000, 20_000],
    reads: { count: [1, 2, 3], us_p50: [1, 1, 1], us_p99: [900, 900, 900] },
    writes: { count: [1, 2, 3], us_p50: [1, 1, 1], us_p99: [2_000, 7_000, 3_000] },
    errors: [0, 0, 0],
  };
  const change = (path, text) => {
    if (path !== '/api/v1/metrics/hour') return text;
    // It is what the node gives, with other numbers.
    assert.deepEqual(Object.keys(JSON.parse(text)), Object.keys(hour));
    return JSON.stringify(hour);
  };
  const page = await open(t, await startProxy(t, () => node.url, { change }));
  const written = page.locator('#hour figure').first();
  await written.filter({ hasText: '2,000/s' }).filter({ hasText: 'peak 5,000/s' }).waitFor();
  await written.press('ArrowLeft');
  await written.filter({ hasText: '5,000/s, 10 s ago' }).waitFor();
  await says(page, '#hour figure', 'peak 7 ms');
  assert.match(await written.locator('path').first().getAttribute('d'), /^M0.0 .*L180.0 .*L360.0 /);
  assert.match(await written.locator('.axis').textContent(), /^(\d\d:\d\d:\d\d){3}$/);
});

test('any node shows all members, and which of them is dead', { skip }, async (t) => {
  const nodes = await startCluster(t);
  await nodes[2].stop('SIGKILL');
  const page = await open(t, nodes[1].url);
  await says(page, '#members-rows [data-state=bad]', nodes[2].url.slice(7));
  await says(page, '#warnings', 'Node 3 is down');
  assert.equal(await page.locator('#members-rows [data-state=well]').count(), 2);
  await says(page, '#state', '1 warning');
  await says(page, '#quorum[data-state=bad]', 'one more failure will stop writes');
});
