/**
 * The warnings and the error above a search's results, in the names that the user knows.
 *
 * @module
 */

import { ScribeError, ServerError } from '../src/errors.js';
import { readJson } from '../src/records.js';
import { element, fill, part } from './elements.js';
import { readableText } from './readable.js';

/** @import { Get } from './tail.js' */

/** @typedef {{ needless: string[], paths: Map<string, string> }} Additions What `compile` has added to the user's query. */

/** The end of the server's advice on text that reads as a comparison of fields. */
const FIELD_FILTER = /^(.*); to filter by field, search for (\|.*)$/s;

/** The notices of one search. */
export class Notices {
  /** By the request that has brought them. @type {Map<string, string[]>} */
  #warnings = new Map();
  #linkTo;

  /** @param {(stages: string) => string | undefined} linkTo Where the search with these stages instead of its text is, if it has a text. */
  constructor(linkTo) {
    this.#linkTo = linkTo;
    this.#draw();
    this.clearError();
  }

  /**
   * Replaces the warnings of one source.
   *
   * @param {string} source
   * @param {string[]} warnings
   * @param {Additions} [additions]
   */
  warn(source, warnings, { needless, paths } = { needless: [], paths: new Map() }) {
    const wanted = warnings.filter((warning) => !needless.some((text) => warning.includes(text)));
    this.#warnings.set(source, wanted.map((warning) => warning.replace(/\w+__\d+\b/g, (label) => paths.get(label) ?? label)));
    this.#draw();
  }

  /**
   * Gives a `get` that shows the warnings of its answers. A later answer repeats a warning with other examples, so only its new kinds
   * count.
   *
   * @param {string} source
   * @param {Get} get
   * @param {Additions} [additions]
   * @returns {Get}
   */
  warningOf(source, get, additions) {
    /** @type {string[]} */
    const warnings = [];
    return async (path) => {
      const answer = await get(path);
      const known = new Set(warnings.map(kindOf));
      warnings.push(...(readJson(answer.body).warnings ?? []).filter((/** @type {string} */ text) => !known.has(kindOf(text))));
      this.warn(source, warnings, additions);
      return answer;
    };
  }

  #draw() {
    /** @type {string[]} */
    const warnings = [];
    for (const own of this.#warnings.values()) warnings.push(...own.filter((text) => !warnings.some((other) => kindOf(other) === kindOf(text))));
    const items = warnings.map((warning) => {
      const [, cause, stages] = FIELD_FILTER.exec(warning) ?? [];
      const href = stages && this.#linkTo(stages);
      return href ? element('p', {}, readableText(`${cause}; to filter by field, search for`), ' ', element('a', { href }, readableText(stages))) : element('p', {}, readableText(warning));
    });
    const shown = part('events-warnings');
    // A screen reader would repeat warnings that are drawn again.
    if (shown.textContent !== items.map((item) => item.textContent).join('')) fill(shown, ...items);
  }

  /** @param {unknown} error Nothing takes the error back. */
  showError(error) {
    if (error === undefined) {
      this.clearError();
      return;
    }
    if (!(error instanceof ScribeError)) throw error;
    fill(part('events-error'), readableText(error instanceof ServerError ? `${error.detail} (HTTP ${error.status})` : error.message));
    part('events-error').hidden = false;
  }

  clearError() {
    part('events-error').hidden = true;
  }
}

/** @param {string} warning */
const kindOf = (warning) => warning.split(':')[0];

/** @param {string} stream */
export const mayNotRead = (stream) => `You may not read the stream ${stream}.`;
