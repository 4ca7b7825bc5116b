// What the dashboard's verdicts say, and its senders, in a browser against real nodes.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';

import { Client } from '../src/node.js';
import { bin, startNode, temporary } from './nodes.js';
import { open, says, skip } from './pages.js';
import { startProxy } from './proxy.js';

const verify = (page) => page.getByRole('button', { name: 'Verify' }).click();

test('another record than the one asked for is red, and what cannot be told is amber', { skip }, async (t) => {
  const node = await startNode(t);
  await new Client(node.url).batch(Array.from({ length: 6 }, (_, n) => [`key${n}`, `value ${n}`]));
  let lie = (_, text) => text;
  const url = await startProxy(t, () => node.url, { change: (path, text) => lie(path, text) });
  const page = await open(t, url);
  const visit = async () => {
    await page.goto(`${url}/ui#/record?seq=4`);
    await page.reload();
  };

  for (const other of [3, 5]) {
    const given = await (await fetch(`${node.url}/api/v1/records/${other}`)).json();
    lie = (path, text) => (path.startsWith('/api/v1/records') ? JSON.stringify({ ...given, records: [{ ...given, value_bytes: 7 }] }) : text);
    await visit();
    await says(page, '#record-verdict [data-state=bad]', `requested record 4, got record ${other}`);
    assert.equal(await page.locator('#record-key').textContent(), '');
    assert.ok(await page.locator('#record-actions').isHidden());
  }

  lie = (_, text) => text;
  await visit();
  await verify(page);
  await says(page, '#record-verdict [data-state=well]', /./);
  const { origin, keys } = await (await fetch(`${node.url}/api/v1/keys`)).json();
  lie = (path, text) => (path === '/api/v1/keys' ? JSON.stringify({ origin, keys, retired: keys }) : text);
  await visit();
  await verify(page);
  await says(page, '#record-verdict [data-state=warned]', /^Cannot tell.*Only a retired key/);

  const cosignature = Buffer.alloc(76);
  cosignature.writeBigUInt64BE(BigInt(Date.UTC(2026, 2, 15, 12) / 1000), 4);
  const note = `${await (await fetch(`${node.url}/checkpoint`)).text()}— example.com/w ${cosignature.toString('base64')}\n`;
  lie = (path, text) => (path === '/api/v1/checkpoints/cosigned' ? JSON.stringify({ checkpoints: [note] }) : text);
  await verify(page);
  await says(page, '#record-verdict [data-state=well]', /The node says that witness example.com\/w cosigned 6 records on 2026-03-1/);

  await page.evaluate('for (const name of Object.keys(localStorage)) localStorage.setItem(name, "")');
  await verify(page);
  await says(page, '#record-verdict [data-state=warned]', /^Cannot tell.*restore it/);
});

test('a verdict names a restore', { skip }, async (t) => {
  const old = await startNode(t);
  await new Client(old.url).put('greeting', 'hello');
  const directory = await temporary(t);
  const scribe = (...flags) => promisify(execFile)(join(bin, 'scribe'), flags);
  await scribe('backup', '--server', old.url, '--to', join(directory, 'copy'));
  await scribe('restore', '--from', join(directory, 'copy'), '--data-dir', join(directory, 'data'));
  const { url } = await startNode(t, { directory });
  const page = await open(t, url);
  await page.getByRole('link', { name: 'Records' }).click();
  await says(page, '#records-rows .own', 'Restore: start of epoch 2');
  await page.getByRole('link', { name: 'greeting' }).click();
  await verify(page);
  await says(page, '#record-verdict [data-state=well]', /The ledger was restored on .*, at record 1: this is epoch 2/);

  // The restore's key is internal.
  await page.getByRole('link', { name: 'Keys', exact: true }).click();
  await says(page, '#keys-said', '1 in all');
  await says(page, '#keys-rows', 'greeting');
  await page.goto(`${url}/ui#/keys?prefix=%00scribe%00`);
  await says(page, '#keys-rows .own', 'Restore: start of epoch 2');
});

