// Three nodes whose leader is killed while a client writes, reads and watches.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { test } from 'node:test';

import { Client } from '../src/node.js';
import { all, freePorts, startCluster, startNode, temporary } from './nodes.js';
import { startProxy } from './proxy.js';

const WRITES = 120;

test('each write happens once though the leader dies', async (t) => {
  const nodes = await startCluster(t);
  const { leader_id: id } = await (await fetch(`${nodes[0].url}/api/v1/status`)).json();
  const leader = nodes[id - 1];
  const servers = [leader, ...nodes.filter((node) => node !== leader)].map(({ url }) => url);
  const ledger = new Client(servers, { verify: true, state: `${await temporary(t)}/state.json` });
  const { seq } = await ledger.put('counter/', 'before');
  const watched = all(ledger.watch('counter/', { start: seq }), WRITES + 1);
  for (let n = 0; n < WRITES; n += 1) {
    if (n === WRITES / 3) setTimeout(() => leader.stop('SIGKILL'), 5);
    const pair = [`counter/${String(n).padStart(3, '0')}`, String(n)];
    await (n % 2 ? ledger.put(...pair) : ledger.batch([pair]));
  }
  const expected = ['before', ...Array.from({ length: WRITES }, (_, n) => String(n))];
  assert.deepEqual((await watched).map(({ text }) => text), expected);
  assert.deepEqual((await all(ledger.scan('counter/'))).map(({ text }) => text), expected);
});

test('a search goes on at another server', async (t) => {
  const node = await startNode(t);
  let isDown = false;
  const first = await startProxy(t, () => node.url, { pages: () => assert.ok(!isDown) });
  const values = Array.from({ length: 50 }, (_, n) => String(n));
  for (const order of ['asc', 'desc']) {
    isDown = false;
    const ledger = new Client([first, node.url]);
    await ledger.append(order, values);
    const found = [];
    for await (const { text } of ledger.search(`{stream="${order}"}`, { order, page: 7 })) {
      isDown = found.push(text) >= 10;
      if (found.length === 20) await ledger.append(order, ['after the search began']);
    }
    assert.deepEqual(found, order === 'asc' ? values : values.toReversed());
  }
});

test('a member that came later is believed once another one has signed, too', async (t) => {
  const [one, two] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
  const first = await startNode(t, { flags: ['--bootstrap', '--raft-addr', one] });
  const options = { verify: true, state: `${await temporary(t)}/state.json` };
  await new Client(first.url, options).put('who', 'the first');
  const second = await startNode(t, { flags: ['--node-id', '2', '--raft-addr', two] });
  const joined = await fetch(`${first.url}/api/v1/cluster/nodes`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ node_id: 2, address: two }),
  });
  assert.equal(joined.status, 200, await joined.text());
  const ledger = new Client(second.url, options);
  assert.equal((await ledger.get('who')).text, 'the first');
  for (const key of ['a', 'b', 'c']) await ledger.put(key, 'second');
  await ledger.batch([['a', 'third'], ['b', 'third'], ['c', 'third']]);
  assert.equal((await ledger.get('c')).text, 'third');
});

test('a retry that runs out of time keeps the reason of the refusal before it', async (t) => {
  let asked = 0;
  const server = createServer((_, response) => {
    asked += 1;
    if (asked === 1) response.writeHead(503).end(JSON.stringify({ type: 'unavailable', detail: 'the disk is full' }));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close().closeAllConnections());
  const ledger = new Client(`http://127.0.0.1:${server.address().port}`, { timeoutMs: 1500 });
  await assert.rejects(ledger.get('door'), /the disk is full/);
});
