/**
 * The client for Node.js: the same, and it remembers and spools in files.
 *
 * @module
 */

import { randomUUID } from 'node:crypto';
import { readFileSync, renameSync } from 'node:fs';
import { mkdir, open, readFile, rm } from 'node:fs/promises';
import { homedir } from 'node:os';
import { dirname, isAbsolute, join } from 'node:path';

import { forShell } from './advice.js';
import { Client as BrowserClient } from './client.js';
import { nodeJs } from './producer/node-host.js';

export * from './client.js';

/** @import { ClientOptions } from './client.js' */
/** @import { Storage } from './memory.js' */

/** @type {Storage} */
const inFiles = {
  place(name) {
    const config = process.env.XDG_CONFIG_HOME ?? '';
    return join(isAbsolute(config) ? config : join(homedir(), '.config'), 'scribe', 'checkpoints', name);
  },

  read: async (path) => readFile(path, 'utf8').catch(orMissing),

  async write(path, text, before) {
    await mkdir(dirname(path), { recursive: true });
    const draft = `${path}.${randomUUID()}.tmp`;
    try {
      const file = await open(draft, 'wx');
      try {
        await file.writeFile(text);
        await file.sync();
      } finally {
        await file.close();
      }
      // Nothing else of this program runs between the look and the replacement. Node.js has no lock against others.
      const there = before === undefined ? null : readNow(path);
      if (there !== null && there !== before) return false;
      renameSync(draft, path);
      return true;
    } finally {
      await rm(draft, { force: true });
    }
  },

  removal: (paths) => `rm ${paths.map(forShell).join(' ')}`,
};

/** @param {string} path */
function readNow(path) {
  try {
    return readFileSync(path, 'utf8');
  } catch (error) {
    return orMissing(error);
  }
}

/**
 * @param {unknown} error
 * @returns {null}
 */
function orMissing(error) {
  if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return null;
  throw error;
}

/** A ledger. */
export class Client extends BrowserClient {
  /**
   * @param {string | string[]} [servers]
   * @param {ClientOptions} [options]
   */
  constructor(servers, options) {
    super(servers, options, inFiles, nodeJs);
  }
}
