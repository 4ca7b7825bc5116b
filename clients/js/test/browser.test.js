// The same files in a browser: nothing is built for it.

import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import { test } from 'node:test';
import { promisify } from 'node:util';

import { startNode, temporary } from './nodes.js';
import { startProxy } from './proxy.js';

const FLAGS = ['--headless', '--disable-gpu', '--no-first-run', '--disable-background-networking', '--disable-component-update', '--disable-sync'];

/** What the page does; the second visit finds what the first has remembered. */
const script = `
  import { Client } from './client.js';
  const said = [];
  try {
    for (const visit of ['first', 'second']) {
      const ledger = new Client(location.origin, { verify: true });
      await ledger.put('visit', visit);
      said.push((await ledger.get('visit')).text);
    }
    const ledger = new Client(location.origin, { verify: true });
    for await (const record of ledger.history('visit')) said.push(record.text);
    const { size, origin } = await ledger.checkpoint();
    said.push(size, Object.keys(localStorage).includes('scribe/checkpoints/' + encodeURIComponent(origin) + '.json'));
    const producer = ledger.producer('clicks', { spool: null });
    producer.send('click');
    await producer.close();
    for await (const event of ledger.events('clicks')) said.push(event.text);
  } catch (error) {
    said.push(String(error.stack));
  }
  await fetch('/said', { method: 'POST', body: JSON.stringify(said) });
`;

test('a page verifies what it reads, and remembers it', { timeout: 120_000 }, async (t) => {
  const isThere = await promisify(execFile)('chromium', ['--version']).then(() => true, () => false);
  if (!isThere) return t.skip('chromium is not installed');
  const node = await startNode(t);
  let tell;
  const told = new Promise((resolve) => {
    tell = resolve;
  });
  const pages = async (path, body) => {
    if (path === '/') return { type: 'text/html', text: `<!doctype html><script type="module">${script}</script>` };
    if (path === '/said') {
      tell(JSON.parse(String(body)));
      return { type: 'text/plain', text: '' };
    }
    if (!/^\/[a-z/-]+\.js$/.test(path)) return undefined;
    return { type: 'text/javascript', text: await readFile(new URL(`../src${path}`, import.meta.url), 'utf8') };
  };
  const url = await startProxy(t, () => node.url, { pages });
  // Chromium does not start as root in its sandbox.
  const asRoot = process.getuid?.() === 0 ? ['--no-sandbox'] : [];
  const browser = spawn('chromium', [...FLAGS, ...asRoot, `--user-data-dir=${await temporary(t)}`, url], { stdio: 'ignore' });
  const ended = new Promise((resolve) => browser.once('exit', () => resolve('the browser has ended')));
  t.after(async () => {
    browser.kill();
    await ended;
  });
  const said = await Promise.race([told, ended]);
  assert.deepEqual(said, ['first', 'second', 'second', 'first', 2, true, 'click']);
  return undefined;
});
