/**
 * What is in an event: its line, its fields, and the values of a column, by the rules of the server's `query/columns.rs`.
 *
 * @module
 */

import { toBase64 } from '../src/proof/hash.js';
import { fieldsOf, isSelectable, labelOf, labelsOf, otlpElementsOf, OUTER } from './fields.js';
import { COLUMN } from './filters.js';
import { parseJson } from './json.js';
import { isName, parsePath, valuesAt, valueText } from './paths.js';
import { parsePushed } from './pushed.js';
import { textOf } from './readable.js';
import { settingsOf } from './stream-settings.js';
import { unwrap } from './wrapped.js';

/** @import { Field } from './fields.js' */
/** @import { Json } from './json.js' */
/** @import { Settings } from './stream-settings.js' */
/** @import { Preview } from './tail.js' */

/** The column that has the whole line. */
export const LINE = '__line__';
/** A longer event opens to its beginning, and adds nothing to the list of fields. */
export const SHOWN_BYTES_MAX = 64 << 10;
/** `__error__`, and the labels that `filters.js` gives to paths. */
const HELPER_LABEL = /^__error__$|__\d+$/;

/** @type {WeakMap<Preview, Content>} */
const parsed = new WeakMap();

/** @type {Settings[]} */
let streamSettings = [];
/** The names of the labels and metadata in this search's pushed entries. @type {Set<string | undefined>} */
const pushedLabels = new Set();

/** Events that are parsed from now on have their lines where these settings say. @param {Settings[]} settings */
export function findLinesBy(settings) {
  streamSettings = settings;
  pushedLabels.clear();
}

/** What a filter or a count has to call a column. No setting tells which streams have pushed entries. @param {string} column */
export const filterNameOf = (column) => (pushedLabels.has(column) ? COLUMN + column : column);

/** Parses each event once. @param {Preview} event */
export function contentOf(event) {
  const content = parsed.get(event) ?? new Content(event);
  parsed.set(event, content);
  return content;
}

/** One event, parsed. */
export class Content {
  /** @type {Map<Json, Field> | undefined} */
  #fields;
  /** @type {Map<string, Json> | undefined} */
  #labels;
  #envelope;
  /** The pairs, and the label that the server derives from them. */
  #taken;
  #wrapped;
  #isOtlp;

  /** @param {Preview} event */
  constructor(event) {
    const stored = textOf(event.head);
    const whole = event.head.length === event.valueBytes ? (stored ?? '') : '';
    this.event = event;
    this.pushed = parsePushed(whole);
    const [root, settings] = [parseJson(whole), settingsOf(streamSettings, event.stream)];
    this.#wrapped = this.pushed || !settings ? undefined : unwrap(root, settings);
    /** The line and the fields around it, unless the event is all line. */
    this.inner = this.pushed ?? this.#wrapped;
    this.#isOtlp = whole.startsWith('{"resourceLogs":[');
    this.pairs = [...(this.inner?.pairs ?? []), ...(root && this.#isOtlp ? otlpElementsOf(root) : [])];
    /** Nothing for bytes that are not text. */
    this.line = this.inner?.line ?? stored;
    this.json = this.inner ? parseJson(this.inner.line) : root;
    this.#envelope = this.inner && root;
    this.#taken = [...this.pairs, ...(this.pushed?.derived ?? [])];
    if (this.pushed) for (const { label } of this.#taken) pushedLabels.add(label);
    // The line's own `type` or `labels.app` hides the envelope's.
    for (const pair of this.pairs) if (valuesAt(this.json, parsePath(pair.name) ?? []).length > 0) pair.name = pair.label ? OUTER + pair.label : '';
    const placeOf = (/** @type {Field} */ { name, value }) => [`${name}=`, value].map((text) => this.line?.indexOf(text) ?? 0).find((at) => at >= 0) ?? 0;
    /** The fields that only the query's parsers of text give, in the order of the line. @type {Field[]} */
    this.extracted = Object.entries(event.fields ?? {})
      .filter(([name, value]) => !HELPER_LABEL.test(name) && this.#labelled(name).join() !== value)
      .map(([name, value]) => ({ name, label: name, value }))
      .sort((one, other) => placeOf(one) - placeOf(other));
  }

  /** The fields of the line, by their places in it. @returns {Map<Json, Field>} */
  get lineFields() {
    this.#fields ??= this.json && this.event.valueBytes <= SHOWN_BYTES_MAX && !this.#wrapped?.isListed ? fieldsOf(this.json, this.#taken) : new Map();
    return this.#fields;
  }

  /** The fields that are worth listing. @returns {Field[]} */
  get fields() {
    const { stream, sender } = this.event;
    const own = Object.entries({ stream, sender }).flatMap(([name, value]) => (value ? [{ name, label: name, value }] : []));
    const inLine = [...this.lineFields.values()].filter(({ name }) => !name.startsWith('resourceLogs['));
    return [...inLine, ...[...this.extracted, ...this.pairs].filter(isSelectable), ...own];
  }

  /**
   * Only a path with `[*]`, or an array of an OTLP event, has several values.
   *
   * @param {string} column
   * @param {import('./paths.js').Steps} [steps] The column, if it is parsed already.
   * @returns {string[]}
   */
  values(column, steps = parsePath(column)) {
    const { seq, stream, sender, timestampMs, head } = this.event;
    if (column === 'seq') return [`${seq}`];
    if (column === 'stream') return [stream];
    if (column === 'sender') return sender ? [sender] : [];
    if (column === 'arrived') return [new Date(timestampMs).toISOString()];
    if (column === LINE) return [this.line ?? `base64:${toBase64(head)}`];
    if (column.startsWith(OUTER)) return this.#labelled(column.slice(OUTER.length));
    const extracted = this.extracted.find(({ name }) => name === column);
    if (extracted) return [extracted.value];
    const inLine = steps ? valuesAt(this.json, steps) : [];
    const values = (inLine.length > 0 || !steps ? inLine : valuesAt(this.#envelope, steps)).map(valueText);
    if (values.length === 0 && this.#isOtlp && steps?.every((step) => typeof step === 'string')) return this.#labelled(labelOf(steps.join('_'), []));
    return isName(column) && !values[0] ? this.#labelled(column) : values;
  }

  /** The value of a label after `| json`. @param {string} name */
  #labelled(name) {
    this.#labels ??= this.json && labelsOf(this.json, this.#taken);
    const node = this.#labels?.get(name);
    if (node) return [valueText(node)];
    const beside = this.#taken.filter(({ label }) => label === name).map(({ value }) => value);
    // The line field and the time field keep their names.
    const own = beside.length === 0 && this.#wrapped && this.#envelope && labelsOf(this.#envelope, []).get(name);
    return own ? [valueText(own)] : beside;
  }

  /**
   * The field by which a filter selects this value of a column, if there is one.
   *
   * @param {string} column
   * @param {string} value
   */
  fieldAt(column, value) {
    const path = column.replace(/\[".*?"\]|\[\d+\]/gs, (step) => (step.startsWith('["') ? step : '[*]'));
    const found = [...this.fields, ...(this.pushed?.derived ?? [])].find((field) => field.value === value && [field.name, field.label].includes(path));
    // In other entries, the column may show the line's field of that name.
    if (found && this.pushed && [`labels.${path}`, `metadata.${path}`].includes(found.name)) return { ...found, name: path };
    return found ?? (!isName(path) && isSelectable({ name: path, value }) && !/^[[{]/.test(value) ? { name: path, value } : undefined);
  }
}
