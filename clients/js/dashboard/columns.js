/**
 * The columns of a search that names none: those of the streams' settings, or a guess at who did what, to what, and how it ended.
 *
 * @module
 */

import { contentOf, LINE } from './content.js';
import { settingsOf } from './stream-settings.js';

/** @import { Content } from './content.js' */
/** @import { Settings } from './stream-settings.js' */
/** @import { Preview } from './tail.js' */

/** Each role takes the first of its names that a field has. Names are compared in lower case, and without punctuation. */
const ROLES = [
  'userusername useridentityarn useridentityusername .*principalemail (actor|user|principal)(email|name|login|alternateid) actor user principal (actor|user)id email',
  'verb eventname (event)?action .*methodname operation(name)? eventtype event (http|request)?method type',
  'objectrefresource eventsource servicename service (labels)?app',
  'objectrefnamespace (labels)?namespace',
  'objectrefname (target|resource|object)s?(name|displayname) (target|resource|object)s?(id)? .*resourcename (request)?(path|uri|url)',
  'responsestatuscode errorcode (event)?outcome(result)? result (http|response)?status(code)? severity(text)? (log)?level',
  '(source|client|remote)?(ip|ipaddress|addr)',
  'message msg body log',
].map((names) => names.split(' ').map((name) => new RegExp(`^${name}$`)));
const ROLES_MIN = 3;
const FILLED_COLUMNS = 6;
const MIXED_COLUMNS_MAX = 8;

/**
 * @param {Preview[]} events
 * @param {Settings[]} settings
 */
export function defaultColumns(events, settings) {
  const streams = [...new Set(events.map(({ stream }) => stream))].sort();
  const lists = streams.map((stream) => {
    const chosen = settingsOf(settings, stream)?.columns ?? [];
    return chosen.length > 0 ? chosen : guess(events.filter((event) => event.stream === stream).map(contentOf));
  });
  if (lists.length <= 1) return lists[0] ?? [];
  const all = [...new Set(lists.flat())];
  const share = Math.ceil(MIXED_COLUMNS_MAX / lists.length);
  const columns = all.length <= Math.max(MIXED_COLUMNS_MAX, lists[0].length) ? all : [...new Set(lists.flatMap((list) => list.slice(0, share)))].slice(0, MIXED_COLUMNS_MAX);
  return [...new Set(['stream', ...columns, ...(events.some((event) => isBlank(contentOf(event), columns)) ? [LINE] : [])])];
}

/**
 * Whether these columns show nothing of an event's line.
 *
 * @param {Content} content
 * @param {string[]} columns
 */
export const isBlank = (content, columns) =>
  !columns.includes(LINE) && (!content.json || columns.every((column) => ['stream', 'sender'].includes(column) || content.values(column).length === 0));

/**
 * For each field, in how many of the events each of its values is.
 *
 * @param {Content[]} contents
 */
export function tally(contents) {
  /** @type {Map<string, { label?: string, counts: Map<string, number> }>} */
  const fields = new Map();
  for (const content of contents) {
    for (const { name, label, value } of new Map(content.fields.map((field) => [`${field.name}=${field.value}`, field])).values()) {
      const field = fields.get(name) ?? { label, counts: new Map() };
      field.counts.set(value, (field.counts.get(value) ?? 0) + 1);
      fields.set(name, field);
    }
  }
  return fields;
}

/** @param {Content[]} contents */
function guess(contents) {
  const fields = [...tally(contents)]
    .filter(([name]) => name !== 'stream' && name !== 'sender')
    .map(([name, { counts }]) => ({ name, counts, plain: name.toLowerCase().replace(/[\W_]/g, '') }));
  const columns = new Set(ROLES.flatMap((role) => role.flatMap((pattern) => fields.find(({ plain }) => pattern.test(plain))?.name ?? []).slice(0, 1)));
  if (columns.size < ROLES_MIN) {
    const common = fields.filter(({ counts }) => 2 * [...counts.values()].reduce((sum, count) => sum + count) >= contents.length);
    // A field that never changes says little.
    for (const { name } of common.sort((one, other) => Number(one.counts.size === 1) - Number(other.counts.size === 1))) {
      if (columns.size < FILLED_COLUMNS) columns.add(name);
    }
  }
  if (contents.some((content) => isBlank(content, [...columns]))) columns.add(LINE);
  if (contents.some(({ event }) => event.sender !== contents[0].event.sender)) columns.add('sender');
  return [...columns];
}
