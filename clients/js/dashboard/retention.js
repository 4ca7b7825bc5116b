/**
 * The retention policy, what it covers, what expires next, erasure requests, and why removal waits. The page changes none of them.
 *
 * @module
 */

import { ScribeError } from '../src/errors.js';
import { element, fill, part, say, time } from './elements.js';
import { keepCurrent } from './live.js';
import { linkTo } from './place.js';
import { readableText } from './readable.js';
import { count, counted, duration } from './units.js';

/** @import { Part } from './elements.js' */
/** @import { Server } from './server.js' */

/**
 * @typedef {{ time: string, by: string | null, reason: string }} Origin
 *
 * @typedef {object} Rules
 * @property {number} seq
 * @property {number} notice_secs
 * @property {{ streams: string, keep_secs: number | null }[]} rules
 * @property {{ name: string, streams: string }[]} holds
 *
 * @typedef {{ events: number, stream_count: number, names: string[] }} Covered
 *
 * @typedef {object} Retention The answer of `GET /api/v1/retention`.
 * @property {boolean} enabled
 * @property {(Rules & Origin) | null} policy
 * @property {string | null} notice_until
 * @property {{ name: string, streams: string, until: string }[]} released_holds
 * @property {{ [pattern: string]: number }} expired
 * @property {{ streams: string, time: string, events: number }[]} next
 * @property {'pending' | 'done'} state
 * @property {string[]} waiting_for
 * @property {{ rules: Covered[], holds: Covered[], complete: boolean }} coverage
 * @property {string[]} warnings
 * @property {number} overdue_secs
 *
 * @typedef {Origin & { id: number, records: number, state: string, notice_until: string | null }} Erasure
 */

const [RETENTION, ERASURES] = ['retention', 'erasures'].map((name) => `/api/v1/${name}?consistency=stale`);
const PAUSE_MS = 5_000;
const CLOSED_REQUESTS_MAX = 50;

/** @type {[name: string, secs: number][]} */
const SPANS = [['day', 86_400], ['hour', 3_600], ['minute', 60]];

/** @type {{ [state: string]: string }} */
const STATES = { notice: 'in notice period', held: 'blocked by a hold', pending: 'being erased', done: 'erased', cancelled: 'cancelled' };

/**
 * Whether retention is on, or has been. True if the node cannot say, so that the view can show why.
 *
 * @param {Server} server
 */
export async function isRetentionInUse(server) {
  try {
    const { enabled, policy } = await server.json(RETENTION);
    return enabled || policy !== null || (await server.json(ERASURES)).erasures.length > 0;
  } catch (error) {
    if (!(error instanceof ScribeError)) throw error;
    return true;
  }
}

/**
 * Shows the view and keeps it current.
 *
 * @param {Server} server
 * @param {AbortSignal} left Aborted when the user navigates away.
 */
export async function showRetention(server, left) {
  const [body, said] = [part('retention-body'), part('retention-said')];
  let shown = '';
  fill(body);
  say(said, 'Loading…');
  await keepCurrent(server, left, PAUSE_MS, async (signal) => {
    const [retention, { erasures }] = await Promise.all([server.json(RETENTION, signal), server.json(ERASURES, signal)]);
    // Drawing the same again would take the selection and the keyboard focus away.
    const text = JSON.stringify([retention, erasures]);
    if (text !== shown) fill(body, ...stateOf(retention, erasures), ...policyOf(retention), ...expiryOf(retention), ...requestsOf(erasures));
    shown = text;
    say(said, '');
  }, (error) => say(said, `${shown ? 'This view is out of date: ' : ''}${error.message}`));
}

/**
 * @param {Retention} retention
 * @param {Erasure[]} erasures
 */
function stateOf({ enabled, state, waiting_for: reasons, notice_until: until, warnings, overdue_secs: overdue }, erasures) {
  const inNotice = erasures.filter((erasure) => erasure.state === 'notice').length;
  const isWaiting = state === 'pending' || reasons.length > 0 || overdue > 0;
  const calm = enabled ? 'No removal is pending.' : 'Retention is off (ledger.retention): no removals are scheduled.';
  return [
    !isWaiting && element('p', {}, calm),
    isWaiting && warning(state === 'pending' ? 'Removal is pending: some files may still hold removed records' : 'Removal is blocked',
      overdue > 0 && element('p', {}, `The oldest due record is overdue by ${duration(overdue * 1_000)}.`), list(reasons)),
    warnings.length > 0 && warning(counted(warnings.length, 'warning'), list(warnings)),
    until !== null && warning('A policy change is in its notice period',
      element('p', {}, 'Until ', at(until), ', events protected by the previous policy are kept. If the last change was not intended, undo it or set a hold.')),
    inNotice > 0 && warning(`${counted(inNotice, 'erasure request')} can still be cancelled`),
  ];
}

