// The state file.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { promisify } from 'node:util';

import { Memory } from '../src/memory.js';
import { Client, Undecided } from '../src/node.js';
import { addressOf } from '../src/servers.js';
import { bin, startNode, temporary } from './nodes.js';

const node = await startNode({ after });

test('all spellings of a URL name the file of the command line', async () => {
  const vectors = JSON.parse(await readFile(new URL('../../vectors/servers.json', import.meta.url), 'utf8'));
  for (const [file, urls] of Object.entries(vectors)) {
    for (const url of urls) assert.equal(Memory.fileName(addressOf(url)), file.replace(/origin$/, 'json'), url);
  }
});

test('what is remembered is that of the command line, and never falls back', async (t) => {
  const directory = await temporary(t);
  const state = join(directory, 'state.json');
  const ledgers = [1, 2].map(() => new Client(node.url, { verify: true, state }));
  await Promise.all(Array.from({ length: 20 }, (_, at) => ledgers[at % 2].put(`key${at}`, 'value')));
  const { size } = await ledgers[0].checkpoint();
  assert.ok(JSON.parse(await readFile(state, 'utf8')).checkpoint.includes(`\n${size}\n`));
  assert.deepEqual(await readdir(directory), ['state.json'], 'no draft is left');
  const flags = ['verify', '--url', node.url, '--state', state, '--format', 'json'];
  const { stdout } = await promisify(execFile)(join(bin, 'scribe'), flags);
  assert.equal(JSON.parse(stdout).verified, true);
  assert.ok((await ledgers[1].checkpoint()).size >= size);
  await writeFile(state, '{"format":1,"keys":[]}');
  await assert.rejects(new Client(node.url, { verify: true, state }).get('key0'), (error) => {
    return error instanceof Undecided && /restore it/.test(error.message);
  });
});
