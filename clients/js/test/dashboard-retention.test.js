// The dashboard beside a policy, expired events and erased values, in a browser against a real node.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';

import { Client } from '../src/node.js';
import { startNode } from './nodes.js';
import { HOSTILE, open, says, skip } from './pages.js';
import { startProxy } from './proxy.js';

const [ADMIN, TENANT, CUSTOMER] = ['a', 't', 'c'].map((letter) => letter.repeat(40));
const env = {
  SCRIBE_LEDGER_DIGEST_SECS: '1',
  SCRIBE_LEDGER_RETENTION: 'true',
  SCRIBE_LEDGER_RETENTION_NOTICE_SECS: '0',
  SCRIBE_LEDGER_RETENTION_CHECK_SECS: '1',
  SCRIBE_SECURITY_AUTH_ENABLED: 'true',
  SCRIBE_SECURITY_AUTH_API_KEYS: `ann:admin:${ADMIN},tom:read-only@audit/:${TENANT},cat:evidence@logs/+evidence@audit/:${CUSTOMER}`,
};

test('removed records show as removed, and only a reader of everything sees the policy', { skip, timeout: 90_000 }, async (t) => {
  const { url } = await startNode(t, { env });
  const call = async (method, path, body) => {
    const headers = { authorization: `Bearer ${ADMIN}`, 'content-type': 'application/json' };
    const answer = await fetch(`${url}/api/v1/${path}`, { method, headers, body: body && JSON.stringify(body) });
    assert.ok(answer.ok, await answer.clone().text());
    return answer.json();
  };
  const ledger = new Client(url, { apiKey: ADMIN });
  await ledger.append('logs', Array.from({ length: 40 }, (_, n) => `line ${n}`));
  const { seq: kept } = await ledger.append('audit', ['kept', 'a secret']);
  const { seq: old } = await ledger.put('password', 'a secret');
  await ledger.put('password', 'new');
  await call('POST', 'seal');
  await call('PUT', 'retention', { rules: [{ streams: 'logs', keep_secs: 1 }], holds: [{ name: '<b>case</b>', streams: 'billing' }], reason: HOSTILE });
  const { id } = await call('POST', 'erasures', { seqs: [kept + 1, old], reason: HOSTILE });
  const isDone = ({ state, expired, open_erasures: requests }) => state === 'done' && expired.logs > 0 && requests.length === 0;
  while (!isDone(await call('GET', 'retention'))) await sleep(50, undefined, { signal: t.signal });

  const page = await open(t, url, { hash: `#key=${ADMIN}` });
  const visit = (place) => page.goto(`${url}/ui#/${place}`);
  await page.getByRole('link', { name: 'Retention' }).click();
  await says(page, '#retention-body', /by ann.*Reason: <img src=x onerror=alert\(1\)>U\+202E/);
  await says(page, '#retention-rules', 'logs1 second0 events in logs');
  await says(page, '#retention-holds', 'billing<b>case</b>no stream');
  await says(page, '#retention-body', 'the hold <b>case</b> on billing covers no stream');
  await says(page, '#retention-erasures', `${id}erased2`);

  await visit('streams');
  await says(page, '#streams-rows', 'logs all events have expired');
  await visit('search?stream=logs');
  await says(page, '#events-hint', 'or its events have expired');
  await visit('records?at=35');
  await says(page, '#records-said', '6 to 35; expired events are left out');
  await visit(`records?at=${old}`);
  await says(page, '#records-rows', 'passworderased');
  await visit('record?seq=3');
  await says(page, '#record-verdict', 'The node says that the event has expired');
  for (const [seq, value] of [[kept, 'kept'], [old, `erasedThe node refers to request ${id}`]]) {
    await visit(`record?seq=${seq}`);
    await says(page, '#record-value', value);
    await page.getByRole('button', { name: 'Verify' }).click();
    await says(page, '#record-verdict [data-state=well]', `Record ${seq} has this key`);
  }
  await says(page, '#record-verdict strong', 'Verified in this browser, except for the value');
  await says(page, '#record-versions tr:last-child', 'erased');

  const tenant = await open(t, url, { hash: `#/retention?key=${TENANT}` });
  await says(tenant, '#events-said', 'Live tail: 1 event');
  assert.equal(await tenant.getByRole('link', { name: 'Retention' }).count(), 0);
  assert.doesNotMatch(await tenant.evaluate('performance.getEntriesByType("resource").map(({ name }) => name).join()'), /v1\/(?:retention|erasures)/);
  await tenant.goto(`${url}/ui#/record?seq=${kept + 1}`);
  await says(tenant, '#record-verdict', `was erased by request ${id}`);

  let lie = (_, text) => text;
  const proxy = await startProxy(t, () => url, { change: (path, text) => lie(path, text) });
  const customer = await open(t, proxy, { hash: `#key=${CUSTOMER}` });
  const refused = [];
  customer.on('response', (response) => response.status() === 403 && refused.push(new URL(response.url()).pathname));
  const verify = async (seq, state, text) => {
    await customer.goto(`${proxy}/ui#/record?seq=${seq}`);
    await says(customer, '#record-about', 'written');
    await says(customer, '#record-title', `Record ${seq}`);
    await customer.getByRole('button', { name: 'Verify' }).click();
    await says(customer, `#record-verdict [data-state=${state}]`, text);
  };
  await call('PUT', 'retention', { rules: [{ streams: 'logs', keep_secs: 86_400 }], holds: [], reason: 'the next event has to stay' });
  const { seq: fresh } = await ledger.append('logs', ['behind the expired events']);
  await verify(fresh, 'well', /^Verified in this browserRecord.*recorded ann as its sender.*Taken on trust/);
  await verify(kept, 'well', 'consistent with the one that this browser saved');
  await verify(kept + 1, 'warned', /^Verified only in part: the value is missing.*could be withholding it/);
  assert.deepEqual(refused.filter((path) => path !== `/api/v1/records/${kept + 1}`), []);
  lie = (path, text) => (path.startsWith('/api/v1/records/') ? text.replace('"ann"', '"eve"') : text);
  await verify(kept, 'bad', 'has another sender');
});

test('a released hold stays listed during the notice', { skip, timeout: 60_000 }, async (t) => {
  const { url } = await startNode(t, { env: { SCRIBE_LEDGER_RETENTION: 'true' } });
  for (const holds of [[{ name: '<b>case</b>', streams: 'billing' }], []]) {
    const body = JSON.stringify({ rules: [], holds, reason: 'a lawsuit' });
    const answer = await fetch(`${url}/api/v1/retention`, { method: 'PUT', headers: { 'content-type': 'application/json' }, body });
    assert.ok(answer.ok, await answer.text());
  }
  const page = await open(t, url, { hash: '#/retention' });
  await says(page, '#retention-released', 'billing<b>case</b>');
});
