/**
 * Numbers as people read them: each with its unit, and as wide as the one before, so that nothing jumps.
 *
 * @module
 */

const whole = new Intl.NumberFormat('en', { maximumFractionDigits: 0 });
const two = new Intl.NumberFormat('en', { maximumSignificantDigits: 2 });
const three = new Intl.NumberFormat('en', { maximumSignificantDigits: 3 });
const four = new Intl.NumberFormat('en', { maximumSignificantDigits: 4 });
const twelve = new Intl.NumberFormat('en', { maximumSignificantDigits: 12 });
const hundredths = new Intl.NumberFormat('en', { maximumFractionDigits: 2 });

/** What stands where nothing is known. */
export const UNKNOWN = '–';

/** @param {number} number */
export const count = (number) => whole.format(number);

/**
 * Any value of a metric query, with four digits, or with all that stand before the point.
 *
 * @param {number} number
 */
export function rounded(number) {
  const size = Math.abs(number);
  if (size === 0) return '0';
  if (!(size >= 1e-6 && size < 1e15)) return number.toExponential(3).replace(/\.?0+e/, 'e');
  return (size < 1_000 ? four : whole).format(number);
}

/**
 * Any value of a metric query, without the last digits, which are the rounding errors of its sums. Hundredths always stay.
 *
 * @param {number} number
 */
export function precise(number) {
  const size = Math.abs(number);
  if (size === 0) return '0';
  if (!(size >= 1e-6 && size <= Number.MAX_SAFE_INTEGER)) return `${Number(number.toPrecision(12))}`;
  return (size < 1e10 ? twelve : hundredths).format(number);
}

/**
 * A number with the noun that it counts.
 *
 * @param {number} number
 * @param {string} noun In the singular.
 */
export const counted = (number, noun) => `${count(number)} ${number === 1 ? noun : plural(noun)}`;

/** @param {string} noun */
export const plural = (noun) => (noun.endsWith('y') ? `${noun.slice(0, -1)}ies` : `${noun}s`);

/** @param {number} number */
export function bytes(number) {
  let [size, unit] = [number, 0];
  while (size >= 1000 && unit < 5) [size, unit] = [size / 1024, unit + 1];
  return `${three.format(size)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'][unit]}`;
}

/** @type {[name: string, ms: number][]} */
const SPANS = [['d', 86_400_000], ['h', 3_600_000], ['min', 60_000], ['s', 1_000], ['ms', 1]];

/**
 * How long something takes or took.
 *
 * @param {number} ms
 */
export function duration(ms) {
  const [name, span] = SPANS.find(([, least]) => Math.abs(ms) >= least) ?? (ms === 0 ? ['ms', 1] : ['µs', 0.001]);
  const number = ms / span;
  return `${(Math.abs(number) < 100 ? two : three).format(number)} ${name}`;
}

/**
 * How often something happens.
 *
 * @param {number} perSecond
 */
export const rate = (perSecond) => `${perSecond >= 10 || perSecond === 0 ? count(perSecond) : perSecond.toFixed(1)}/s`;

/**
 * A moment, as the clock of whoever looks shows it.
 *
 * @param {number} ms
 */
export function moment(ms) {
  const at = new Date(ms);
  if (Number.isNaN(at.getTime())) return UNKNOWN;
  const pad = (/** @type {number} */ number) => `${number}`.padStart(2, '0');
  const day = `${at.getFullYear()}-${pad(at.getMonth() + 1)}-${pad(at.getDate())}`;
  return `${day} ${pad(at.getHours())}:${pad(at.getMinutes())}:${pad(at.getSeconds())}`;
}

/** The zone of that clock, such as Europe/Berlin. An offset would be wrong for half of the year. */
export const timeZone = () => new Intl.DateTimeFormat().resolvedOptions().timeZone ?? 'local';

/**
 * As {@link moment}, with milliseconds.
 *
 * @param {number} ms
 */
export const preciseMoment = (ms) => `${moment(ms)}.${`${new Date(ms).getMilliseconds()}`.padStart(3, '0')}`;

/** A moment as the node and the page's address take it. @param {number | undefined} ms */
export const utc = (ms) => (ms === undefined ? undefined : new Date(ms).toISOString());
