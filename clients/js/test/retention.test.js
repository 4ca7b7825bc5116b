// Reads beside expired events and erased values, on one node that has removed both.

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';

import { Client, Erased, Expired, VerificationError } from '../src/node.js';
import { all, startNode, temporary } from './nodes.js';
import { startProxy } from './proxy.js';

const [ADMIN, TENANT] = ['the-long-key-of-the-admin', 'the-long-key-of-a-tenant'];
const SETTINGS = {
  SCRIBE_LEDGER_RETENTION: 'true',
  SCRIBE_LEDGER_RETENTION_NOTICE_SECS: '0',
  SCRIBE_LEDGER_RETENTION_CHECK_SECS: '1',
  SCRIBE_SECURITY_AUTH_ENABLED: 'true',
  SCRIBE_SECURITY_AUTH_API_KEYS: `ops:admin:${ADMIN},app:read-only@audit/+proofs:${TENANT}`,
};

const hashOf = (value) => createHash('sha256').update(value).digest('hex');

/** The text of each record, or the request and the hash of its mark. */
const shown = async (records, count) =>
  (await all(records, count)).map(({ text, erased }) => (erased ? [erased.request, Buffer.from(erased.valueSha256).toString('hex')] : text));

async function startLedger(t, env) {
  const { url } = await startNode(t, { env: { ...SETTINGS, ...env } });
  const state = join(await temporary(t), 'state.json');
  const connect = (options, server = url) => new Client(server, { apiKey: ADMIN, ...(options.verify && { state }), ...options });
  const call = async (method, path, body) => {
    const headers = { authorization: `Bearer ${ADMIN}`, 'content-type': 'application/json' };
    const answer = await fetch(`${url}/api/v1/${path}`, { method, headers, body: body && JSON.stringify(body) });
    assert.ok(answer.ok, `${path}: ${answer.status}`);
    return answer.json();
  };
  /** Gives the request's id once all that is due is removed. */
  const erase = async (seqs) => {
    const { id } = await call('POST', 'erasures', { seqs, reason: 'a leak' });
    for (;;) {
      const { state: progress, open_erasures: open, next } = await call('GET', 'retention');
      if (progress === 'done' && open.length === 0 && next.length === 0) return id;
      await sleep(50, undefined, { signal: t.signal });
    }
  };
  return { url, connect, call, erase };
}

test('reads beside removed records', { timeout: 120_000 }, async (t) => {
  const { url, connect, call, erase } = await startLedger(t);
  const reader = connect({ verify: true });
  await reader.append('early', ['first']);
  const { seq: logs } = await reader.append('logs', Array(100).fill('line'));
  const absent = connect({ verify: true, state: join(await temporary(t), 'old.json') });
  await absent.checkpoint();
  await reader.append('logs', Array(200).fill('line'));
  await reader.append('early', ['second']);
  const { seq: start } = await reader.append('audit', ['before', 'secret', 'after']);
  const { seq: password } = await reader.batch([['password', 'old'], ['password', 'new']]);
  assert.equal((await all(reader.events('logs'))).length, 300);
  // Events expire only once a digest covers them.
  await all(connect({ verify: true, digests: true }).events('logs'), 1);
  await call('POST', 'seal', {});
  await call('PUT', 'retention', { rules: [{ streams: 'logs', keep_secs: 1 }], holds: [], reason: 'a second is enough' });
  const request = await erase([start + 1, password]);
  const [events, old, end] = [['before', [request, hashOf('secret')], 'after'], [request, hashOf('old')], start + 3];

  for (const mode of [{}, { verify: true }, { verify: true, digests: true }]) {
    const client = connect(mode);
    await t.test(`an erased value is shown with its request: ${JSON.stringify(mode)}`, async () => {
      for (const page of [1, 1_000]) assert.deepEqual(await shown(client.events('audit', { start, end, page })), events);
      assert.deepEqual(await shown(client.follow('audit', { start }), 3), events);
      assert.deepEqual(await shown(client.follow('audit', { start, contains: 'after' }), 2), events.slice(1));
      assert.deepEqual(await shown(client.history('password')), ['new', old]);
      assert.deepEqual(await shown(client.watch('pass', { start }), 2), [old, 'new']);
      assert.deepEqual((await shown(client.watch('', { start }), 5)).filter(Array.isArray), [events[1], old]);
      await assert.rejects(client.get('password', { at: password }), Erased);
    });

    await t.test(`expired events throw their own error: ${JSON.stringify(mode)}`, async () => {
      await assert.rejects(all(client.events('logs', { start: logs + 1, end })), Expired);
      await assert.rejects(all(client.follow('logs', { start: logs }), 1), Expired);
      if (mode.verify) await assert.rejects(all(client.events('logs', { end })), Expired);
      else assert.deepEqual(await all(client.events('logs')), []);
      const { expiredBefore } = (await all(client.streams())).find(({ name }) => name === 'logs');
      assert.deepEqual(await all(client.events('logs', { start: expiredBefore, end: request })), []);
    });
  }

  await t.test('kept records are proven beside expired ones', async () => {
    const client = connect({ verify: true });
    assert.deepEqual(await shown(client.search('{stream=~"early|audit"}')), ['first', 'second', 'before', 'after']);
    await assert.rejects(all(client.events('early')), { name: 'Expired', message: /digests: true/ });
    assert.deepEqual(await shown(connect({ verify: true, digests: true }).events('early', { end })), ['first', 'second']);
  });

  await t.test('a tile from before the expiry shows no omission', () => assert.rejects(all(reader.events('logs')), Expired));

  await t.test('a checkpoint among expired events is no fork', () => assert.rejects(absent.checkpoint(), { name: 'Expired', message: /new state/ }));

  await t.test('a key with a prefix reads past an erasure by digests', async () => {
    await assert.rejects(all(connect({ verify: true, apiKey: TENANT }).events('audit', { start, end })), Erased);
    assert.deepEqual(await shown(connect({ verify: true, digests: true, apiKey: TENANT }).events('audit', { start, end })), events);
  });

  await t.test('a forged mark is refused', async (t) => {
    let erased;
    const change = (path, text) => {
      const page = path.startsWith('/api/v1/records?') ? JSON.parse(text) : {};
      return page.records ? JSON.stringify({ ...page, records: [{ ...page.records[0], value: null, erased }] }) : text;
    };
    const proxy = await startProxy(t, () => url, { change });
    const forgeries = [[start, request, 'before', /does not name it/], [start + 1, password + 1, 'secret', /no request/], [start + 1, request, 'other', /differ|page/]];
    for (const [seq, named, value, why] of forgeries) {
      erased = { request: named, value_sha256: hashOf(value) };
      for (const digests of [false, true]) {
        const read = all(connect({ verify: true, digests }, proxy).events('audit', { start: seq, end: seq + 1 }));
        await assert.rejects(read, (error) => error instanceof VerificationError && why.test(error.why));
      }
    }
  });
});

test('a complete history has its erased versions', { timeout: 120_000 }, async (t) => {
  const { connect, erase } = await startLedger(t, { SCRIBE_LEDGER_KEY_PROOFS: 'true' });
  const client = connect({ verify: true, complete: true });
  const { seq } = await client.batch([['password', 'old'], ['password', 'new']]);
  const request = await erase([seq]);
  assert.deepEqual(await shown(client.history('password')), ['new', [request, hashOf('old')]]);
  await assert.rejects(client.get('password', { at: seq }), Erased);
});
