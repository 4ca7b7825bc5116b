/**
 * Takes over the parts of dead producers, and clears away what else they have left.
 *
 * @module
 */

import { readdirSync, renameSync, rmdirSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';

import { hasCode, unlessGone } from './disk.js';
import { isPartOfAnyVersion, ownerIn, partName, readPartName } from './names.js';

/** @import { Lock } from './lock.js' */
/** @import { Part } from './names.js' */

/**
 * Renames the parts of this stream whose owners are dead to the lock's owner. Of several adopters, one rename succeeds.
 *
 * @param {string} directory
 * @param {Lock} lock
 * @param {string} stream
 * @returns {Promise<{ owned: Part[], left: Map<string, string> }>} All parts that the lock's owner has now, and why each of those
 *   stays that nobody may be sending.
 */
export async function adoptParts(directory, lock, stream) {
  // One turn of the event loop shows which connections to other owners have closed.
  await setImmediate();
  const names = unlessGone(() => readdirSync(directory)) ?? [];
  const owners = new Set(names.flatMap((name) => ownerIn(name) ?? []).filter((owner) => owner !== lock.owner));
  const states = new Map(await Promise.all([...owners].map(async (owner) => /** @type {const} */ ([owner, await lock.probe(owner)]))));
  const [owned, left] = [/** @type {Part[]} */ ([]), new Map()];
  for (const name of names.filter(isPartOfAnyVersion)) {
    const [part, owner, path] = [readPartName(name), ownerIn(name), join(directory, name)];
    const state = owner === undefined ? 'dead' : states.get(owner);
    if (part?.owner === lock.owner) {
      owned.push(part);
    } else if (state === 'flock' && part?.stream === stream) {
      left.set(name, 'Node.js cannot tell whether its producer in Python or Rust lives. If that has died, start a producer in one of those languages');
    } else if (state !== 'dead' || (part && removeIfEmpty(path))) {
      continue;
    } else if (part?.stream !== stream) {
      left.set(name, part ? `its producer has died. Start a producer of stream ${part.stream}` : 'a newer client has written it. Start a producer of that version');
    } else {
      const adopted = { ...part, owner: lock.owner };
      unlessGone(() => {
        renameSync(path, join(directory, partName(adopted)));
        owned.push(adopted);
      });
    }
  }
  const named = new Set([...left.keys()].map(ownerIn));
  for (const [owner, state] of states) if (state === 'dead' && !named.has(owner)) lock.remove(owner);
  return { owned, left };
}

/**
 * Whether a folder is gone now.
 *
 * @param {string} path
 */
export function removeIfEmpty(path) {
  try {
    rmdirSync(path);
    return true;
  } catch (error) {
    return hasCode(error, 'ENOENT');
  }
}
