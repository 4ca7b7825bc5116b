// A stand-in for a ledger, for the answers that a real one gives only after days, or never.

import { once } from 'node:events';
import { createServer } from 'node:http';
import { setTimeout } from 'node:timers/promises';
import { gunzipSync } from 'node:zlib';

import { eventsIn } from '../src/records.js';

/** What the ledger answers with a refusal. */
export const problem = (status, type) => ({ status, json: { type, status, detail: `the test says ${type}` } });

/** Waits for a condition. The test's timeout ends the wait. */
export async function until(condition) {
  while (!(await condition())) await setTimeout(5);
}

/**
 * Starts one. `script(request)` gives `{ status, json, writer }` in place of an acknowledgement, `'hang'` or `'break'`.
 * `requests` has all that came, and `stored` the events of those that were acknowledged.
 */
export async function startScripted(t, script = () => undefined) {
  const [requests, stored, known] = [[], [], new Set()];
  const server = createServer(async (incoming, response) => {
    const sent = Buffer.concat(await incoming.toArray().catch(() => []));
    if (!incoming.complete) return;
    const body = incoming.headers['content-encoding'] === 'gzip' ? gunzipSync(sent) : sent;
    const key = incoming.headers['idempotency-key'];
    const [, writer, number, keep] = key?.split('/') ?? [];
    const events = incoming.url.startsWith('/api/v1/events/') ? eventsIn(body).map(String) : [];
    const request = { url: new URL(incoming.url, 'http://ledger'), key, writer, number: Number(number), keep: keep === 'keep', events, body };
    requests.push(request);
    const answer = (await script(request)) ?? {};
    if (answer === 'break') response.destroy();
    if (typeof answer === 'string') return;
    const { status = 200, json = { seq: stored.length, first_seq: stored.length }, writer: row = request.number === 1 ? 'unknown' : 'next' } = answer;
    if (!answer.json && !known.has(key)) {
      known.add(key);
      for (const event of events) stored.push(event);
    }
    response.writeHead(status, row && status === 200 ? { 'scribe-writer': row } : {}).end(JSON.stringify(json));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close().closeAllConnections());
  return { url: `http://127.0.0.1:${server.address().port}`, requests, stored };
}
