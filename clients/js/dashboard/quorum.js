/**
 * How many more voters may fail before the cluster loses its quorum.
 *
 * @module
 */

import { counted } from './units.js';

/** @import { Member } from './status.js' */

/**
 * Learners do not vote, and a voter that is catching up cannot acknowledge writes yet.
 *
 * @param {Member[]} members
 * @returns {{ state: 'well' | 'warned' | 'bad' | 'unknown', text: string }}
 */
export function faultTolerance(members) {
  const voters = members.filter(({ role }) => role !== 'learner');
  const healthy = voters.filter((voter) => voter.healthy && !voter.catching_up).length;
  const unknown = voters.filter((voter) => voter.healthy === null).length;
  const quorum = Math.floor(voters.length / 2) + 1;
  const summary = `${healthy} of ${counted(voters.length, 'voter')} healthy`;
  if (healthy + unknown < quorum) return { state: 'bad', text: `${summary}: no quorum, ${quorum} needed` };
  if (unknown > 0) return { state: 'unknown', text: `${summary}, ${unknown} unknown` };
  const spare = healthy - quorum;
  if (healthy === voters.length) return { state: 'well', text: `${summary}: ${spare || 'none'} may fail` };
  if (spare > 0) return { state: 'warned', text: `${summary}: ${spare} more may fail` };
  return { state: 'bad', text: `${summary}: one more failure will stop writes` };
}

/** Members ask each other once a second; one that has been silent for longer than this counts as down. */
export const CONTACT_RECENT_MS = 3_000;
