// A real OpenID provider with one client and a few accounts. `scripts/sign-in --provider` runs it alone.

import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { fileURLToPath } from 'node:url';

import Provider from 'oidc-provider';

export const CLIENT = { client_id: 'scribe', client_secret: 'secret-for-tests' };

/** The groups of each account, whose address is NAME@example.com. */
export const ACCOUNTS = {
  auditor: ['Everyone', 'Security Team'],
  operator: ['ledger-admins'],
  'wiki-admin': ['admin', 'read-only', 'Security', 'security team'],
  guest: undefined,
  // Entra ID sends up to 200 groups, each as a UUID.
  'many-groups': [...Array.from({ length: 199 }, () => randomUUID()), 'Security Team'],
};

const LOGIN = `<!doctype html><title>Test provider</title><link rel="icon" href="data:,">
<form method="post"><label>Account <input name="account" autofocus></label> <button>Sign in</button></form>`;

/** A new signing key. */
export const newKey = () => ({ ...generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey.export({ format: 'jwk' }), kid: randomUUID() });

export class TestProvider {
  /** The ID token that each account was given last. */
  tokens = {};
  #handle;
  #server = createServer((request, response) => this.#handle(request, response));

  constructor({ port, callback, tokenSeconds = 300 }) {
    Object.assign(this, { port, callback, tokenSeconds, issuer: `http://127.0.0.1:${port}` });
    this.publish([newKey()]);
  }

  async start() {
    await once(this.#server.listen(this.port, '127.0.0.1'), 'listening');
  }

  async stop() {
    this.#server.close().closeAllConnections();
    await once(this.#server, 'close');
  }

  /** Publishes these keys and no others, and signs with the first. Sessions go on. */
  publish(keys) {
    this.keys = keys;
    const provider = new Provider(this.issuer, {
      clients: [{ ...CLIENT, redirect_uris: [this.callback], grant_types: ['authorization_code', 'refresh_token'] }],
      jwks: { keys },
      cookies: { keys: [CLIENT.client_secret] },
      ttl: { IdToken: this.tokenSeconds, AccessToken: this.tokenSeconds, RefreshToken: 86_400, Session: 86_400, Grant: 86_400, Interaction: 600 },
      claims: { email: ['email', 'email_verified'], profile: ['groups'] },
      conformIdTokenClaims: false,
      issueRefreshToken: () => true,
      findAccount: (_, sub) => {
        const name = sub.slice('id-'.length);
        return { accountId: sub, claims: () => ({ sub, email: `${name}@example.com`, email_verified: true, groups: ACCOUNTS[name] }) };
      },
      // The package's own pages load fonts from another host.
      features: { devInteractions: { enabled: false } },
      renderError: (context, error) => Object.assign(context, { body: error }),
    });
    provider.on('grant.success', ({ oidc, body }) => {
      this.tokens[oidc.account.accountId.slice('id-'.length)] = body.id_token;
    });
    provider.use((context, next) => (context.path.startsWith('/interaction/') ? logIn(provider, context) : next()));
    this.#handle = provider.callback();
  }
}

/** Asks for an account's name, without a password, and consents for it. */
async function logIn(provider, context) {
  const name = new URLSearchParams(Buffer.concat(await context.req.toArray()).toString()).get('account');
  if (!Object.hasOwn(ACCOUNTS, name)) {
    context.body = LOGIN;
    return;
  }
  const { params } = await provider.interactionDetails(context.req, context.res);
  const accountId = `id-${name}`;
  const grant = new provider.Grant({ accountId, clientId: params.client_id });
  grant.addOIDCScope(params.scope);
  context.status = 303;
  context.redirect(await provider.interactionResult(context.req, context.res, { login: { accountId }, consent: { grantId: await grant.save() } }));
}

if (fileURLToPath(import.meta.url) === process.argv[1]) {
  const [port = '4190', callback = 'http://localhost:4180/oauth2/callback'] = process.argv.slice(2);
  const provider = new TestProvider({ port: Number(port), callback });
  await provider.start();
  console.log({ issuer: provider.issuer, ...CLIENT, redirect_url: callback, groups_by_account: ACCOUNTS });
}
