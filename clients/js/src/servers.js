/**
 * Which ledger each server showed.
 *
 * States are named after origins, so without this a new origin would be a first contact. `HOST%3APORT.origin` lies beside the
 * default states, and has the origin as plain text. `scribe verify` shares these files.
 *
 * @module
 */

import { Undecided } from './errors.js';
import { epochOf, Memory, unusable } from './memory.js';

/** @import { Remembered, Storage } from './memory.js' */

/**
 * `HOST:PORT`, the same for all spellings of a URL.
 *
 * @param {string} url
 */
export function addressOf(url) {
  const { hostname, port, protocol } = new URL(url);
  const host = hostname.replace(/\.+$/, '');
  return `${['localhost', '[::1]'].includes(host) ? '127.0.0.1' : host}:${port || (protocol === 'https:' ? 443 : 80)}`;
}

/** What is stored about one client's servers. */
export class KnownServers {
  #storage;
  #addresses;

  /**
   * @param {Storage} storage
   * @param {string[]} urls
   */
  constructor(storage, urls) {
    this.#storage = storage;
    this.#addresses = [...new Set(urls.map(addressOf))].sort();
  }

  /**
   * What the servers showed before they were restored as `origin`. Fails if that is another ledger.
   *
   * @param {string} origin
   * @returns {Promise<Remembered[]>}
   */
  async beforeRestore(origin) {
    const changed = await this.#changed(origin);
    if (changed.length > 0 && epochOf(origin) <= 1) throw this.#replaced(changed, origin);
    const places = new Set(changed.map(({ shown }) => this.#storage.place(Memory.fileName(String(shown)))));
    const found = await Promise.all([...places].map((place) => new Memory(this.#storage, place).newest()));
    return found.filter((remembered) => remembered !== null);
  }

  /**
   * Fails if `origin` is a restore of some other ledger, which contradicts nothing. A restore keeps its predecessors' keys among
   * the `listed` ones. They are unproven, and only choose between two failures.
   *
   * @param {string} origin
   * @param {unknown} listed
   */
  async checkDescent(origin, listed) {
    const changed = await this.#changed(origin);
    const names = (Array.isArray(listed) ? listed : []).map((key) => String(key).split('+')[0]);
    if (changed.length > 0 && !changed.some(({ shown }) => names.includes(String(shown)))) throw this.#replaced(changed, origin);
  }

  /**
   * Whether `origin` is remembered for each server.
   *
   * @param {string} origin
   */
  async allShow(origin) {
    return (await this.#read()).every(({ shown }) => shown === origin);
  }

  /**
   * Stores that all servers show `origin`. Call it only for a verified checkpoint.
   *
   * @param {string} origin
   */
  async remember(origin) {
    for (const { place, shown } of await this.#read()) {
      if (shown !== origin) await this.#storage.write(place, origin).catch((cause) => unusable(place, cause));
    }
  }

  /**
   * @param {{ address: string, place: string, shown: string | null }[]} changed
   * @param {string} origin
   */
  #replaced(changed, origin) {
    const [{ address, shown }] = changed;
    const what = `${address} now shows another ledger: ${JSON.stringify(shown)} was replaced by ${JSON.stringify(origin)}`;
    const removal = this.#storage.removal(changed.map(({ place }) => place));
    return new Undecided(`${what}. If this is expected, accept the new ledger with \`${removal}\`, and make a new client`);
  }

  /** @param {string} origin */
  async #changed(origin) {
    return (await this.#read()).filter(({ shown }) => shown !== null && shown !== origin);
  }

  #read() {
    return Promise.all(this.#addresses.map(async (address) => {
      const place = this.#storage.place(Memory.fileName(address).replace(/json$/, 'origin'));
      return { address, place, shown: await this.#storage.read(place).catch((cause) => unusable(place, cause)) };
    }));
  }
}
