/**
 * What a producer needs from the program around it, and what a browser has of that.
 *
 * @module
 */

/** @import { Reports, Store } from './queue.js' */

/**
 * @typedef {object} Host
 * @property {(body: Uint8Array) => Promise<Uint8Array>} gzip
 * @property {(line: string) => void} print Shows a report, and goes through no logger.
 * @property {(run: () => void, ms: number) => ReturnType<typeof setTimeout>} later A timer that keeps no program alive.
 * @property {(directory: string, stream: string, maxBytes: number, reports: Reports) => Store} openSpool
 * @property {(ending: Ending) => () => void} watchEnd Returns the function that stops the watching.
 *
 * @typedef {object} Ending
 * @property {() => void} onIdle The program has nothing left to do. What this begins keeps it alive.
 * @property {() => void} onExit The program ends, and waits for nothing.
 */

/** @type {Host} */
export const browser = {
  async gzip(body) {
    const packed = new Blob([/** @type {BlobPart} */ (body)]).stream().pipeThrough(new CompressionStream('gzip'));
    return new Uint8Array(await new Response(packed).arrayBuffer());
  },
  print: (line) => console.error(line),
  later: (run, ms) => setTimeout(run, ms),
  openSpool() {
    throw new TypeError('a spool needs Node.js: pass spool: null, and flush before the page closes');
  },
  // A page is not told reliably that it ends.
  watchEnd: () => () => {},
};
