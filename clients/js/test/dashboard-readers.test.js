// What support, customers and auditors do in the dashboard, without a query language.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { generateKeyPairSync, sign } from 'node:crypto';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { gunzipSync } from 'node:zlib';

import { Client } from '../src/node.js';
import { bin, startNode, temporary } from './nodes.js';
import { HOSTILE, open, says, skip } from './pages.js';
import { startProxy } from './proxy.js';

/** 1,200 events that kube-apiserver 1.34 wrote under scripted traffic. */
const AUDIT_LOG = new URL('kubernetes-audit.ndjson.gz', import.meta.url);
const [ADMIN, READER] = ['k'.repeat(40), 'r'.repeat(40)];
const AUTH = { SCRIBE_SECURITY_AUTH_ENABLED: 'true', SCRIBE_SECURITY_AUTH_API_KEYS: `ops:admin:${ADMIN},support:read-only:${READER}` };

const box = (page) => page.getByLabel('Text or LogQL');
const button = (page, name) => page.getByRole('button', { name }).first();
const field = (page, name) => page.locator(`[data-field="${name}"]`);
const column = (page, name) => page.locator(`td[data-name="${name}"]`).allTextContents();

/** Does something that starts a search, and waits for its end. */
async function searched(page, act) {
  const asked = page.waitForRequest(/\/api\/v1\/streams/);
  await Promise.all([asked, act()]);
  await page.locator('#events-running').waitFor({ state: 'hidden' });
}

async function downloaded(page, format) {
  const [file] = await Promise.all([page.waitForEvent('download'), button(page, `Download ${format}`).click()]);
  return readFile(await file.path(), 'utf8');
}

/** Collects the requests that the node refuses. */
function refusalsOf(page) {
  const refused = [];
  page.on('response', (response) => [401, 403].includes(response.status()) && refused.push(response.url()));
  return refused;
}

// The steps are those of "Answer questions" in docs/customers.md.
test('a reader answers four questions about a Kubernetes audit log', { skip }, async (t) => {
  const { url, directory } = await startNode(t, { env: AUTH });
  const day = gunzipSync(await readFile(AUDIT_LOG)).toString();
  const log = day + day.replaceAll('2026-12-26T', '2026-12-25T');
  const events = log.trim().split('\n').map((line) => JSON.parse(line));
  const scribe = (...args) => promisify(execFile)(join(bin, 'scribe'), ['--server', url, ...args], { cwd: directory, env: { HOME: directory, SCRIBE_API_KEY: ADMIN } });
  await writeFile(join(directory, 'audit.ndjson'), log);
  await scribe('streams', 'set', 'kubernetes', '--time-field', 'stageTimestamp');
  await scribe('import', '--stream', 'kubernetes', 'audit.ndjson');
  const page = await open(t, url, { hash: `#key=${READER}`, timezoneId: 'Europe/Berlin' });
  const refusals = refusalsOf(page);
  await says(page, '#histogram-reading', '2,400 matching events');
  const find = (text) => searched(page, () => box(page).fill(text).then(() => box(page).press('Enter')));
  const startOver = () => searched(page, () => page.getByRole('link', { name: 'Search' }).click());
  const include = async (name, value) => {
    await field(page, name).locator('summary').click();
    await searched(page, () => field(page, name).getByRole('link', { name: value, exact: true }).click());
  };

  // What did this user do that day?
  await find(' dev-03 ');
  await include('user.username', 'dev-03');
  await page.getByLabel('Happened').selectOption('On one day');
  await page.getByLabel('Day (local time)').fill('2026-12-25');
  await searched(page, () => page.getByLabel('Oldest first').check());
  await searched(page, () => page.reload());
  assert.equal(await page.locator('.values ol').count(), 1, 'only the open field is counted');
  const ofUser = events.filter(({ user, stageTimestamp }) => user.username === 'dev-03' && stageTimestamp.startsWith('2026-12-25'));
  assert.deepEqual(await column(page, 'verb'), ofUser.sort((one, other) => one.stageTimestamp.localeCompare(other.stageTimestamp)).map(({ verb }) => verb));
  await searched(page, () => button(page, 'Exclude verb: get').click());
  assert.deepEqual([(await column(page, 'verb')).includes('get'), await page.locator('#events-warnings').textContent()], [false, '']);

  // Who deleted this object?
  const deletion = events.find(({ verb, user }) => verb === 'delete' && user.username.startsWith('dev-'));
  await startOver();
  await find(deletion.objectRef.name);
  await include('verb', 'delete');
  await include('objectRef.name', deletion.objectRef.name);
  assert.deepEqual(new Set(await column(page, 'user.username')), new Set([deletion.user.username]));

  // Which calls were refused most often?
  const refused = events.filter(({ responseStatus }) => responseStatus?.code === 403).map(({ requestURI }) => requestURI);
  const timesOf = (uri) => refused.filter((other) => other === uri).length;
  const [most] = refused.toSorted().sort((one, other) => timesOf(other) - timesOf(one));
  await startOver();
  await include('responseStatus.code', '403');
  await field(page, 'requestURI').locator('summary').click();
  assert.equal(await field(page, 'requestURI').locator('li').first().textContent(), `${most}${timesOf(most)}`);

  // Can I have that as a spreadsheet?
  await page.getByLabel('Show userAgent as a column').check();
  const [names, ...rows] = (await downloaded(page, 'CSV')).trim().split('\n').map((row) => JSON.parse(`[${row}]`));
  assert.deepEqual(names, ['happened', ...(await page.locator('#events-head th').allTextContents()).slice(1)]);
  assert.deepEqual([names.at(-1), ...rows.map((row) => row[names.indexOf('requestURI')]).sort()], ['userAgent', ...refused.sort()]);
  assert.deepEqual(refusals, []);
});

