/**
 * Makes a spool's files and folders durable.
 *
 * @module
 */

import { closeSync, fsync, fsyncSync, lstatSync, mkdirSync, openSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import { promisify } from 'node:util';

/** Events are personal data. */
export const [FILE_MODE, FOLDER_MODE] = [0o600, 0o700];

export const IS_WINDOWS = process.platform === 'win32';

/** Half of the second that a power cut may lose, so that the sync itself has time. */
export const SYNC_MS = 500;

/** @type {(error: unknown, ...codes: string[]) => boolean} */
export const hasCode = (error, ...codes) => codes.includes(Object(error).code);

/** @param {string} path */
export const isThere = (path) => lstatSync(path, { throwIfNoEntry: false }) !== undefined;

/**
 * Does something with a file that may be gone.
 *
 * @template T
 * @param {() => T} action
 */
export function unlessGone(action) {
  try {
    return action();
  } catch (error) {
    if (!hasCode(error, 'ENOENT')) throw error;
    return undefined;
  }
}

/**
 * Nothing if the path is gone. Windows syncs no folder, and only a file that is open for writing.
 *
 * @param {string} path
 */
const openToSync = (path) => unlessGone(() => (IS_WINDOWS && lstatSync(path).isDirectory() ? undefined : openSync(path, IS_WINDOWS ? 'r+' : 'r')));

/**
 * Syncs a file or a folder in another thread. The sync begins during the call, so it needs no turn of the event loop.
 *
 * @param {string} path
 */
export async function sync(path) {
  const file = openToSync(path);
  if (file === undefined) return;
  try {
    await promisify(fsync)(file);
  } finally {
    closeSync(file);
  }
}

/**
 * Makes a folder with those above it, and returns the folders that have a new entry.
 *
 * @param {string} path Absolute.
 */
export function makeFolder(path) {
  const first = mkdirSync(path, { recursive: true, mode: FOLDER_MODE });
  const changed = [];
  for (let made = path; first !== undefined && made.length >= first.length; made = dirname(made)) changed.push(dirname(made));
  return changed;
}

/**
 * @param {string} path
 * @param {Uint8Array} bytes
 */
export async function writeDurably(path, bytes) {
  const changed = makeFolder(dirname(path));
  await writeFile(path, bytes, { mode: FILE_MODE });
  await Promise.all([path, dirname(path), ...changed].map(sync));
}

/** The files and folders that have changed since their last sync began. */
export class Unsynced {
  /** @type {Set<string>} */
  #paths = new Set();
  /** @type {Set<string>[]} Those whose sync has not ended. */
  #syncing = [];
  #syncedAt = -Infinity;
  #onFailure;

  /** @param {(error: unknown) => void} onFailure */
  constructor(onFailure) {
    this.#onFailure = onFailure;
  }

  /** @param {string} path */
  add(path) {
    this.#paths.add(path);
  }

  /** Begins a sync if the last one is long ago. No timer fires while the program is in a loop of its own. */
  beginIfDue() {
    if (performance.now() - this.#syncedAt >= SYNC_MS) this.syncAll();
  }

  async syncAll() {
    const paths = this.#paths;
    if (paths.size === 0) return;
    [this.#paths, this.#syncedAt] = [new Set(), performance.now()];
    this.#syncing.push(paths);
    await Promise.all([...paths].map((path) => sync(path).catch(this.#onFailure)));
    this.#syncing.splice(this.#syncing.indexOf(paths), 1);
  }

  /** Blocks until all is synced. */
  syncNow() {
    for (const path of [...this.#syncing, this.#paths].flatMap((paths) => [...paths])) {
      let file;
      try {
        file = openToSync(path);
        if (file !== undefined) fsyncSync(file);
      } catch (error) {
        this.#onFailure(error);
      } finally {
        if (file !== undefined) closeSync(file);
      }
    }
    this.#paths.clear();
  }
}
