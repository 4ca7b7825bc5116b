// Readers and a producer whose ledger goes back to a backup, or to a copy of its volume, and then grows again.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { cp } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';

import { Client, HistoryLost, VerificationError } from '../src/node.js';
import { all, bin, startNode, temporary } from './nodes.js';
import { startProxy } from './proxy.js';

const scribe = (...flags) => promisify(execFile)(join(bin, 'scribe'), flags);
const named = (name, count) => Array.from({ length: count }, (_, n) => `${name} ${n}`);
const [KEPT, LOST, REGROWN] = [named('kept', 4), named('lost', 4), named('regrown', 12)];

async function take(iterator, count) {
  const found = [];
  while (found.length < count) found.push((await iterator.next()).value.text);
  return found;
}

for (const kind of ['restore', 'rollback']) {
  test(`nobody skips or loses events in silence after a ${kind}`, { timeout: 120_000 }, async (t) => {
    let node = await startNode(t);
    const [url, copy, states] = [await startProxy(t, () => node.url), await temporary(t), await temporary(t)];
    const [ledger, reports] = [new Client(url), []];
    const producer = ledger.producer('shop', { spool: null, onError: (error) => reports.push(error.message) });
    const produce = (events) => producer.flush(events.forEach((event) => producer.send(event)));
    await produce(KEPT);
    if (kind === 'restore') {
      await scribe('backup', '--server', node.url, '--to', join(copy, 'backup'));
      await scribe('restore', '--from', join(copy, 'backup'), '--data-dir', join(copy, 'data'));
    } else {
      await node.stop();
      await cp(node.directory, copy, { recursive: true });
      node = await startNode(t, { directory: node.directory });
    }
    const { value: { cursor: kept } } = await ledger.consumer('shop').next();
    const early = ledger.events('shop', { page: 2, end: KEPT.length });
    await take(early, 2);
    await produce(LOST);

    const readers = {};
    for (const verify of [false, true]) {
      const client = (name) => new Client(url, verify ? { verify, state: join(states, name) } : {});
      const calls = {
        follow: [(reader) => reader.follow('shop', { start: 0 }), 8],
        watch: [(reader) => reader.watch('shop/', { start: 0 }), 8],
        events: [(reader) => reader.events('shop', { page: 2 }), 6],
        search: [(reader) => reader.search('{stream="shop"}', { page: 2 })[Symbol.asyncIterator](), 6],
        scan: [(reader) => reader.scan('shop/', { page: 2 }), 6],
      };
      for (const [name, [call, count]] of Object.entries(calls)) {
        const reader = call(client(name));
        assert.deepEqual(await take(reader, count), [...KEPT, ...LOST].slice(0, count));
        readers[`${name}, verify: ${verify}`] = reader;
      }
    }
    const consumer = ledger.consumer('shop');
    await consumer.next();

    const regrown = await startNode(t, { directory: copy });
    await new Client(regrown.url).append('shop', REGROWN);
    await node.stop('SIGKILL');
    node = regrown;
    for (const [name, reader] of Object.entries(readers)) {
      const error = await reader.next().catch((thrown) => thrown);
      assert.ok(error instanceof HistoryLost, name);
      assert.match(error.stack, name.startsWith('scan') ? /repeat the call/ : /start: error\.partsAt/);
      assert.equal(error.message.includes('When keys change'), name.endsWith('true'));
      if (name !== 'follow, verify: true') continue;
      const goOn = (trust) => all(new Client(url, { verify: true, ...trust }).follow('shop', { start: error.partsAt }), REGROWN.length);
      await assert.rejects(goOn({ state: join(states, 'follow') }), VerificationError);
      const [origin] = (await (await fetch(`${url}/checkpoint`)).text()).split('\n');
      const keys = (await (await fetch(`${url}/api/v1/keys`)).json()).keys.filter((key) => key.startsWith(`${origin}+`));
      assert.ok((await goOn({ keys, state: join(states, 'new') })).some(({ text }) => text === REGROWN[0]));
    }
    assert.deepEqual(await take(early, 2), KEPT.slice(2));

    const lost = await consumer.next().catch((error) => error);
    assert.ok(lost instanceof HistoryLost && !(lost instanceof VerificationError), lost);
    assert.ok(lost.reason === 'restored' && lost.partsAt <= KEPT.length, lost);
    await assert.rejects(consumer.next(), /cursor: error\.cursor/);
    for (const cursor of [kept, lost.cursor]) {
      const [{ events }] = await all(ledger.consumer('shop', { cursor }), 1);
      assert.deepEqual(events.filter(({ seq }) => seq >= KEPT.length).map(({ text }) => text), REGROWN);
    }

    await produce(['after']);
    await producer.close();
    assert.match(reports.join('\n'), /^the ledger has lost up to 1 acknowledged batch of stream shop.*$/);
  });
}
