/**
 * Shows that a producer lives, and finds out whether others do.
 *
 * Node.js has no `flock`, so its lock is a Unix socket on which it listens. The kernel answers for a process that is busy or
 * stopped, and refuses for one that has died, whoever has its pid now. On Windows, the lock is an empty folder that stands for a
 * named pipe.
 *
 * @module
 */

import { accessSync, chmodSync, closeSync, constants, lstatSync, mkdirSync, openSync, renameSync, rmdirSync, unlinkSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';

import { FILE_MODE, hasCode, IS_WINDOWS, isThere, unlessGone } from './disk.js';
import { drawOwner, lockName } from './names.js';

/** @import { Server, Socket } from 'node:net' */

/** What every system takes as the path of a socket. Node.js cuts a longer one in silence. */
const SOCKET_PATH_BYTES_MAX = 103;

/** One producer's lock. */
export class Lock {
  owner = drawOwner();
  #directory;
  /** @type {Server | undefined} */
  #server;
  /** @type {Set<Socket>} */
  #visitors = new Set();
  /**
   * A connection to each live owner. It stays open, because on macOS new ones would fill the backlog of an owner whose event loop
   * is blocked, and then be refused.
   *
   * @type {Map<string, Socket>}
   */
  #visits = new Map();

  /** @param {string} directory */
  constructor(directory) {
    this.#directory = directory;
  }

  /** Whether others can see that this producer lives. */
  get isHeld() {
    return this.#server !== undefined && isThere(this.#path(this.owner));
  }

  /** Takes the lock, or takes it again after its file was removed. It is held when the call returns. */
  take() {
    accessSync(this.#directory, constants.W_OK);
    this.#server?.close();
    this.#server = undefined;
    const server = createServer((socket) => {
      this.#visitors.add(socket);
      keepOpen(socket, () => this.#visitors.delete(socket));
    });
    // A socket refuses connections between bind and listen, so it gets its name only afterwards.
    const draft = `${this.owner}.new`;
    // Without `exclusive`, the primary of a cluster would listen for its worker, and outlive it.
    this.#reach(this.owner, draft, (path) => server.on('error', () => {}).listen({ path, exclusive: true }).unref());
    if (!server.listening) throw new Error('no Unix socket can be made there: it needs a local file system with free space');
    try {
      if (IS_WINDOWS) {
        mkdirSync(this.#path(this.owner));
      } else {
        chmodSync(join(this.#directory, draft), FILE_MODE);
        renameSync(join(this.#directory, draft), this.#path(this.owner));
      }
    } catch (error) {
      server.close();
      throw error;
    }
    this.#server = server;
  }

  release() {
    this.#server?.close();
    this.#server = undefined;
    for (const socket of [...this.#visitors, ...this.#visits.values()]) socket.destroy();
    this.remove(this.owner);
  }

  /** @param {string} owner A dead one. */
  remove(owner) {
    unlessGone(() => (IS_WINDOWS ? rmdirSync : unlinkSync)(this.#path(owner)));
  }

  /**
   * In any doubt an owner is alive. `flock` means that it is a program in another language, which Node.js cannot ask.
   *
   * @param {string} owner
   * @returns {Promise<'alive' | 'dead' | 'flock'>}
   */
  async probe(owner) {
    if (this.#visits.get(owner)?.readable) return 'alive';
    const lock = lstatSync(this.#path(owner), { throwIfNoEntry: false });
    if (!lock) return 'dead';
    if (lock.isFile()) return 'flock';
    const socket = this.#reach(owner, lockName(owner), (path) => connect(path));
    const failure = await new Promise((resolve) => socket.once('connect', resolve).once('error', resolve));
    if (failure) return hasCode(failure, 'ECONNREFUSED', ...(IS_WINDOWS ? ['ENOENT'] : [])) ? 'dead' : 'alive';
    this.#visits.set(owner, socket);
    keepOpen(socket, () => this.#visits.get(owner) === socket && this.#visits.delete(owner));
    return 'alive';
  }

  /** @param {string} owner */
  #path(owner) {
    return join(this.#directory, lockName(owner));
  }

  /**
   * Calls `use` with a path for an owner's socket, which is valid only during that call.
   *
   * @template T
   * @param {string} owner
   * @param {string} name
   * @param {(path: string) => T} use
   */
  #reach(owner, name, use) {
    if (IS_WINDOWS) return use(`\\\\.\\pipe\\scribe-${owner}`);
    const excess = Buffer.byteLength(this.#path(owner)) - SOCKET_PATH_BYTES_MAX;
    if (excess <= 0) return use(join(this.#directory, name));
    if (process.platform !== 'linux') throw new Error(`its path is ${excess} bytes too long for a Unix socket: use a shorter one, or a symbolic link`);
    const directory = openSync(this.#directory, 'r');
    try {
      return use(`/proc/self/fd/${directory}/${name}`);
    } finally {
      closeSync(directory);
    }
  }
}

/**
 * Keeps a connection until its other end closes, without keeping the program alive.
 *
 * @param {Socket} socket
 * @param {() => void} onClose
 */
const keepOpen = (socket, onClose) => socket.on('error', () => {}).on('close', onClose).resume().unref();
