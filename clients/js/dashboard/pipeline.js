/**
 * The stages that a record goes through: what waits in each, for how long, and how much has passed.
 *
 * @module
 */

import { growth } from './live.js';
import { element, mark, part, say } from './elements.js';
import { count, counted, duration, plural, rate, UNKNOWN } from './units.js';

/** @import { Look } from './status.js' */
/** @import { Warning } from './warnings.js' */

/**
 * @typedef {object} Step
 * @property {string} name As the node calls it.
 * @property {string} items What it takes, in the singular.
 * @property {string} does
 * @property {number} longMs From here on something has waited for long.
 * @property {boolean} [isSlow] Few items, so that they are counted by the minute.
 */

/** @type {Step[]} */
const STEPS = [
  { name: 'ingest', items: 'request', does: 'in flight', longMs: 1_000 },
  { name: 'batch', items: 'operation', does: 'grouped while the disk is busy', longMs: 500 },
  { name: 'replicate', items: 'entry', does: 'written to the disks of a quorum', longMs: 500 },
  { name: 'apply', items: 'entry', does: 'numbered and acknowledged', longMs: 500 },
  { name: 'prove', items: 'record', does: 'hashed into the Merkle tree', longMs: 5_000 },
  { name: 'seal', items: 'segment', does: 'written as files', longMs: 60_000 },
  { name: 'index', items: 'segment', does: 'added to the key index', longMs: 600_000 },
  { name: 'archive', items: 'segment', does: 'copied to the archive by the leader', longMs: 7_200_000 },
];

/** No stage counts as stuck sooner. */
const STUCK_MS = 5_000;

/**
 * A stage is slow when its oldest item has waited too long, and stuck when nothing passes either.
 *
 * @param {Look[]} looks
 * @param {Step} step
 */
function stateOf(looks, { name, longMs, items }) {
  const { depth = 0, oldest_ms: oldest = 0 } = looks[looks.length - 1].status.stages[name] ?? {};
  if (depth === 0) return 'idle';
  if (oldest <= longMs) return 'busy';
  const passing = growth(looks, items === 'segment' ? 60_000 : STUCK_MS, (status) => status.stages[name]?.passed);
  return oldest > STUCK_MS && passing === 0 ? 'stuck' : 'slow';
}

/**
 * A warning about the last stuck stage, which holds up those before it. Ingest and archive have warnings of their own.
 *
 * @param {Look[]} looks
 * @returns {Warning[]}
 */
export function stuckWarnings(looks) {
  const step = STEPS.slice(1, -1).findLast((each) => stateOf(looks, each) === 'stuck');
  if (!step) return [];
  const todo = step.name === 'replicate' ? 'Check the members’ disks and the network between them.' : 'Check this node’s disk and its log.';
  return [{ isGrave: true, what: `The ${step.name} stage is stuck`, todo }];
}

/** Draws the stages, empty. */
export function drawPipeline() {
  part('pipeline').append(
    ...STEPS.map(({ name, items, does }) =>
      element('li', { id: `stage-${name}`, title: `${plural(items)} ${does}` },
        element('h3', {}, name),
        element('p', { class: 'rate' }, UNKNOWN),
        element('p', { class: 'items' }, plural(items)),
        element('p', { class: 'waiting' }, UNKNOWN),
      )),
  );
}

/** @param {Look[]} looks */
export function showPipeline(looks) {
  const { stages } = looks[looks.length - 1].status;
  for (const step of STEPS) {
    const { name, items, isSlow = items === 'segment' } = step;
    const stage = stages[name];
    const [, passed, , waiting] = part(`stage-${name}`).children;
    const perSecond = growth(looks, isSlow ? 60_000 : 6_000, (status) => status.stages[name]?.passed);
    const state = stateOf(looks, step);
    say(passed, state === 'stuck' ? 'Stuck' : perSecond === undefined ? UNKNOWN : isSlow ? `${count(perSecond * 60)}/min` : rate(perSecond));
    if (!stage) {
      say(waiting, UNKNOWN);
      continue;
    }
    say(waiting, stage.depth === 0 ? '0 queued' : `${count(stage.depth)} queued, ${duration(stage.oldest_ms)}`);
    waiting.setAttribute('title', `${counted(stage.depth, items)} queued; the oldest for ${duration(stage.oldest_ms)}`);
    mark(part(`stage-${name}`), 'state', state);
  }
}
