// Producers in programs of their own: how these end, and what they do to their event loop, their workers and their disk.

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { describe, test } from 'node:test';

import { Client } from '../src/node.js';
import { temporary } from './nodes.js';
import { problem, startScripted, until } from './scripted.js';

/** Runs a program that has `ledger` and `spool`. `shell` runs before it. */
async function run(t, url, code, { shell = '', timeoutMs } = {}) {
  const directory = await temporary(t);
  const [spool, program] = [join(directory, 'spool'), join(directory, 'program.mjs')];
  writeFileSync(program, `
    import { Client } from '${new URL('../src/node.js', import.meta.url)}';
    const ledger = new Client(${JSON.stringify(url)}, ${JSON.stringify({ timeoutMs })});
    const spool = ${JSON.stringify(spool)};
    const block = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
    ${code}`);
  const child = spawn('sh', ['-c', `${shell} exec "$0" "$1"`, process.execPath, program], { cwd: directory });
  t.after(() => child.kill('SIGKILL'));
  const output = [];
  child.stdout.on('data', (piece) => output.push(piece));
  const ended = Promise.all([text(child.stderr), once(child, 'close')]).then(([errors, [code, signal]]) => ({ errors, end: signal ?? code }));
  return { child, spool, ended, said: () => output.join('') };
}

/** What a new producer finds in a spool. */
async function adopted(t, spool) {
  const { url, stored } = await startScripted(t);
  await new Client(url).producer('shop', { spool }).close();
  return stored;
}

describe('a program with a producer', { concurrency: true, timeout: 120_000 }, () => {
  test('delivers its events when it ends without close, though it logs each time that it is about to', async (t) => {
    const { url, stored } = await startScripted(t);
    const { spool, ended } = await run(t, url, `
      const producers = ['spool', null].map((spool) => ledger.producer('shop', { spool }));
      process.chdir('/');
      for (const [at, producer] of producers.entries()) producer.send('event ' + at);
      process.on('beforeExit', () => producers[0].send('bye'));`);
    assert.equal((await ended).end, 0);
    // A busy machine may leave the spool's event in the spool.
    assert.deepEqual(new Set([...stored, ...(await adopted(t, spool))]), new Set(['event 0', 'event 1', 'bye']));
  });

  for (const [name, answer] of [['hang', 'hang'], ['refuse', problem(503, 'no-quorum')]]) {
    test(`ends by itself while all servers ${name}, and says what is left and what is lost`, async (t) => {
      const { url } = await startScripted(t, () => answer);
      const { spool, ended } = await run(t, url, `
        for (const producer of [ledger.producer('shop', { spool }), ledger.producer('shop', { spool: null })]) {
          producer.send('event');
          await new Promise((resolve) => setTimeout(resolve, 500));
        }`, { timeoutMs: 500 });
      const { errors, end } = await ended;
      assert.equal(end, 0);
      assert.match(errors, /17 bytes .* stay in the spool/);
      assert.match(errors, /1 event is .* may be lost/);
      assert.deepEqual(await adopted(t, spool), ['event']);
    });
  }

  test('keeps its exit code and its spooled events at process.exit, also those of later listeners', async (t) => {
    const { url } = await startScripted(t);
    const { spool, ended } = await run(t, url, `
      const [busy, idle, memory] = [spool, spool, null].map((spool) => ledger.producer('shop', { spool }));
      busy.send('before');
      memory.send('lost');
      process.on('exit', () => [busy, idle, memory].forEach((producer) => producer.write('at exit\\n')));
      process.exit(7);`);
    const { errors, end } = await ended;
    assert.equal(end, 7);
    assert.match(errors, /1 event is .* may be lost[^]*dropped.*is exiting/);
    assert.deepEqual((await adopted(t, spool)).sort(), ['at exit', 'at exit', 'before']);
  });

  test('is alive while its event loop is blocked, and dies of SIGTERM as usual', async (t) => {
    const { url, stored } = await startScripted(t);
    const { child, spool, ended, said } = await run(t, url, `ledger.producer('shop', { spool }).send('event'); console.log('sent'); block(Infinity);`);
    await until(said);
    const producer = new Client(url).producer('shop', { spool });
    // More than a socket's backlog.
    for (let probes = 0; probes < 600; probes += 1) await producer.flush();
    assert.deepEqual(stored, []);
    child.kill();
    assert.equal((await ended).end, 'SIGTERM');
    await producer.close();
    assert.deepEqual([stored, readdirSync(spool)], [['event'], []]);
  });

  test('syncs from within a loop that never yields', async (t) => {
    const { url } = await startScripted(t);
    const { ended, said } = await run(t, url, `
      const [{ default: fs }, { syncBuiltinESMExports }] = [await import('node:fs'), await import('node:module')];
      let [now, syncs] = [0, 0];
      performance.now = () => now;
      const { fsync } = fs;
      fs.fsync = (file, done) => fsync(file, done, (syncs += Number(fs.fstatSync(file).isFile())));
      syncBuiltinESMExports();
      const producer = ledger.producer('shop', { spool });
      for (; now < 10_000; now += 10) producer.send('event');
      console.log(syncs);
      process.exit();`);
    await ended;
    assert.equal(Number(said()), 20);
  });

  test('owns its lock as a worker of a cluster, and as a thread', async (t) => {
    const { url, stored } = await startScripted(t);
    const { ended } = await run(t, url, `
      const [{ default: cluster }, threads, { once }] = await Promise.all(['node:cluster', 'node:worker_threads', 'node:events'].map((name) => import(name)));
      if (cluster.isWorker || !threads.isMainThread) {
        ledger.producer('shop', { spool }).send(cluster.isWorker ? 'worker' : 'thread');
        if (cluster.isWorker) await new Promise((sent) => process.send('sent', sent));
        else threads.parentPort.postMessage('sent');
        block(Infinity);
      }
      const [worker, thread] = [cluster.fork(), new threads.Worker(new URL(import.meta.url))];
      await Promise.all([once(worker, 'message'), once(thread, 'message')]);
      const producer = ledger.producer('shop', { spool });
      producer.send('primary');
      await producer.flush();
      worker.process.kill('SIGKILL');
      await once(worker, 'exit');
      await producer.flush();
      await thread.terminate();
      await producer.close();`);
    assert.deepEqual([await ended, stored], [{ errors: '', end: 0 }, ['primary', 'worker', 'thread']]);
  });

  test('stores nothing of an event that the disk has taken only in part', async (t) => {
    const { url, stored } = await startScripted(t);
    const { ended, said } = await run(t, url, `
      const producer = ledger.producer('shop', { spool });
      for (const event of ['before', 'x'.repeat(10_000), 'after']) {
        try {
          producer.send(event);
        } catch (error) {
          console.log(error.message);
        }
      }
      await producer.close();`, { shell: 'ulimit -f 4;' });
    assert.deepEqual([await ended, stored], [{ errors: '', end: 0 }, ['before', 'after']]);
    assert.match(said(), /^cannot write to the spool .*EFBIG/);
  });

  test('loads without zlib.crc32, and a spool then says what it needs', async (t) => {
    const { url, stored } = await startScripted(t);
    const { ended } = await run(t, url, `
      delete (await import('node:zlib')).default.crc32;
      const producer = ledger.producer('shop', { spool: null });
      producer.send('event');
      await producer.close();
      ledger.producer('shop', { spool });`);
    assert.match((await ended).errors, /a spool needs Node.js 20.15/);
    assert.deepEqual(stored, ['event']);
  });
});
