/**
 * All members of the cluster, as the node that gives the page sees them.
 *
 * @module
 */

import { element, fill, mark, part, say } from './elements.js';
import { CONTACT_RECENT_MS, faultTolerance } from './quorum.js';
import { bytes, counted, duration, moment, UNKNOWN } from './units.js';

/** @import { Member, Status } from './status.js' */

/** Headings of the columns, which stand beside their cells on a phone. */
const COLUMNS = ['Node', 'Role', 'State', 'Last contact', 'Replication lag', 'Clock skew', 'Free disk', 'Version', 'Address'];

/** A clock that is further off is told in a warning, too. */
const CLOCK_RIGHT_MS = 100;

/** @param {Status} status */
export function showMembers({ members, node_id: me, leader_id: leader, feature_level: level, log }) {
  const [table, body] = [part('members'), part('members-rows')];
  const ids = members.map((member) => member.node_id).join();
  if (table.getAttribute('data-ids') !== ids) {
    table.setAttribute('data-ids', ids);
    fill(body, ...members.map(() => element('tr', {}, ...COLUMNS.map((name) => element('td', { 'data-name': name }, element(name === 'Address' ? 'a' : 'span'))))));
  }
  const { state, text } = faultTolerance(members);
  say(part('quorum'), text);
  mark(part('quorum'), 'state', state);
  say(part('feature-level'), level ? `· feature level ${level}` : '');
  members.forEach((member, at) => {
    const row = body.children[at];
    // A new leader that has never reached a member takes it to lack the whole log.
    const isUnplaced = member.healthy === false && (member.lag ?? 0) > (log.committed ?? Infinity);
    const texts = textsOf({ ...member, lag: isUnplaced ? null : member.lag }, me, leader);
    texts.forEach((text, column) => say(row.children[column].children[0], text));
    // Where it has a page of its own.
    row.children[texts.length - 1].children[0].setAttribute('href', `${location.protocol}//${member.http_addr}/ui`);
    mark(row, 'state', stateOf(member));
  });
}

/** Nobody can say how the members are while the node does not. */
export function showMembersUnknown() {
  say(part('quorum'), '');
  for (const row of part('members-rows').children) {
    mark(row, 'state', 'unknown');
    for (const name of ['Role', 'State', 'Last contact', 'Replication lag', 'Clock skew']) say(row.children[COLUMNS.indexOf(name)].children[0], name === 'State' ? 'unknown' : UNKNOWN);
  }
}

/**
 * @param {Member} member
 * @param {number} me
 * @param {number | null} leader
 */
function textsOf(member, me, leader) {
  const { node_id: id, lag, clock_ahead_ms: ahead, disk_free_bytes: free } = member;
  return [
    id === me ? `${id} (this node)` : `${id}`,
    // One that no quorum follows leads nobody.
    member.role === 'leader' && leader !== id ? 'former leader' : member.role,
    member.catching_up ? `catching up, segment ${member.catching_up.segments} of ${member.catching_up.of}` : { well: 'healthy', bad: 'down or unhealthy', unknown: 'unknown' }[stateOf(member)],
    lastContact(member),
    lag === null || (lag === 0 && member.healthy === false) ? UNKNOWN : lag === 0 ? 'none' : counted(lag, 'entry'),
    // What one that is silent showed last is of no use.
    ahead === null || member.healthy === false ? UNKNOWN : Math.abs(ahead) < CLOCK_RIGHT_MS ? 'in sync' : `${duration(Math.abs(ahead))} ${ahead > 0 ? 'ahead' : 'behind'}`,
    free === null || free === undefined ? UNKNOWN : bytes(free),
    versionOf(member),
    member.http_addr,
  ];
}

/** @param {Member} member */
function lastContact({ last_contact_ms: ago = null }) {
  if (ago === null) return UNKNOWN;
  return ago < CONTACT_RECENT_MS ? 'now' : `${moment(Date.now() - ago).split(' ')[1]}, ${duration(ago)} ago`;
}

/** @param {Member} member */
function versionOf({ version, feature_level_max: level }) {
  if (!version) return UNKNOWN;
  return level ? `${version}, up to level ${level}` : version;
}

/** @param {Member} member */
function stateOf({ healthy }) {
  if (healthy === null) return 'unknown';
  return healthy ? 'well' : 'bad';
}
