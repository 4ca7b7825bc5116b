/**
 * The application in JavaScript. players.py describes its protocol.
 *
 * @module
 */

import { readFileSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { setImmediate } from 'node:timers/promises';

import { Client, HistoryLost, ScribeError } from '../../../../clients/js/src/node.js';

const [servers, stream, timeout] = process.argv.slice(2);
const client = new Client(servers.split(','), { apiKey: process.env.SCRIBE_API_KEY, timeoutMs: Number(timeout) * 1000 });
/** @type {ReturnType<Client['producer']>} */
let producer;
/** @type {AsyncIterator<any>} */
let reader;

/**
 * @param {string} path
 * @param {number} secs
 */
async function replay(path, secs) {
  const events = readFileSync(path, 'utf8').trimEnd().split('\n');
  const began = performance.now();
  for (let at = 0; at < events.length; at += 1) {
    producer.send(events[at]);
    // The producer sends only while the event loop turns.
    if (at % 200 === 0) await setImmediate();
  }
  await producer.flush({ timeoutMs: secs * 1000 });
  return { secs: (performance.now() - began) / 1000 };
}

/**
 * @param {any} given
 * @returns {Promise<object>}
 */
async function perform({ call, spool, max_bytes: maxBytes, event, path, secs, ...options }) {
  if (call === 'producer') producer = client.producer(stream, { spool, maxBytes });
  else if (call === 'send') producer.send(event);
  else if (call === 'flush') await producer.flush({ timeoutMs: secs * 1000 });
  else if (call === 'replay') return replay(path, secs);
  else if (call === 'close') await producer.close();
  else if (call === 'consumer') reader = client.consumer(stream, options)[Symbol.asyncIterator]();
  else if (call === 'follow') reader = client.follow(stream, options);
  else if (call === 'watch') reader = client.watch(`${stream}/`, options);
  else {
    const { value } = await reader.next();
    /** @type {{ seq: number, text: string }[]} */
    const records = value.events ?? [value];
    return { events: records.map(({ seq, text }) => [seq, text]), cursor: value.cursor, lag: value.lag };
  }
  return {};
}

/** @param {unknown} error */
function describe(error) {
  if (!(error instanceof ScribeError)) throw error;
  const loss = error instanceof HistoryLost && { reason: error.reason, parts_at: error.partsAt, cursor: error.cursor };
  return { error: error.name, message: error.message, ...loss };
}

for await (const line of createInterface({ input: process.stdin })) {
  const answer = await perform(JSON.parse(line)).catch(describe);
  // The next call begins only once this answer has left the process.
  await new Promise((written) => process.stdout.write(`${JSON.stringify(answer)}\n`, written));
}