test('an unknown key is amber until the user accepts it, and the saved checkpoint stays', { skip }, async (t) => {
  let node = await startNode(t);
  const copies = await temporary(t);
  const scribe = (...flags) => promisify(execFile)(join(bin, 'scribe'), flags);
  const backUp = (name) => scribe('backup', '--server', node.url, '--to', join(copies, name));
  const restore = async (name) => {
    const directory = await temporary(t);
    await scribe('restore', '--from', join(copies, name), '--data-dir', join(directory, 'data'));
    node = await startNode(t, { directory });
  };
  const listed = async () => (await (await fetch(`${node.url}/api/v1/keys`)).json()).keys;
  const write = () => new Client(node.url, { verify: true, state: join(node.directory, 'state.json') }).put('greeting', 'hello');
  await write();
  await backUp('early');
  await write();
  const [first] = await listed();
  const page = await open(t, await startProxy(t, () => node.url), { hash: '#/record?seq=0' });
  await verify(page);
  await says(page, '#record-verdict [data-state=well]', 'trusted on first use');

  const paste = async (key) => {
    await page.getByLabel('New verifier key').fill(key);
    await page.getByRole('button', { name: 'Accept this key' }).click();
  };
  const acceptNewKey = async () => {
    const key = (await listed()).findLast((each) => each !== first);
    await page.reload();
    await verify(page);
    await says(page, '#record-verdict [data-state=warned]', key.split('+', 2).join('+'));
    await paste(first);
    await says(page, '#record-verdict [data-state=warned]', /^Cannot tell.*has no signature from this key/);
    await paste(key);
    await says(page, '#record-verdict [data-state=well]', 'has only grown since this browser last saw it');
  };
  await node.stop();
  await rm(join(node.directory, 'data/signing.key'));
  node = await startNode(t, { directory: node.directory });
  await acceptNewKey();

  await backUp('whole');
  await restore('whole');
  await acceptNewKey();

  await restore('early');
  await page.reload();
  await verify(page);
  await says(page, '#record-verdict [data-state=bad]', 'Verification failed');
  assert.equal(await page.getByLabel('New verifier key').count(), 0);
});

test('a sender is the node’s word and leads to a filter, and digests have names', { skip }, async (t) => {
  const [ann, bob] = ['a'.repeat(40), 'b'.repeat(40)];
  const { url } = await startNode(t, { env: { SCRIBE_SECURITY_AUTH_ENABLED: 'true', SCRIBE_SECURITY_AUTH_API_KEYS: `ann:admin:${ann},bob:admin:${bob}` } });
  await new Client(url, { apiKey: ann }).append('audit', ['one', 'two']);
  await new Client(url, { apiKey: bob }).append('audit', ['three']);
  await fetch(`${url}/api/v1/proofs/streams/audit`, { method: 'POST', headers: { authorization: `Bearer ${ann}` } });
  const page = await open(t, url);
  await page.getByLabel('API key', { exact: true }).fill(ann);
  await page.keyboard.press('Enter');
  await page.getByRole('link', { name: 'Search' }).click();
  await page.getByRole('button', { name: 'Include sender: bob' }).click();
  await says(page, '#events-said', /^Live tail: 1 event$/);
  await says(page, '#events-filters', 'sender is bob');
  await page.locator('#events-rows .excerpt').click();
  await page.getByRole('link', { name: 'Record and proof' }).click();
  await says(page, '#record-sender', 'Sent by bob (reported by the node)');
  await verify(page);
  await says(page, '#record-verdict [data-state=well]', 'Not proven: that bob sent it');

  await page.getByRole('link', { name: 'Records' }).click();
  await says(page, '#records-rows .own', 'Request for a stream digest');
  await page.getByRole('link', { name: 'Digest of stream audit' }).click();
  await says(page, '#record-value', '"stream": "audit"');
  await verify(page);
  await says(page, '#record-verdict [data-state=well]', 'Verified');
});
