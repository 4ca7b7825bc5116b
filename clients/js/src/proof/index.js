/**
 * Checks what a ledger proves, without a server: pure functions over texts and bytes, for browsers and Node.js.
 *
 * @module
 */

export { Quorum, WitnessKey } from './cosignature.js';
export { checkKeyProof, Claim } from './key-map.js';
export { Leaf } from './leaf.js';
export { Checkpoint, VerifierKey } from './note.js';
export { Receipt } from './receipt.js';
export { verifyConsistency, verifyInclusion, verifyRun } from './tree.js';
