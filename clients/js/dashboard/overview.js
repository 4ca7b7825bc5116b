/**
 * How the node and its ledger fare: the first thing that the page shows.
 *
 * @module
 */

import { element, fill, mark, part, say } from './elements.js';
import { drawHour } from './hour.js';
import { showMembers, showMembersUnknown } from './members.js';
import { drawPipeline, showPipeline, stuckWarnings } from './pipeline.js';
import { drawPositions, showPositions } from './positions.js';
import { bytes, count, counted, duration } from './units.js';
import { warnings } from './warnings.js';

/** @import { Look, Status } from './status.js' */
/** @import { Warning } from './warnings.js' */

/** Draws what has a fixed form. */
export function drawOverview() {
  drawPipeline();
  drawHour();
  drawPositions();
}

/** @param {Look[]} looks */
export function showOverview(looks) {
  const { status } = looks[looks.length - 1];
  list([...stuckWarnings(looks), ...warnings(status)]);
  say(part('integrity'), integrityOf(status));
  mark(part('integrity'), 'state', status.integrity?.state ?? '');
  say(part('records'), count(status.records.applied));
  say(part('uptime'), duration(status.uptime_ms));
  showPipeline(looks);
  showPositions(status);
  showMembers(status);
  showArchive(status);
}

/**
 * The node's verdict. An empty ledger has nothing to verify, before its first pass or after, so only the notes behind the first clause are kept.
 *
 * @param {Status} status
 */
function integrityOf({ integrity, records }) {
  if (!integrity) return '';
  const { state, summary, local } = integrity;
  const checked = local ? local.verified_records + local.unverified_records : records.applied;
  if (state === 'damaged' || checked > 0) return sentence(summary);
  const verdict = records.applied === 0 ? 'no records to verify yet' : 'the ledger was empty when it was last checked';
  return sentence([verdict, ...summary.split('; ').slice(1)].join('; '));
}

/** Takes back the states that the node has reported. Its numbers stay, and are marked as old. */
export function showUnknown() {
  showMembersUnknown();
  say(part('archive-state'), 'unknown');
}

/**
 * Says that whoever looks may not see how the node is.
 *
 * @param {string} why
 * @param {boolean} isBehindProxy Whether a sign-in proxy gives the credentials.
 */
export function showRefusal(why, isBehindProxy) {
  const todo = isBehindProxy ? 'Sign in again.' : 'Use an API key with the grant “monitor”; with “monitor+read-only” the page shows everything.';
  list([{ isGrave: false, what: 'Permission denied for the node’s status', why, todo }]);
}

/** @param {Warning[]} found */
function list(found) {
  const isGrave = found[0]?.isGrave ?? false;
  mark(part('state'), 'state', isGrave ? 'bad' : found.length > 0 ? 'warned' : 'well');
  say(part('state'), found.length === 0 ? 'Healthy' : counted(found.length, 'warning'));
  const text = JSON.stringify(found);
  const shown = part('warnings');
  // Whoever reads them is not disturbed while they stay the same.
  if (shown.getAttribute('data-text') === text) return;
  shown.setAttribute('data-text', text);
  fill(shown, ...found.map(({ isGrave: grave, what, why, todo }) =>
    element('li', { 'data-state': grave ? 'bad' : 'warned' },
      element('strong', {}, what),
      why && element('p', {}, `${sentence(why)}`),
      todo && element('p', { class: 'todo' }, todo),
    )));
}

/**
 * The node speaks in half sentences, which stand in others elsewhere.
 *
 * @param {string} text
 */
const sentence = (text) =>
  `${text.replace(/^[a-z](?!\S*[/_])/, (first) => first.toUpperCase())}${/[.!?]$/.test(text) ? '' : '.'}`;

/**
 * The recovery point, in words.
 *
 * @param {Status['archive']} archive
 */
function unarchived({ unarchived_records: records, unarchived_ms: oldest }) {
  if (records === null) return '–';
  return records === 0 ? 'nothing' : `${counted(records, 'record')} of the last ${duration(oldest ?? 0)}`;
}

/** What the states of an archive mean. @type {{ [state: string]: string }} */
const ARCHIVE = { off: 'disabled', starting: 'starting', ok: 'healthy', away: 'unreachable', refused: 'request denied', full: 'full', broken: 'corrupt' };

/** @param {Status} status */
function showArchive({ archive, records, stages }) {
  say(part('archive-place'), archive.place ?? 'none');
  say(part('archive-state'), ARCHIVE[archive.state] ?? archive.state);
  const { depth = 0, oldest_ms: oldest = 0 } = stages.archive ?? {};
  say(part('archive-lag'), depth === 0 ? 'no sealed segments pending' : `${counted(depth, 'segment')}, ${duration(oldest)} behind`);
  say(part('archive-records'), counted(records.archived, 'record'));
  say(part('archive-unarchived'), unarchived(archive));
  say(part('archive-local'), bytes(archive.local_bytes));
  say(part('archive-cold'), counted(archive.cold_segments, 'segment'));
}
