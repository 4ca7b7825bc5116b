// The promises of docs/sign-in.md, in Chromium, behind a real oauth2-proxy and a real OpenID provider. `scripts/sign-in` runs this.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';

import { says } from '../pages.js';
import { startProxy } from '../proxy.js';
import { newKey } from './provider.js';
import { followRecipe, until } from './recipe.js';

const ME = '/api/v1/access/me';
const STREAM = '/api/v1/events/notes';
const EVENT = { method: 'POST', body: '{"note":"hello"}' };
/** How long after its `exp` a node still accepts a token. */
const LEEWAY_SECONDS = 30;
const LONG = { skip: process.env.SHORT && 'not with --short' };

/** The status and body that a page gets from its own origin. */
const fetchIn = (page, path, options) => page.evaluate(async (request) => {
  const response = await fetch(...request);
  return { status: response.status, body: await response.json() };
}, [path, options]);

// Most of the time goes into waiting for a node's next fetch of the keys.
describe('sign-in', { concurrency: true }, () => {
  test('people get exactly their groups’ grants, under their address, and only on the ledger’s own pages', async (t) => {
    const { proxy, adminKey, ask, run, signIn } = await followRecipe(t);
    // The doctor's other findings depend on the machine.
    assert.match((await run('scribe doctor', [0, 1, 3])).output, /sign-in .* serves usable signing keys/);

    const auditor = await signIn('auditor');
    await says(auditor, '#state', 'Healthy');
    assert.deepEqual((await fetchIn(auditor, ME)).body.grants.split('+').sort(), ['monitor', 'read-only']);
    assert.equal((await fetchIn(auditor, STREAM, EVENT)).status, 403);

    const inManyGroups = await signIn('many-groups');
    await says(inManyGroups, '#state', 'Healthy');
    assert.equal((await fetchIn(inManyGroups, ME)).body.name, 'oidc:many-groups@example.com');
    await inManyGroups.close();

    for (const [account, reason] of [['wiki-admin', /none of/], ['guest', /no groups claim/]]) {
      const page = await signIn(account);
      await says(page, '#trouble', 'Access denied');
      assert.match(await page.locator('#trouble').textContent(), reason);
      for (const path of [ME, '/api/v1/records', '/api/v1/access/keys']) assert.equal((await fetchIn(page, path)).status, 403, path);
      await page.close();
    }

    const otherPort = (await startProxy(t, undefined, { pages: () => ({ type: 'text/html', text: '' }) })).replace('127.0.0.1', 'localhost');
    const operator = await signIn('operator', [otherPort]);
    assert.equal((await fetchIn(operator, ME)).body.grants, 'admin');
    assert.equal((await fetchIn(operator, STREAM, EVENT)).status, 200);
    assert.equal((await ask(adminKey, STREAM, EVENT)).status, 200);
    await operator.goto(otherPort);
    const [forged] = await Promise.all([
      operator.waitForResponse(proxy + STREAM),
      operator.evaluate((request) => fetch(...request).catch(() => {}), [proxy + STREAM, { ...EVENT, mode: 'no-cors', credentials: 'include' }]),
    ]);
    assert.equal(forged.status(), 403, 'a page on another port has written in the admin’s name');

    await until('the audit trail has the login', async () => /auth_success.*oidc:auditor@example\.com/.test((await run('audit --who')).output));

    await auditor.context().clearCookies({ name: /^_oauth2_proxy/ });
    await says(auditor, '#session[open]', 'Your session has ended');
    await Promise.all([auditor.waitForEvent('load'), auditor.locator('#session').getByRole('button', { name: 'Sign in again' }).click()]);
    await says(auditor, '#state', 'Healthy');
    assert.equal((await fetchIn(auditor, ME)).body.name, 'oidc:auditor@example.com');
  });

  test('a new key of the provider needs nobody, and a withdrawn key ends its tokens', LONG, async (t) => {
    const { proxy, provider, ask, signIn } = await followRecipe(t);
    const isAccepted = async (account) => (await ask(provider.tokens[account], ME)).ok;
    const auditor = await signIn('auditor');
    await says(auditor, '#state', 'Healthy');

    const second = newKey();
    provider.publish([second, ...provider.keys]);
    await says(await signIn('operator'), '#state', 'Healthy');
    assert.ok(await isAccepted('auditor'));

    // A token of the third key makes the node fetch again.
    provider.publish([newKey(), second]);
    await signIn('guest');
    await until('the node knows the third key', async () => (await ask(provider.tokens.guest, ME)).status === 403);
    assert.deepEqual([await isAccepted('auditor'), await isAccepted('operator')], [false, true]);
    await says(auditor, '#session[open]', 'Your session has ended');
    await auditor.goto(`${proxy}/oauth2/sign_out?rd=/ui`);
    await says(auditor, '#state', 'Healthy');
  });

  test('an outage of the provider stops neither the node nor its API keys, and sign-in recovers', LONG, async (t) => {
    const { provider, adminKey, ask, run, signIn, stopNode } = await followRecipe(t);
    const isAlerting = async () => /^scribe_config_reload_failed\S* 1$/m.test(await (await ask(adminKey, '/metrics/prometheus')).text());
    const page = await signIn('auditor');
    await says(page, '#state', 'Healthy');

    await provider.stop();
    assert.equal((await fetchIn(page, ME)).status, 200);
    await stopNode();
    await run('scribe-node --config');
    await until('the admin’s key writes', async () => (await ask(adminKey, STREAM, EVENT)).ok);
    await until('the node alerts', isAlerting);
    assert.match((await run('scribe doctor', [1, 3])).output, /^doubtful +sign-in +nobody can sign in/m);
    await page.reload();
    await says(page, '#trouble', /Cannot sign in.*503/);

    await provider.start();
    await until('the alert ends', async () => !(await isAlerting()));
    await says(page, '#state', 'Healthy');
  });

  test('a session outlasts its first token', LONG, async (t) => {
    const tokenSeconds = 5;
    const { provider, ask, signIn } = await followRecipe(t, { tokenSeconds, refresh: '2s' });
    const page = await signIn('auditor');
    const first = provider.tokens.auditor;
    await sleep((tokenSeconds + LEEWAY_SECONDS) * 1000);
    await until('the first token has expired', async () => (await ask(first, ME)).status === 401);
    assert.equal((await fetchIn(page, ME)).status, 200);
    assert.ok(await page.locator('#session').isHidden());
  });
});
