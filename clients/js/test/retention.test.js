// Reads beside expired events and erased values, on one node that has removed both.

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';

import { Client, Erased, Expired, VerificationError } from '../src/node.js';
import { all, startNode, temporary } from './nodes.js';
import { startProxy } from './proxy.js';

const [ADMIN, TENANT, CUSTOMER] = ['the-long-key-of-the-admin', 'the-long-key-of-a-tenant', 'the-long-key-of-a-customer'];
const SETTINGS = {
  SCRIBE_LEDGER_RETENTION: 'true',
  SCRIBE_LEDGER_RETENTION_NOTICE_SECS: '0',
  SCRIBE_LEDGER_RETENTION_CHECK_SECS: '1',
  SCRIBE_SECURITY_AUTH_ENABLED: 'true',
  SCRIBE_SECURITY_AUTH_API_KEYS: `ops:admin:${ADMIN},app:read-only@audit/+proofs:${TENANT},acme:evidence@acme/:${CUSTOMER}`,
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
  const erase = async (seqs, hasExpiry = true) => {
    const { id } = await call('POST', 'erasures', { seqs, reason: 'a leak' });
    for (;;) {
      const { state: progress, open_erasures: open, next } = await call('GET', 'retention');
      if (progress === 'done' && open.length === 0 && !(hasExpiry && next.length > 0)) return id;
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
      for (const records of [client.events('audit', { start, end }), client.history('password')]) {
        assert.equal((await all(records))[1].erased.isProven, Boolean(mode.verify));
      }
    });

    await t.test(`expired events throw their own error: ${JSON.stringify(mode)}`, async () => {
      await assert.rejects(all(client.events('logs', { start: logs + 1, end })), Expired);
      await assert.rejects(all(client.follow('logs', { start: logs }), 1), Expired);
      if (mode.verify) await assert.rejects(all(client.events('logs', { end })), { name: 'Expired', isProven: Boolean(mode.digests) });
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
    const forgeries = [[start, request, 'before', /does not list the record/], [start + 1, password + 1, 'secret', /not an erasure request/], [start + 1, request, 'other', /differ|page/]];
    for (const [seq, named, value, why] of forgeries) {
      erased = { request: named, value_sha256: hashOf(value) };
      for (const digests of [false, true]) {
        const read = all(connect({ verify: true, digests }, proxy).events('audit', { start: seq, end: seq + 1 }));
        await assert.rejects(read, (error) => error instanceof VerificationError && why.test(error.why));
      }
    }
  });
});

test('a customer reads an expiring stream, and is told what is only claimed', { timeout: 120_000 }, async (t) => {
  const { url, connect, call, erase } = await startLedger(t);
  const admin = connect({});
  const keep = (secs) => call('PUT', 'retention', { rules: [{ streams: 'acme', keep_secs: secs }], holds: [], reason: 'a contract' });
  const { seq: first } = await admin.append('acme', ['old', 'old']);
  const { seq: foreign } = await admin.append('rival', ['one', 'two']);
  await call('POST', 'proofs/streams/acme');
  await call('POST', 'seal', {});
  await keep(1);
  await erase([foreign]);
  await keep(86_400);
  const { seq } = await admin.append('acme', ['before', 'secret', 'after']);
  const request = await erase([seq + 1], false);
  const events = ['before', [request, hashOf('secret')], 'after'];

  for (const [apiKey, isProven] of [[ADMIN, true], [CUSTOMER, false]]) {
    await t.test(`the removals are ${isProven ? 'proven to an admin' : 'claims to a customer'}`, async (t) => {
      // A second client has to tie the digest to the checkpoint that the first has saved.
      const state = join(await temporary(t), 'state.json');
      const expired = await all(connect({ verify: true, digests: true, apiKey, state }).events('acme')).catch((error) => error);
      assert.deepEqual([expired.name, expired.isProven, expired.message.startsWith('only the server says')], ['Expired', isProven, !isProven]);
      assert.ok(first < expired.before && expired.before <= seq);
      const read = await all(connect({ verify: true, digests: true, trustErasures: !isProven, apiKey, state }).events('acme', { start: expired.before }));
      assert.deepEqual([await shown(read), read[1].erased.isProven, read[0].sender], [events, isProven, 'ops']);
    });
  }

  await t.test('a customer still gets nothing of other streams', async () => {
    for (const path of ['checkpoint', `api/v1/proofs/inclusion/${seq}`, `api/v1/records/${request}`, 'api/v1/proofs/streams/rival']) {
      assert.equal((await fetch(`${url}/${path}`, { headers: { authorization: `Bearer ${CUSTOMER}` } })).status, 403, path);
    }
  });

  await t.test('a true expiry does not excuse later events', async (t) => {
    const headers = (path) => (path.startsWith('/api/v1/records?') ? { 'scribe-expired-before': `${seq + 1}` } : {});
    const proxy = await startProxy(t, () => url, { headers });
    await assert.rejects(all(connect({ verify: true, digests: true }, proxy).events('acme', { end: seq + 1 })), { name: 'Expired', before: seq + 1, isProven: false });
  });

  await t.test('an erasure that is dated ahead is only claimed', async (t) => {
    const now = Date.now();
    t.mock.method(Date, 'now', () => now - 3_600_000);
    const read = all(connect({ verify: true, digests: true }).events('acme', { start: seq + 1, end: seq + 2 }));
    await assert.rejects(read, { name: 'Erased', isProven: false, message: /dated ahead/ });
  });
});

test('a cancelled request excuses nothing', async (t) => {
  const { url, connect, call } = await startLedger(t, { SCRIBE_LEDGER_RETENTION_NOTICE_SECS: '3600' });
  const { seq } = await connect({}).append('audit', ['kept', 'kept', 'kept']);
  const ids = [];
  for (const at of [0, 1, 2]) ids.push((await call('POST', 'erasures', { seqs: [seq + at], reason: 'a mistake' })).id);
  for (const id of ids) await call('DELETE', `erasures/${id}`);
  const change = (path, text) => {
    const page = path.startsWith('/api/v1/records?') ? JSON.parse(text) : {};
    const mark = (record) => ({ ...record, value: null, erased: { request: ids[record.seq - seq], value_sha256: hashOf('kept') } });
    return page.records ? JSON.stringify({ ...page, records: page.records.map(mark) }) : text;
  };
  const proxy = await startProxy(t, () => url, { change });
  for (const [at, digests] of [[0, false], [1, false], [2, false], [0, true]]) {
    const read = all(connect({ verify: true, digests }, proxy).events('audit', { start: seq + at, end: seq + at + 1 }));
    await assert.rejects(read, { name: 'VerificationError', message: /violated the retention rules/ });
  }
});

test('a complete history has its erased versions', { timeout: 120_000 }, async (t) => {
  const { connect, erase } = await startLedger(t, { SCRIBE_LEDGER_KEY_PROOFS: 'true' });
  const client = connect({ verify: true, complete: true });
  const { seq } = await client.batch([['password', 'old'], ['password', 'new']]);
  const request = await erase([seq]);
  assert.deepEqual(await shown(client.history('password')), ['new', [request, hashOf('old')]]);
  await assert.rejects(client.get('password', { at: seq }), Erased);
});
