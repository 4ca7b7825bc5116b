// Compares pino through a producer with pino's synchronous file, in CPU time of the whole process until the last
// acknowledgement. Also measures the consumer. Exits with 1 if the producer takes more than twice the time.
//
//     SCRIBE_BIN=../../target/release node bench/pino.js [EVENTS [ROUNDS]]

import { execFile } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { setImmediate, setTimeout } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

import pino from 'pino';

import { startNode, temporary } from '../test/nodes.js';

const RATIO_MAX = 2;
const EVENTS_A_TURN = 200;

/** Events a second. A steady rate makes small batches, which cost more for each event. */
const RATES = { 'as fast as possible': Infinity, '20,000 a second': 20_000 };

/** @param {number[]} figures */
const median = (figures) => figures.toSorted((one, other) => one - other)[figures.length >> 1];

function cpuMicroseconds() {
  const { user, system } = process.cpuUsage();
  return user + system;
}

/**
 * Logs lines of about 200 bytes.
 *
 * @param {pino.Logger} logger
 * @param {number} events
 * @param {number} rate
 */
async function log(logger, events, rate) {
  const start = performance.now();
  for (let sent = 0; sent < events; sent += 1) {
    const payment = { request: randomUUID(), user: `u${Math.floor(Math.random() * 50_000)}`, action: sent % 9 ? 'charge' : 'refund', cents: Math.floor(Math.random() * 100_000), currency: 'EUR' };
    logger.info(payment, 'payment accepted');
    if (sent % EVENTS_A_TURN === 0) await (rate === Infinity ? setImmediate() : setTimeout(start + (1000 * sent) / rate - performance.now()));
  }
}

/**
 * One side of a round, in a process of its own.
 *
 * @param {{ side: string, url: string, place: string, stream: string, events: number, rate: number | null }} run
 * @returns {Promise<number>} Microseconds of CPU for an event.
 */
async function measure({ side, url, place, stream, events, rate }) {
  if (side === 'file') {
    await log(pino(pino.destination({ dest: place, sync: true })), events, rate ?? Infinity);
  } else {
    const { Client } = await import('../src/node.js');
    const producer = new Client(url).producer(stream, { spool: place });
    await log(pino(producer.destination()), events, rate ?? Infinity);
    await producer.flush({ timeoutMs: 600_000 });
    await producer.close();
    if (producer.destination().dropped > 0) throw new Error('lines were dropped');
  }
  return cpuMicroseconds() / events;
}

/**
 * Also shows that the producer has stored all its events.
 *
 * @param {string} url
 * @param {string} stream
 * @param {number} events
 */
async function consume(url, stream, events) {
  const { Client } = await import('../src/node.js');
  const [start, cpu] = [performance.now(), cpuMicroseconds()];
  let [count, bytes] = [0, 0];
  for await (const batch of new Client(url).consumer(stream)) {
    for (const { text } of batch.events) bytes += text.length;
    count += batch.events.length;
    if (count >= events || batch.lag === 0) break;
  }
  if (count !== events) throw new Error(`the consumer has read ${count} of ${events} events`);
  return { rate: (1000 * count) / (performance.now() - start), cpu: (cpuMicroseconds() - cpu) / count, bytes: bytes / count };
}

/**
 * @param {{ after: (end: () => unknown) => void }} scope
 * @param {number} events
 * @param {number} rounds
 */
async function compare(scope, events, rounds) {
  const [{ url }, directory] = [await startNode(scope), await temporary(scope)];
  const streams = [];
  for (const [load, rate] of Object.entries(RATES)) {
    /** @type {{ [side: string]: number[] }} */
    const costs = { file: [], producer: [] };
    for (let round = 0; round < rounds; round += 1) {
      const stream = `round-${streams.length}`;
      streams.push(stream);
      for (const side of round % 2 ? ['producer', 'file'] : ['file', 'producer']) {
        const run = JSON.stringify({ side, url, place: join(directory, `${stream}.${side}`), stream, events, rate });
        costs[side].push(Number((await promisify(execFile)(process.execPath, [fileURLToPath(import.meta.url), run])).stdout));
      }
    }
    const ratio = median(costs.producer.map((cost, round) => cost / costs.file[round]));
    console.log(`${load}: file ${median(costs.file).toFixed(2)} µs, producer ${median(costs.producer).toFixed(2)} µs, ratio ${ratio.toFixed(2)} (at most ${RATIO_MAX})`);
    if (ratio > RATIO_MAX) process.exitCode = 1;
  }
  const reads = [];
  for (const stream of streams) reads.push(await consume(url, stream, events));
  const [rate, cpu, bytes] = [reads.map((read) => read.rate), reads.map((read) => read.cpu), reads.map((read) => read.bytes)].map(median);
  console.log(`consumer: ${Math.round(rate)} events a second, ${cpu.toFixed(2)} µs of CPU for each, of ${Math.round(bytes)} bytes`);
}

const [first = '300000', rounds = '5'] = process.argv.slice(2);
if (first.startsWith('{')) {
  console.log(await measure(JSON.parse(first)));
} else {
  /** @type {(() => unknown)[]} */
  const ends = [];
  try {
    await compare({ after: (end) => ends.unshift(end) }, Number(first), Number(rounds));
  } finally {
    for (const end of ends) await end();
  }
}
