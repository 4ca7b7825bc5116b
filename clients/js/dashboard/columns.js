/**
 * The columns of a search that names none: the fields that it extracts from text, and the columns that its streams' settings agree
 * on. Without those, text lines and the events of
 * several streams show stream and line, and one stream's JSON gets a guess at who did what, to what, and how it ended.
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
/** The table has a column for the time already. */
const TIME_NAMES = ['ts', 'time', 'timestamp'];
/** With this share of lines that are not JSON, guessed columns would only take the lines' room. */
const TEXT_SHARE_MIN = 0.25;

/**
 * @param {Preview[]} events
 * @param {Settings[]} settings
 */
export function defaultColumns(events, settings) {
  const streams = [...new Set(events.map(({ stream }) => stream))];
  const lists = streams.map((stream) => settingsOf(settings, stream)?.columns ?? []);
  if (lists.length === 0) return [];
  const declared = lists.every((list) => list.join() === lists[0].join()) ? lists[0] : [];
  const contents = events.map(contentOf);
  const extracted = commonExtracted(contents);
  if (extracted.length > 0) {
    const columns = [...(streams.length > 1 ? ['stream'] : []), ...extracted, ...declared];
    return [...new Set([...columns, ...(columns.length <= ROLES_MIN || contents.some((content) => isBlank(content, columns)) ? [LINE] : [])])];
  }
  if (declared.length > 0) return streams.length > 1 ? [...new Set(['stream', ...declared])] : declared;
  const isText = contents.filter(({ json }) => !json).length >= TEXT_SHARE_MIN * events.length;
  if (streams.length > 1) return ['stream', LINE];
  const hasSeveralSenders = events.some(({ sender }) => sender !== events[0].sender);
  return [...(isText ? ['stream', LINE] : guess(contents)), ...(hasSeveralSenders ? ['sender'] : [])];
}

/** The most frequent of the fields that were extracted from text, in the order of the lines. @param {Content[]} contents */
function commonExtracted(contents) {
  /** @type {Map<string, number>} */
  const counts = new Map();
  for (const { name } of contents.flatMap((content) => content.extracted)) if (!TIME_NAMES.includes(name)) counts.set(name, (counts.get(name) ?? 0) + 1);
  const common = new Map([...counts].sort(([, one], [, other]) => other - one).slice(0, FILLED_COLUMNS));
  return [...counts.keys()].filter((name) => common.has(name));
}

/**
 * Whether these columns show nothing of an event's line.
 *
 * @param {Content} content
 * @param {string[]} columns
 */
export const isBlank = (content, columns) =>
  !columns.includes(LINE) && ((!content.json && content.extracted.length === 0) || columns.every((column) => ['stream', 'sender'].includes(column) || content.values(column).length === 0));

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
  return [...columns];
}
