/**
 * A service with pino. GET /COUNT logs so many payments, and answers with the seconds of the slowest call.
 *
 * @module
 */

import { randomBytes } from 'node:crypto';
import { openSync, writeSync } from 'node:fs';
import { createServer } from 'node:http';

import pino from 'pino';
import { Client } from 'scribe-ledger';

const client = new Client(String(process.env.SCRIBE_SERVER).split(','), { apiKey: process.env.SCRIBE_API_KEY });
const log = pino(client.producer('payments', { spool: 'spool-node' }).destination());
const worker = `node-${randomBytes(4).toString('hex')}`;
const records = openSync(`records/${worker}`, 'w');
let number = 0;

createServer((request, response) => {
  let slowestMs = 0;
  for (const end = number + Number(request.url?.slice(1)); number < end; number++) {
    const cents = Math.floor(Math.random() * 2 ** 20);
    const began = performance.now();
    log.info({ worker, number, cents }, 'paid');
    slowestMs = Math.max(slowestMs, performance.now() - began);
    writeSync(records, `${number} ${cents}\n`);
  }
  response.end(String(slowestMs / 1000));
}).listen(Number(process.argv[2]), '127.0.0.1');