/** @param {Retention} retention */
function policyOf({ policy, coverage, released_holds: released }) {
  const { rules = [], holds = [] } = policy ?? {};
  const covered = (/** @type {Covered} */ { events, stream_count: streams, names }) => {
    if (streams === 0) return 'no stream';
    const more = streams > names.length ? ` and ${counted(streams - names.length, 'more stream')}` : '';
    return `${coverage.complete ? '' : 'at least '}${counted(events, 'event')} in ${names.join(', ')}${more}`;
  };
  return [
    element('h2', {}, 'Policy'),
    policy === null
      ? element('p', {}, 'There is no policy: no event expires.')
      : element('p', {}, 'Set ', ...origin(policy), ' in ', recordLink(policy.seq), `, with a notice period of ${span(policy.notice_secs)}. Reason: `, readableText(policy.reason)),
    table('rules', ['Streams', 'Kept for', 'Covers'], rules.map(({ streams, keep_secs: secs }, row) => [
      pattern(streams), secs === null ? 'ever' : span(secs), covered(coverage.rules[row]),
    ])),
    table('holds', ['Streams on hold', 'Hold', 'Covers'], holds.map(({ name, streams }, row) => [
      pattern(streams), readableText(name), covered(coverage.holds[row]) + (streams === '*' ? '; and all key-value records' : ''),
    ])),
    table('released', ['Streams still on hold', 'Released hold', 'In force until'], released.map(({ name, streams, until }) => [
      pattern(streams), readableText(name), at(until),
    ])),
    element('p', { class: 'quiet' }, rules.length > 0 && 'Holds override all rules. A stream uses the rule with its exact name, or else the longest matching prefix. Streams without a rule are kept for ever. ',
      'Change the policy with ', element('code', {}, 'scribe retention set | unset | hold | release'), '.'),
  ];
}

/** @param {Retention} retention */
function expiryOf({ policy, next, expired }) {
  if (policy === null) return [];
  const gone = Object.entries(expired).filter(([, before]) => before > 0);
  return [
    element('h2', {}, 'Expires next'),
    next.length === 0 && element('p', {}, 'No sealed event is set to expire.'),
    table('next', ['Streams', 'Due', 'Events'], next.map(({ streams, time: due, events }) => [pattern(streams), at(due), count(events)])),
    gone.length > 0 && element('h2', {}, 'Expired'),
    table('expired', ['Streams', 'Events before record'], gone.map(([streams, before]) => [pattern(streams), count(before)])),
  ];
}

/** @param {Erasure[]} erasures The oldest first. */
function requestsOf(erasures) {
  const isClosed = (/** @type {Erasure} */ { state }) => ['done', 'cancelled'].includes(state);
  const newest = erasures.toReversed();
  const shown = [...newest.filter((erasure) => !isClosed(erasure)), ...newest.filter(isClosed).slice(0, CLOSED_REQUESTS_MAX)];
  return [
    element('h2', {}, 'Erasure requests'),
    erasures.length === 0 && element('p', {}, 'There are none.'),
    table('erasures', ['Request', 'State', 'Records', 'Asked', 'Reason'], shown.map((erasure) => [
      element('a', { href: linkTo('record', { seq: erasure.id }) }, erasure.id),
      element('span', {}, STATES[erasure.state] ?? erasure.state, ...(erasure.state === 'notice' && erasure.notice_until ? [' until ', at(erasure.notice_until)] : [])),
      count(erasure.records),
      element('span', {}, ...origin(erasure)),
      readableText(erasure.reason),
    ])),
    element('p', { class: 'quiet' },
      shown.length < erasures.length && element('span', {}, `${counted(erasures.length - shown.length, 'older request')}: see `, element('code', {}, 'scribe erase --list'), '. '),
      'Request an erasure with ', element('code', {}, 'scribe erase SEQ --reason TEXT'), ', and cancel with ', element('code', {}, 'scribe erase --cancel ID'), '.'),
  ];
}

/**
 * Nothing without rows.
 *
 * @param {string} name
 * @param {string[]} headings
 * @param {Part[][]} rows
 */
function table(name, headings, rows) {
  return rows.length > 0 && element('table', { id: `retention-${name}` },
    element('thead', {}, element('tr', {}, ...headings.map((heading) => element('th', {}, heading)))),
    element('tbody', {}, ...rows.map((cells) => element('tr', {}, ...cells.map((cell, column) => element('td', { 'data-name': headings[column] }, cell))))),
  );
}

/**
 * An age is never rounded.
 *
 * @param {number} secs
 */
function span(secs) {
  const [name, length] = SPANS.find(([, each]) => secs > 0 && secs % each === 0) ?? ['second', 1];
  return `${count(secs / length)} ${name}${secs === length ? '' : 's'}`;
}

/** @type {(title: string, ...parts: Part[]) => HTMLElement} */
const warning = (title, ...parts) => element('div', { class: 'verdict' }, element('div', { 'data-state': 'warned' }, element('strong', {}, title), ...parts));

/** @param {string[]} sentences */
const list = (sentences) => element('ul', {}, ...sentences.map((sentence) => element('li', {}, readableText(sentence))));

/** @param {Origin} of */
const origin = ({ time: when, by }) => ['on ', at(when), ...(by === null ? [] : [' by ', readableText(by)])];

/** @param {string} text RFC 3339. */
const at = (text) => time(Date.parse(text));

/** @param {string} streams */
const pattern = (streams) => element('code', {}, streams);

/** @param {number} seq */
const recordLink = (seq) => element('a', { href: linkTo('record', { seq }) }, `record ${count(seq)}`);
