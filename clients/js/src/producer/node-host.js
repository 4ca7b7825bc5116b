/**
 * What Node.js offers to a producer.
 *
 * @module
 */

import { Console } from 'node:console';
import { promisify } from 'node:util';
import { gzip } from 'node:zlib';

import { Spool } from '../spool/spool.js';

/** @import { Ending, Host } from './host.js' */

/** @type {Set<Ending>} All producers share two listeners, because Node.js warns of more than ten. */
const endings = new Set();
const onIdle = () => endings.forEach((ending) => ending.onIdle());
const onExit = () => endings.forEach((ending) => ending.onExit());

/** @type {Host} */
export const nodeJs = {
  // Each chunk of output waits for a turn of the event loop, which may be busy.
  gzip: (body) => promisify(gzip)(body, { level: 1, chunkSize: 1024 + (body.length >> 2) }),
  // An application may have sent the global console to a logger, and that to a producer.
  print: (line) => new Console(process.stderr).error(line),
  later: (run, ms) => setTimeout(run, ms).unref(),
  openSpool: (...how) => new Spool(...how),
  watchEnd(ending) {
    if (endings.size === 0) process.on('beforeExit', onIdle).on('exit', onExit);
    endings.add(ending);
    return () => {
      endings.delete(ending);
      if (endings.size === 0) process.off('beforeExit', onIdle).off('exit', onExit);
    };
  },
};
