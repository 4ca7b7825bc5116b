/**
 * The Merkle tree of RFC 6962: what leads from leaves to a root.
 *
 * Roots and sizes come from signed checkpoints, and everything else here is a server's word until it leads to them.
 *
 * @module
 */

import { VerificationError } from '../errors.js';
import { isSame, sha256, toHex } from './hash.js';

/** Leaves and nodes are hashed in different domains, so that no node can be passed off as a leaf. */
const [LEAF, NODE] = [Uint8Array.of(0), Uint8Array.of(1)];

/** Root of the tree without leaves. */
const EMPTY_ROOT = sha256();

/**
 * The hash of a leaf.
 *
 * @param {Uint8Array} leaf
 * @returns {Uint8Array}
 */
export const leafHash = (leaf) => sha256(LEAF, leaf);

/**
 * The hash of two subtrees side by side.
 *
 * @param {Uint8Array} left
 * @param {Uint8Array} right
 * @returns {Uint8Array}
 */
const nodeHash = (left, right) => sha256(NODE, left, right);

/**
 * The root of the tree of these leaf hashes, of which there is one at least.
 *
 * @param {Uint8Array[]} hashes
 * @returns {Uint8Array}
 */
function rootOf(hashes) {
  let row = hashes;
  while (row.length > 1) {
    const above = [];
    // A last subtree without a sibling rises unchanged.
    for (let at = 0; at < row.length; at += 2) above.push(at + 1 < row.length ? nodeHash(row[at], row[at + 1]) : row[at]);
    row = above;
  }
  return row[0];
}

/**
 * Where a tree of so many leaves divides: the largest power of two below.
 *
 * @param {number} width
 */
function split(width) {
  let half = 1;
  while (2 * half < width) half *= 2;
  return half;
}

/**
 * The subtrees beside the way from a leaf up to the root, as ranges of leaves.
 *
 * @param {number} index
 * @param {number} size
 */
function siblingsOf(index, size) {
  const subtrees = [];
  let [begin, end] = [0, size];
  while (end - begin > 1) {
    const middle = begin + split(end - begin);
    if (index < middle) {
      subtrees.unshift(`${middle}-${end}`);
      end = middle;
    } else {
      subtrees.unshift(`${begin}-${middle}`);
      begin = middle;
    }
  }
  return subtrees;
}

/**
 * Checks that these are the leaves from `first` on of the tree of `size` leaves with this root.
 *
 * @param {number} first
 * @param {Uint8Array[]} leafHashes
 * @param {number} size
 * @param {[index: number, siblings: Uint8Array[]][]} proofs Inclusion proofs, each with its leaf's index: that of the first
 *   leaf, and that of the last one where the run ends within a subtree. Together they have the hash of everything beside the
 *   run.
 * @param {Uint8Array} root
 */
export function verifyRun(first, leafHashes, size, proofs, root) {
  const past = first + leafHashes.length;
  if (!(first >= 0 && first < past && past <= size && Number.isSafeInteger(size))) {
    throw new VerificationError(`a tree of ${size} leaves has no leaves ${first} to ${past - 1}`);
  }
  /** @type {Map<string, Uint8Array>} */
  const beside = new Map();
  for (const [index, siblings] of proofs) {
    const subtrees = siblingsOf(index, size);
    if (subtrees.length !== siblings.length) {
      throw new VerificationError(`leaf ${index} of ${size} has a proof of ${subtrees.length} hashes, not ${siblings.length}`);
    }
    subtrees.forEach((subtree, at) => beside.set(subtree, siblings[at]));
  }
  /** @type {(begin: number, end: number) => Uint8Array} */
  const subtree = (begin, end) => {
    if (first <= begin && end <= past) return rootOf(leafHashes.slice(begin - first, end - first));
    if (end <= first || past <= begin) {
      const hash = beside.get(`${begin}-${end}`);
      if (!hash) throw new VerificationError(`no proof has the hash of leaves ${begin} to ${end - 1}`);
      return hash;
    }
    const middle = begin + split(end - begin);
    return nodeHash(subtree(begin, middle), subtree(middle, end));
  };
  const found = subtree(0, size);
  if (isSame(found, root)) return;
  throw new VerificationError(
    `leaves ${first} to ${past - 1} lead to root ${toHex(found)}, not to ${toHex(root)} of the tree of ${size} leaves`,
  );
}

/**
 * Checks that this is leaf `index` of the tree of `size` leaves with this root.
 *
 * @param {Uint8Array} leafHash
 * @param {number} index
 * @param {number} size
 * @param {Uint8Array[]} siblings
 * @param {Uint8Array} root
 */
export function verifyInclusion(leafHash, index, size, siblings, root) {
  verifyRun(index, [leafHash], size, [[index, siblings]], root);
}

/** @param {number} number */
const isOdd = (number) => number % 2 === 1;
/** @param {number} number */
const half = (number) => Math.floor(number / 2);

/**
 * Checks that the tree of `now` leaves begins with the tree of `before` leaves (RFC 9162, section 2.1.4.2).
 *
 * @param {number} before
 * @param {number} now
 * @param {Uint8Array} rootBefore
 * @param {Uint8Array} rootNow
 * @param {Uint8Array[]} hashes
 */
export function verifyConsistency(before, now, rootBefore, rootNow, hashes) {
  const refuse = (/** @type {string} */ what) => new VerificationError(`from ${before} to ${now} leaves: ${what}`);
  if (!(before >= 0 && before <= now && Number.isSafeInteger(now))) throw refuse('invalid tree sizes: a tree cannot shrink');
  if (before === 0 || before === now) {
    if (hashes.length > 0 || !isSame(rootBefore, before === now ? rootNow : EMPTY_ROOT)) {
      throw refuse('the roots contradict each other, or the proof is not empty');
    }
    return;
  }
  // Positions are halved as numbers: shifts work on 32 bits here.
  let [node, last] = [before - 1, now - 1];
  while (isOdd(node)) [node, last] = [half(node), half(last)];
  // A complete tree is a subtree of the later one, and the proof leaves its root out.
  const path = node === 0 ? [rootBefore, ...hashes] : hashes;
  if (path.length === 0) throw refuse('the proof is too short');
  let [old, fresh] = [path[0], path[0]];
  for (const sibling of path.slice(1)) {
    if (last === 0) throw refuse('the proof is too long');
    if (isOdd(node) || node === last) {
      [old, fresh] = [nodeHash(sibling, old), nodeHash(sibling, fresh)];
      while (!isOdd(node) && node !== 0) [node, last] = [half(node), half(last)];
    } else {
      fresh = nodeHash(fresh, sibling);
    }
    [node, last] = [half(node), half(last)];
  }
  if (last !== 0) throw refuse('the proof is too short');
  if (!isSame(old, rootBefore)) throw refuse('the proof does not lead to the root of the earlier tree');
  if (!isSame(fresh, rootNow)) throw refuse('the proof does not lead to the root of the later tree');
}
