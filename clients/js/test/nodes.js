// Real nodes for tests: started in directories of their own, and gone when the test is over.

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { createInterface } from 'node:readline';

const root = new URL('../../..', import.meta.url).pathname;

/** Where the programs are. */
export const bin = resolve(process.env.SCRIBE_BIN ?? join(root, 'target/debug'));

/** What an iterator gives, or the first so many of it. */
export async function all(records, count = Infinity) {
  const found = [];
  for await (const record of records) {
    found.push(record);
    if (found.length === count) break;
  }
  return found;
}

/** A directory that is removed when the test is over. */
export async function temporary(t) {
  const directory = await mkdtemp(join(tmpdir(), 'scribe-js-'));
  t.after(() => rm(directory, { recursive: true, force: true, maxRetries: 5 }));
  return directory;
}

/** Starts a node and waits until it is ready. */
export async function startNode(t, { directory, port = 0, flags = [], env = {} } = {}) {
  directory ??= await temporary(t);
  const inherited = Object.entries(process.env).filter(([name]) => !/^(?:SCRIBE_|RUST_LOG$)/.test(name));
  const child = spawn(
    join(bin, 'scribe-node'),
    ['--data-dir', join(directory, 'data'), '--http-port', `${port}`, '--log-format', 'json', '--log-level', 'info', ...flags],
    { cwd: directory, env: { ...Object.fromEntries(inherited), ...env }, stdio: ['ignore', 'pipe', 'pipe'] },
  );
  const ended = once(child, 'exit').catch((error) => {
    throw new Error(`cannot start a node (${error.message}): run cargo build, or say in SCRIBE_BIN where the programs are`);
  });
  const stop = async (signal = 'SIGTERM') => {
    child.kill(signal);
    await ended;
  };
  t.after(() => stop('SIGKILL'));
  const said = [];
  const address = new Promise((found) => {
    for (const stream of [child.stdout, child.stderr]) {
      createInterface({ input: stream }).on('line', (line) => {
        said.push(line);
        if (line.includes('"message":"ready"')) found(JSON.parse(line).http_addr);
      });
    }
  });
  const url = await Promise.race([address, ended.then(() => undefined)]);
  if (!url) throw new Error(`the node has ended instead of becoming ready:\n${said.slice(-10).join('\n')}`);
  return { url: `http://${url}`, directory, stop, signal: (name) => child.kill(name) };
}

/** Starts three nodes that form one ledger. */
export async function startCluster(t) {
  const addresses = (await freePorts(3)).map((port) => `127.0.0.1:${port}`);
  const nodes = addresses.map((address, at) =>
    startNode(t, {
      flags: ['--node-id', String(at + 1), '--raft-addr', address, '--peers', addresses.join(',')],
      env: { SCRIBE_CLUSTER_BOOTSTRAP_EXPECT: '3' },
    }),
  );
  return Promise.all(nodes);
}

/** Ports that were free a moment ago. */
export async function freePorts(count) {
  // All are held until all are known, so that they differ.
  const held = Array.from({ length: count }, () => createServer().listen(0, '127.0.0.1'));
  await Promise.all(held.map((server) => once(server, 'listening')));
  const ports = held.map((server) => server.address().port);
  await Promise.all(held.map((server) => once(server.close(), 'close')));
  return ports;
}
