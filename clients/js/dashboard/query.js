/**
 * Turns what is in the search box into LogQL, and adds filters to it. The server parses queries; this file only looks at their
 * outline.
 *
 * @module
 */

import { quote } from '../src/logql.js';

const STRING_OR_COMMENT = /"(?:[^"\\]|\\.)*"|`[^`]*`|#.*/g;
/** A selector begins with a label and an operator, which pasted JSON never does. */
const SELECTOR = /\{\s*(?:\}|[A-Za-z_][\w.]*\s*[=!])/;
const LOG_QUERY = new RegExp(`^[\\s(]*${SELECTOR.source}`);
/** Arithmetic may come first, as in `100 * sum(…)`. */
const CALL = /^[\s(]*(?:(?:-\s*)?[\d.]+(?:e[-+]?\d+)?[\s)]*(?:[-+*/%^]|[<>=!]=?(?:\s*bool\b)?)[\s(]*)*[a-z_]+\s*(?:\(|by\b|without\b)/i;
const STAGES = /^\s*(?:\||![=~]\s*["`])/;
/** In an outline: the end of a selector, with the line filters that follow it. */
const LINE_FILTERS = /\}(?:[\s#]*(?:[|!][=~]|or)\s*(?:["`]+|ip\s*\([^)]*\)))*/g;
/** In an outline: a selector, a stage in which `=` assigns, or else a comparison with its operator and its texts. */
const COMPARISON = /\{[^}]*\}|\|\s*(?:json|label_format)\s+\w[\w\s#,="`]*|([|!][=~]|=~?)(\s*["`]+(?:\s*or\s*(?:["`]+|ip\b))*)/g;
/** In an outline: the window of a metric query. */
const WINDOW = /\[[^\]]*\]/g;
/** In an outline: a window, and its offset. */
const WINDOW_AND_OFFSET = /\[([^\]]*)\](?:\s*offset\s*(-?)\s*([\w.µ]+))?/i;
/** In an outline without groupings, windows and log queries: the sum of a count, and nothing else. */
const COUNT = /^[\s(]*(?:sort(?:_desc)?[\s(]+)?sum[\s(]+count_over_time[\s()]*$/;
/** @type {{ [unit: string]: number }} */
const UNIT_MS = { ns: 1e-6, us: 1e-3, µs: 1e-3, ms: 1, s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000, w: 604_800_000, y: 31_536_000_000 };
/** A word ends at a space that is not within quotes. */
const WORD = /(?:"[^"]*"|\S)+/g;
/** More words are a pasted line. Each would cost a filter of its own. */
const WORDS_MAX = 16;
const SPECIAL = /[$()*+.?[\\\]^{|}]/g;

/**
 * @param {string} text
 * @returns {'text' | 'stages' | 'log' | 'metric'}
 */
export function kindOf(text) {
  const code = bareOutline(text);
  if (LOG_QUERY.test(code)) return 'log';
  if (STAGES.test(text)) return 'stages';
  return CALL.test(code) && SELECTOR.test(code) ? 'metric' : 'text';
}

/**
 * LogQL as it is, or the query for plain text or for stages without a selector.
 *
 * @param {string} text
 * @param {string} stream Empty for all streams.
 */
export function toLogQl(text, stream) {
  const kind = kindOf(text);
  if (kind === 'text') return containing(wordsOf(text), stream);
  return kind === 'stages' ? `${containing([], stream)} ${text.trim()}` : text.trim();
}

/**
 * The parts of plain text, which an event has to have in any order. Quotes around several words make them one part.
 *
 * @param {string} text
 */
export function wordsOf(text) {
  const words = text.match(WORD) ?? [];
  return words.length > WORDS_MAX ? [text.trim()] : words.map((word) => (/^"[^"]*"$/.test(word) && /\s/.test(word) ? word.slice(1, -1) : word));
}

/**
 * The query for a stream's events that have all these texts.
 *
 * @param {string[]} texts
 * @param {string} stream Empty for all streams.
 */
export function containing(texts, stream) {
  const only = isOutput(stream) ? ` | stream=${quote(stream)}` : '';
  return `${stream ? `{stream=${quote(stream)}}` : '{stream=~".+"}'}${only}${texts.map((text) => ` |= ${quote(text)}`).join('')}`;
}

/**
 * Whether `stream` with this value in a selector also matches the pushed label of any stream.
 *
 * @param {string | undefined} name
 */
const isOutput = (name) => name === 'stdout' || name === 'stderr';

/** @param {string} query A log query. */
export const selectorOf = (query) => query.slice(outline(query).indexOf('{'), outline(query).indexOf('}') + 1);

/**
 * The name in `stream="name"`, if the query has one selector and that has such a matcher.
 *
 * @param {string} query
 */
export function onlyStreamOf(query) {
  const matcher = /^[^{]*\{(?:[^}]*,)?\s*stream\s*=\s*(?=["`][^{]*$)/.exec(outline(query));
  const name = matcher ? /^["`]([\w.-]+)["`]/.exec(query.slice(matcher[0].length))?.[1] : undefined;
  return isOutput(name) && !query.includes(`| stream="${name}"`) ? undefined : name;
}

/**
 * Appends to a query, on a new line if the query ends in a comment.
 *
 * @param {string} query
 * @param {string} more
 */
export const followedBy = (query, more) => `${query}${outline(query).endsWith('#') ? '\n' : ' '}${more}`;

/**
 * The streams that a log query's selector names, as in `stream="a"` or `stream=~"a|b"`.
 *
 * @param {string} query
 */
export const namedStreamsOf = (query) => /\bstream\s*=~?\s*["`]\(?([\w.|-]+)\)?["`]/.exec(selectorOf(query))?.[1].split('|').filter((name) => !isOutput(name)) ?? [];

/**
 * Puts stages after each selector's line filters, which are cheaper, and before any stage that may change the line.
 *
 * @param {string} query
 * @param {string[]} stages
 */
export const withStages = (query, stages) => rewritten(query, LINE_FILTERS, (text) => [text, ...stages].join(' '));

/**
 * Puts stages after the last stage of each log query, where they see the fields of its parsers.
 *
 * @param {string} query
 * @param {string[]} stages
 */
export const withLastStages = (query, stages) => (stages.length === 0 ? query : logQueriesIn(query)
  .reduceRight((text, { end }) => `${followedBy(text.slice(0, end).trimEnd(), stages.join(' '))} ${text.slice(end)}`.trimEnd(), query));

/** Where each selector begins, and where its stages end. @param {string} query */
function logQueriesIn(query) {
  const shape = outline(query);
  // The window may stand between the selector and the stages.
  return [...shape.matchAll(/\{[^}]*\}(?:\s*\[[^\]]*\](?=\s*[|!]))?/g)].map(({ 0: selector, index: start }) => {
    let depth = 0;
    const stages = start + selector.length;
    for (const { 0: token, index } of shape.slice(stages).matchAll(/[()[]|\|\s*unwrap\b/g)) {
      depth += token === '(' ? 1 : -1;
      if (depth < 0) return { start, end: stages + index };
    }
    return { start, end: query.length };
  });
}

/**
 * The fields that a query's parsers of text give: the captures of `pattern` and `regexp`, and with `logfmt` any.
 *
 * @param {string} query
 */
export function textFieldsOf(query) {
  const shape = outline(query);
  const parsers = [...shape.matchAll(/\|\s*(?:pattern|regexp)\s*["`]+/g)].map(({ 0: stage, index }) => query.slice(index, index + stage.length));
  const captures = [...parsers.join().matchAll(/<(\w+)>/g)].map(([, name]) => name);
  const hasLogfmt = /\|\s*logfmt\b/.test(shape);
  return { captures, hasLogfmt, hasAny: hasLogfmt || captures.length > 0 };
}

/**
 * The parts of a metric query with one log query and no offset.
 *
 * @param {string} query
 * @returns {{ log: string, labels: string[], window: string, isSum: boolean, isCount: boolean } | undefined} If it `isSum`, the values
 *   of its windows add up to those of a longer one. If it `isCount`, they are the numbers of the log query's events, by the `labels`.
 */
export function partsOfMetric(query) {
  const [shape, [only, ...others]] = [bareOutline(query), logQueriesIn(query)];
  if (!only || others.length > 0) return undefined;
  const around = `${shape.slice(0, only.start)} ${shape.slice(only.end)}`;
  const calls = around.replace(/\b(?:by|without)\s*\([^)]*\)|\[[^\]]*\]|\|\s*unwrap(?:[^[()]|\([^)]*\))*/g, '');
  return /\boffset\b/i.test(calls) || WINDOW_AND_OFFSET.exec(shape)?.[3] ? undefined : {
    log: rewritten(query.slice(only.start, only.end), WINDOW, () => '').trim(),
    labels: /\bby\s*\(([^)]*)\)/.exec(around)?.[1].match(/\w+/g) ?? [],
    window: /\[([^\]]*)\]/.exec(shape)?.[1].trim() ?? '',
    isSum: /^(?:[\s(),\d]|(?:count|bytes|sum)_over_time|sum|topk|bottomk|sort_desc|sort)*$/.test(calls),
    isCount: COUNT.test(calls) && !/\bwithout\b/.test(around),
  };
}

/**
 * The ranges of a metric query. A window that is missing or no duration has the length 0, and the server says what is wrong with it.
 *
 * @param {string} query
 * @returns {{ log: string, windowMs: number, offsetMs: number, isAbsence: boolean }[]}
 */
export function rangesOf(query) {
  const shape = bareOutline(query);
  return logQueriesIn(query).map(({ start, end }) => {
    const [, window = '', sign, offset = ''] = WINDOW_AND_OFFSET.exec(shape.slice(start)) ?? [];
    const isAbsence = /absent_over_time[\s(]*$/i.test(shape.slice(0, start));
    return { log: query.slice(start, end), windowMs: lengthMs(window), offsetMs: (sign ? -1 : 1) * lengthMs(offset), isAbsence };
  });
}

/**
 * Whether the query is just a function of unwrapped values without `by`, which gives a series for each combination of the other fields.
 *
 * @param {string} query
 */
export const isUngrouped = (query) => /^\s*(?:quantile|avg|min|max)_over_time\s*\([^[]*\[[^\]]*\]\s*\)\s*$/.test(bareOutline(query));

/** A duration of LogQL, which may have fractions, as in `1.5h`. @param {string} text */
const lengthMs = (text) => [...text.matchAll(/(\d*\.?\d+)\.?([nuµm]s|[smhdwy])/g)].reduce((sum, [, number, unit]) => sum + Math.round(Number(number) * UNIT_MS[unit] * 1e3) / 1e3, 0);

/**
 * A metric query whose windows all end this much earlier, and begin as before. Nothing if one of them would be empty.
 *
 * @param {string} query
 * @param {number} cutMs
 */
export function withShorterWindows(query, cutMs) {
  if (rangesOf(query).some(({ windowMs }) => windowMs <= cutMs)) return undefined;
  return rewritten(query, WINDOW, (_, [window]) => `[${lengthMs(window) - cutMs}ms]`);
}

/** A metric query whose windows are so many times as long. @type {(query: string, times: number) => string} */
export const withLongerWindows = (query, times) => rewritten(query, WINDOW, (_, [window]) => {
  const ms = Math.round(lengthMs(window) * times);
  const unit = ['d', 'h', 'm', 's'].find((name) => ms % UNIT_MS[name] === 0) ?? 'ms';
  return `[${ms / UNIT_MS[unit]}${unit}]`;
});

/** A metric query with another window. @type {(query: string, windowMs: number) => string} */
export const withWindow = (query, windowMs) => rewritten(query, WINDOW, () => `[${windowMs}ms]`);

/**
 * Turns line filters and field filters into regular expressions that ignore case, as `scribe search -i` does.
 *
 * @param {string} query
 */
export const ignoringCase = (query) => rewritten(query, COMPARISON, (text, [, operator, operands]) => {
  if (!operator || operands.includes('ip')) return text;
  const patterns = text.slice(operator.length).replace(STRING_OR_COMMENT, (literal) =>
    `${literal[0]}(?i)${(operator.endsWith('~') ? literal : escapedLiteral(literal)).slice(1)}`);
  return `${operator[0]}~${patterns}`;
});

/** The regular expression for exactly this text. @param {string} text */
export const escaped = (text) => text.replace(SPECIAL, '\\$&');

/** @param {string} literal A string of LogQL, with its quotes. */
function escapedLiteral(literal) {
  if (literal.startsWith('`')) return escaped(literal);
  return literal.replace(/\\(?:x|u00)([2-7][\da-f])|\\.|./gis, (written, hex) => {
    if (hex) return `\\\\x${hex}`;
    return written === '\\\\' || (written.length === 1 && escaped(written) !== written) ? `\\\\${written}` : written;
  });
}

/**
 * Replaces the parts of a query whose outline matches.
 *
 * @param {string} query
 * @param {RegExp} pattern
 * @param {(text: string, match: string[]) => string} replace
 */
function rewritten(query, pattern, replace) {
  let [result, copied] = ['', 0];
  for (const match of outline(query).matchAll(pattern)) {
    result += query.slice(copied, match.index);
    copied = match.index + match[0].length;
    result += replace(query.slice(match.index, copied), match);
  }
  return result + query.slice(copied);
}

/**
 * The texts that a log query asks for by `|=` or `=`, to be highlighted.
 *
 * @param {string} query
 */
export function termsOf(query) {
  const [shape, stages] = [outline(query), selectorOf(query).length];
  return [...query.matchAll(STRING_OR_COMMENT)].flatMap(({ 0: literal, index }) => {
    const isWanted = index > stages && /[|\w]\s*=\s*$/.test(shape.slice(Math.max(index - 8, 0), index));
    return isWanted && /^["`][^\\]+["`]$/.test(literal) ? [literal.slice(1, -1)] : [];
  });
}

/**
 * The query with every character of a string or comment replaced by its first one.
 *
 * @param {string} query
 */
const outline = (query) => query.replace(STRING_OR_COMMENT, (found) => found[0].repeat(found.length));

/** The outline with spaces for its comments. @param {string} query */
const bareOutline = (query) => outline(query).replaceAll('#', ' ');
