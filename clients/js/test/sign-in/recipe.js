// Runs the code blocks of docs/sign-in.md, with other ports and the test provider's address.

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFile, writeFile } from 'node:fs/promises';
import { delimiter, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

import { bin, freePorts, temporary } from '../nodes.js';
import { open } from '../pages.js';
import { CLIENT, TestProvider } from './provider.js';

const PAGE = await readFile(new URL('../../../../docs/sign-in.md', import.meta.url), 'utf8');
const BLOCKS = [...PAGE.matchAll(/^```\w+\n(.*?)^```$/gms)].map(([, block]) => block);
const PATIENCE_MS = 30_000;

/** Waits until `holds` gives something true. */
export async function until(what, holds) {
  for (const end = performance.now() + PATIENCE_MS; !(await holds()); await sleep(250)) {
    assert.ok(performance.now() < end, `waited in vain until ${what}`);
  }
}

/** Starts a provider, and a node and a proxy as the page says. `refresh` replaces the page's `--cookie-refresh`. */
export async function followRecipe(t, { tokenSeconds, refresh } = {}) {
  const [nodePort, proxyPort, providerPort] = await freePorts(3);
  const [node, proxy] = [`http://127.0.0.1:${nodePort}`, `http://localhost:${proxyPort}`];
  const provider = new TestProvider({ port: providerPort, callback: `${proxy}/oauth2/callback`, tokenSeconds });
  await provider.start();
  t.after(() => provider.stop());

  const block = (text) => BLOCKS.find((one) => one.includes(text))
    .replace(/\b(8001|4180)\b/g, (port) => (port === '8001' ? nodePort : proxyPort))
    .replaceAll('https://idp.example/realms/main', provider.issuer)
    .replace(/(?<=--cookie-refresh )\S+/, (written) => refresh ?? written);
  const shells = [];
  t.after(() => Promise.all(shells.map((shell) => shell.stop())));
  const cwd = await temporary(t);
  const env = { PATH: bin + delimiter + process.env.PATH, HOME: cwd, SCRIBE_SERVER: node, SCRIBE_NETWORK_CLIENT_PORT: nodePort, SCRIBE_NETWORK_RAFT_TCP_PORT: 0, CLIENT_SECRET: CLIENT.client_secret };

  /** Runs the block that has this text. What the block leaves running ends with `stop`. */
  async function run(text, exitCodes = [0]) {
    const child = spawn('bash', ['-euo', 'pipefail', '-c', block(text)], { cwd, env, detached: true, stdio: ['ignore', 'pipe', 'pipe'] });
    let isOver = false;
    const over = once(child, 'close').then(() => (isOver = true));
    const shell = { output: '', stop: () => isOver || (process.kill(-child.pid), over) };
    shells.push(shell);
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (data) => (shell.output += data));
    const [code] = await once(child, 'exit');
    if (!block(text).includes('&\n')) await over;
    assert.ok(exitCodes.includes(code), `exit code ${code} of\n${block(text)}\n${shell.output}`);
    return shell;
  }

  await writeFile(join(cwd, 'scribe.toml'), block('[security.oidc]'));
  const nodeShell = await run('scribe-node --config');
  await run('mv data/admin.key');
  await run('oauth2-proxy --');
  await until('the proxy listens', () => fetch(`${proxy}/ping`).then(({ ok }) => ok, () => false));
  return {
    node,
    proxy,
    provider,
    run,
    stopNode: nodeShell.stop,
    adminKey: (await readFile(join(cwd, 'admin.key'), 'utf8')).trim(),
    /** Asks the node itself, as a program does. */
    ask: (key, path, options) => fetch(node + path, { ...options, headers: { authorization: `Bearer ${key}` } }),
    /** Opens the dashboard in a new browser profile, and signs in. */
    async signIn(account, others = []) {
      const page = await open(t, proxy, { others: [provider.issuer, ...others] });
      await page.getByLabel('Account').fill(account);
      await page.getByRole('button', { name: 'Sign in' }).click();
      await page.waitForURL(`${proxy}/ui*`);
      return page;
    },
  };
}
