// Makes the calls of clients/vectors/lies.json for clients/python/tests/test_lies.py: a call on each line in, its outcome out.

import { createInterface } from 'node:readline';

import { Checkpoint, Client, ScribeError } from '../src/node.js';

const watched = Number(process.argv[2]);
const realNow = performance.now.bind(performance);

/** @param {{ [name: string]: unknown }} options */
const camelCased = (options) =>
  Object.fromEntries(Object.entries(options).map(([name, value]) => [name.replace(/_(.)/g, (_, letter) => letter.toUpperCase()), value]));

for await (const line of createInterface(process.stdin)) {
  const { url, home, patient, client: { timeout = 30, max_age: maxAge, ...client }, method, args = [], options = {} } = JSON.parse(line);
  process.env.XDG_CONFIG_HOME = home;
  // A client waits seconds for a member that lags before it calls an answer a lie. A fast clock skips that wait.
  const speed = patient ? 1 : 50_000;
  performance.now = () => realNow() * speed;
  const outcome = { items: [] };
  console.warn = () => Object.assign(outcome, { warned: true });
  try {
    const ledger = new Client(url, { ...camelCased(client), timeoutMs: timeout * 1000 * speed, maxAgeMs: maxAge && maxAge * 1000 });
    const result = await ledger[method](...args, camelCased(options));
    if (result?.receipts) {
      Object.assign(outcome, { items: [result.seq, result.count, result.replayed], receipts: result.receipts });
    } else if (result instanceof Checkpoint) {
      outcome.items = [result.origin, result.size, result.root];
    } else if (result?.[Symbol.asyncIterator]) {
      const most = ['watch', 'follow'].includes(method) ? watched : 100;
      Object.assign(outcome, { senders: [], claimed_senders: [] });
      for await (const item of result) {
        if (item.erased?.isProven) outcome.is_proven = true;
        outcome.senders.push(item.sender ?? null);
        outcome.claimed_senders.push(item.claimedSender ?? null);
        if (outcome.items.push(item) === most) break;
      }
    } else if (result) {
      outcome.items = [result];
    }
  } catch (error) {
    const { name, message, evidence, idempotencyKey, isProven } = error;
    if (isProven) outcome.is_proven = true;
    Object.assign(outcome, { error: error instanceof ScribeError ? name : 'crash', message, evidence, idempotency_key: idempotencyKey });
  }
  process.stdout.write(`${JSON.stringify(outcome)}\n`);
}
