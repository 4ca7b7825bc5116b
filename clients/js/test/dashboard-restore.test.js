// The dashboard's live tails across restores, in a browser against real nodes.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';

import { Client } from '../src/node.js';
import { bin, startNode, temporary } from './nodes.js';
import { open, says, skip } from './pages.js';
import { startProxy } from './proxy.js';

const scribe = (...flags) => promisify(execFile)(join(bin, 'scribe'), flags);
const append = (node, name, length) => new Client(node.url).append('app', Array.from({ length }, (_, n) => `${name} ${n}`));

test('live tails go on across a restore that has kept what they have seen, and stop at one that has not', { skip }, async (t) => {
  let node = await startNode(t);
  const copies = await temporary(t);
  const backUp = (name) => scribe('backup', '--server', node.url, '--to', join(copies, name));
  const restore = async (name, events, count) => {
    const directory = await temporary(t);
    await scribe('restore', '--from', join(copies, name), '--data-dir', join(directory, 'data'));
    const restored = await startNode(t, { directory });
    await append(restored, events, count);
    node = restored;
  };
  await append(node, 'first', 3);
  const url = await startProxy(t, () => node.url);
  const [events, records] = await Promise.all(['search?stream=app', 'records'].map((place) => open(t, url, { hash: `#/${place}` })));
  await says(events, '#events-said', 'Live tail: 3 events');
  await says(records, '#records-said', '0 to 2, live');

  await backUp('all');
  await restore('all', 'lost', 2);
  await says(events, '#events-said', 'Live tail: 5 events');
  await says(records, '#records-said', '0 to 5, live');

  // The new history has grown past the tails' position.
  await restore('all', 'new', 10);
  await says(events, '#events-error', 'Stopped: the ledger was restored');
  await says(events, '#events-said', 'Stopped: 5 events');
  await says(records, '#records-lost', 'Stopped: the ledger was restored');
  assert.doesNotMatch(await events.locator('#events-rows').innerText(), /new \d/);

  for (const page of [events, records]) await page.getByRole('button', { name: 'Start again' }).click();
  await says(events, '#events-said', 'Live tail: 13 events');
  await says(records, '#records-said', '0 to 13, live');
  assert.doesNotMatch(await events.locator('#events-rows').innerText(), /lost \d/);
});