test('cells, suggestions and files keep text as text, by keyboard too', { skip }, async (t) => {
  const node = await startNode(t);
  const odd = `{"user":${JSON.stringify(HOSTILE)},\n"id":12345678901234567890,"tags":[" =1+1","Jos\\u00e9 \\"J\\""]}`;
  const usual = Array.from({ length: 5_001 }, (_, n) => `{"user":"ann","id":-${n}}`);
  await new Client(node.url).append('app', [new Uint8Array([255]), 'plain', ...usual, odd]);
  let isBroken = false;
  const change = (path, text) => (isBroken && path.includes('&to=') ? '{}' : text);
  const page = await open(t, await startProxy(t, () => node.url, { change }), { hash: '#/search?columns=user,id,tags[*]' });
  await says(page, '#events-rows tr', '<img src=x onerror=alert(1)>U+202EU+000712345678901234567890 =1+1José "J"');

  const [csv] = await Promise.all([downloaded(page, 'CSV'), page.waitForRequest((request) => request.headers()['scribe-purpose'] === 'export')]);
  const rows = csv.split('\n').map((row) => row.replace(/^"[^"]*Z",/, ''));
  assert.deepEqual([rows.length, ...rows.slice(0, 3)], [5_006, '\ufeff"arrived","user","id","tags[*]"', `"${HOSTILE}","'12345678901234567890","' =1+1,José ""J"""`, '"ann","-5000",""']);
  assert.equal(await downloaded(page, 'NDJSON'), [odd.replace('\n', ' '), ...usual.toReversed(), '{"value":"plain"}', '{"value_b64":"/w=="}', ''].join('\n'));
  isBroken = true;
  await button(page, 'Download CSV').click();
  await says(page, '#download-said', 'Nothing was saved');
  isBroken = false;

  const press = async (...keys) => {
    for (const key of keys) await page.keyboard.press(key);
  };
  await page.locator('.opener').first().focus();
  await searched(page, () => press('ArrowDown', 'ArrowRight', 'ArrowRight', 'Enter'));
  await says(page, '#events-filters', 'user is not ann');
  await press('/', ...'use', 'ArrowDown', 'Enter');
  await says(page, '#events-suggestions', 'user is <img');
  await searched(page, () => press('ArrowDown', 'Enter'));
  await says(page, '#histogram-reading', /^1 matching event/);
  await searched(page, () => press(...'| i', 'ArrowDown', 'Tab', '=', 'ArrowDown', 'Tab', 'Enter'));
  assert.equal(await box(page).inputValue(), '| json | id="12345678901234567890"');
  await searched(page, () => button(page, 'Edit as LogQL').click());
  await says(page, '#histogram-reading', /^1 matching event/);
  assert.equal(await page.locator('main img, .chip').count(), 0);
});

test('a customer follows a link with a token, and is refused nothing until it expires', { skip }, async (t) => {
  const { publicKey, privateKey } = generateKeyPairSync('ed25519');
  const jwks = join(await temporary(t), 'jwks.json');
  await writeFile(jwks, JSON.stringify({ keys: [publicKey.export({ format: 'jwk' })] }));
  const claims = { iss: 'shop', aud: 'scribe', sub: 'acme', exp: Math.floor(Date.now() / 1_000) + 3_600, roles: ['read-only@acme/'] };
  const signed = [{ alg: 'EdDSA' }, claims].map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.');
  const token = `${signed}.${sign(null, Buffer.from(signed), privateKey).toString('base64url')}`;
  const { url } = await startNode(t, { env: { ...AUTH, SCRIBE_SECURITY_AUTH_JWKS_PATH: jwks, SCRIBE_SECURITY_AUTH_ISSUER: 'shop', SCRIBE_SECURITY_AUTH_AUDIENCE: 'scribe' } });
  for (const stream of ['acme', 'other']) await new Client(url, { apiKey: ADMIN }).append(stream, [`{"user":"of ${stream}"}`]);
  const page = await open(t, url, { hash: `#key=${READER}` });
  const refusals = refusalsOf(page);
  await says(page, '#events-rows', 'of other');
  await page.evaluate(`location.hash = '#key=${token}&columns=user'`);
  await says(page, '#who', 'jwt:acme');
  assert.equal(page.url(), `${url}/ui#/search?columns=user`);
  await page.reload();
  await page.waitForResponse((response) => response.request().headers()['scribe-purpose'] === 'tail');
  assert.deepEqual([await column(page, 'user'), await page.locator('nav a:visible').allTextContents()], [['of acme'], ['Search', 'Streams', 'Keys']]);
  await page.locator('.opener').click();
  for (const [name, selector] of [['Record and proof', '#record-value'], ['Keys', '#keys-rows'], ['Streams', '#streams-rows'], ['Search', '#events-rows']]) {
    await page.getByRole('link', { name, exact: true }).click();
    await says(page, selector, 'acme');
  }
  assert.deepEqual(refusals, []);

  await says(page, '#events-said', 'is paused while an event is open');
  await page.route('**/api/v1/records?*', (route) => route.fulfill({ status: 401, json: { detail: 'the token has expired' } }));
  await page.locator('.opener').click();
  await says(page, '#key-why', 'expired');
  await button(page, 'Cancel').click();
  await page.getByRole('link', { name: 'Streams' }).click();
  await says(page, '#streams-said', 'expired');
  assert.equal(refusals.length, 1);
});
