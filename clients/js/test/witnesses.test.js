// A ledger whose checkpoints a witness cosigns.

import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { test } from 'node:test';

import { Client } from '../src/node.js';
import { Quorum, Receipt, VerifierKey, WitnessKey } from '../src/proof/index.js';
import { bin, freePorts, startNode, temporary } from './nodes.js';

test('what is written and read is cosigned', async (t) => {
  const directory = await temporary(t);
  const witness = ['witness', '--dir', join(directory, 'witness')];
  const named = [...witness, '--name', 'example.com/w', '--print-key'];
  const key = execFileSync(join(bin, 'scribe'), named, { encoding: 'utf8' }).trim();
  const [port] = await freePorts(1);
  const node = await startNode(t, { env: { SCRIBE_LEDGER_WITNESSES: `${key} http://127.0.0.1:${port}` } });
  const serve = [...witness, '--listen', `127.0.0.1:${port}`, '--log', node.url];
  const process = spawn(join(bin, 'scribe'), serve, { stdio: ['ignore', 'ignore', 'pipe'] });
  t.after(() => process.kill('SIGKILL'));
  await once(createInterface({ input: process.stderr }), 'line');

  const state = join(directory, 'state.json');
  const ledger = new Client(node.url, { verify: true, witnesses: [key], state });
  await ledger.append('audit', ['login']);
  assert.equal((await ledger.events('audit').next()).value.text, 'login');
  const byDigest = new Client(node.url, { verify: true, digests: true, witnesses: [key], maxAgeMs: 600_000, state });
  assert.equal((await byDigest.events('audit').next()).value.text, 'login');
  const { receipts } = await ledger.put('k', 'v');
  assert.equal((await ledger.get('k')).text, 'v');
  const quorum = new Quorum([WitnessKey.parse(key)]);
  const { keys } = await (await fetch(`${node.url}/api/v1/keys`)).json();
  const [k, v] = ['k', 'v'].map((text) => new TextEncoder().encode(text));
  await Receipt.parse(receipts[0]).verify(keys.map(VerifierKey.parse), k, v, quorum);
  assert.equal((await quorum.check((await ledger.checkpoint()).note)).size, 1);

  const vectors = JSON.parse(await readFile(new URL('../../vectors/cosigned.json', import.meta.url), 'utf8'));
  const either = new Client(node.url, { verify: true, witnesses: [key, vectors.witnesses[0]], quorum: 1, state });
  assert.ok((await either.checkpoint()).size > 0);
  assert.throws(() => new Client(node.url, { verify: true, quorum: 1 }), TypeError);
  assert.throws(() => new Client(node.url, { witnesses: [key] }), TypeError);
});
