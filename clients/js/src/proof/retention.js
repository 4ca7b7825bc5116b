/**
 * The rule by which retention records excuse a missing event or value, as `docs/evidence-format.md` specifies it.
 *
 * A client sees only the versions that matter, so it cannot tell that no hold was left out between them. The caller proves that
 * each version is a record of the ledger, under the checkpoint that it trusts.
 *
 * @module
 */

import { VerificationError } from '../errors.js';
import { quote } from './hash.js';
import { parseVersion } from './retention-version.js';

/** @import { Binding, Change, Horizon, Policy, State } from './retention-version.js' */

/**
 * @typedef {{ seq: number, timestampMs: number }} Place
 * @typedef {Place & { before: State, change: Change }} Version One retention record.
 *
 * @typedef {object} Excuse
 * @property {boolean} isCovered Whether the versions allow the removal.
 * @property {string} [doubt] Why they do not count even so.
 */

/** After a longer time without a version, the clock may have jumped. */
const GAP_MS_MAX = 2 * 86_400_000;
/** How far the clocks of a ledger and of its client may differ. */
const APART_MS_MAX = 5 * 60_000;
const POLICIES_MAX = 64;
const REQUESTS_MAX = 1_000;

/** @type {Binding} It stands before the first policy, and keeps everything. */
const NO_POLICY = { seq: null, time_ms: 0, until_ms: null, policy: { rules: [], holds: [], origin: { by: null, reason: '', notice_secs: 0 } } };

/**
 * Reads the record at this place, and checks that its state allows its change.
 *
 * @param {Place} place
 * @param {Uint8Array} value
 * @returns {Version}
 */
export function readVersion({ seq, timestampMs }, value) {
  try {
    const version = { seq, timestampMs, ...parseVersion(value) };
    const fault = faultOf(version);
    if (fault) throw new VerificationError(fault);
    return version;
  } catch (error) {
    if (!(error instanceof VerificationError)) throw error;
    throw new VerificationError(`the retention record at position ${seq} is invalid: ${error.why}`);
  }
}

/** Some versions of one ledger. */
export class Versions {
  /** @type {Map<number, Version & { after: State }>} By position, ascending. */
  #versions = new Map();

  /**
   * Throws a {@link VerificationError} if they contradict each other.
   *
   * @param {Version[]} versions
   */
  constructor(versions) {
    /** @type {State | undefined} */
    let last;
    for (const version of versions.toSorted((one, other) => one.seq - other.seq)) {
      if (this.#versions.has(version.seq)) throw new VerificationError(`retention record ${version.seq} is given twice`);
      if (!continues(version.before, last)) throw new VerificationError(`the retention record at position ${version.seq} does not continue the one before it`);
      last = apply(version);
      this.#versions.set(version.seq, { ...version, after: last });
    }
  }

  /**
   * Whether the request `id` named the record, waited for its notice, and was carried out while no hold covered it.
   *
   * @param {string} stream Empty for a keyed record.
   * @param {number} seq
   * @param {number} id
   * @param {number} nowMs
   * @returns {Excuse}
   */
  excuseErasure(stream, seq, id, nowMs) {
    const asked = this.#versions.get(id);
    const end = [...this.#versions.values()].find(({ seq: at, change }) => id < at && (change.erase ?? change.cancel) === id);
    const isCovered =
      end?.change.erase === id &&
      seq < id &&
      Boolean(asked?.change.request?.seqs.has(seq)) &&
      areEqual(end.before.requests.get(id), asked?.after.requests.get(id)) &&
      end.before.policies.every((binding) => !this.#setterOf(binding, end.seq) || this.#hasPolicy(binding, end.before, end.seq)) &&
      !end.before.policies.some(({ policy }) => holds(policy, stream));
    return excuse(isCovered ? end : undefined, nowMs);
  }

  /**
   * Whether a stream's events up to `last` have expired.
   *
   * @param {string} stream
   * @param {Place} last
   * @param {number} nowMs
   * @returns {Excuse}
   */
  excuseExpiry(stream, last, nowMs) {
    const covering = [...this.#versions.values()].find(({ seq, before, change }) => {
      if (!change.expire || isPaused(before)) return false;
      const horizon = horizonOf(change.expire, stream);
      // A horizon that this version does not move is unchecked, and may be later than the age allows.
      const isDue = last.timestampMs <= horizon.time_ms && after(last.timestampMs, keepSecs(before, stream)) <= before.time_ms;
      return last.seq < horizon.before && isDue && before.policies.every((binding) => this.#hasPolicy(binding, before, seq));
    });
    return excuse(covering, nowMs);
  }

  /**
   * Whether an earlier version has set this policy, and those that it replaced bind until their notice is over.
   *
   * @param {Binding} binding
   * @param {State} state
   * @param {number} at
   */
  #hasPolicy(binding, state, at) {
    const set = this.#setterOf(binding, at);
    if (!set || set.timestampMs !== binding.time_ms || !areEqual(set.change.policy, binding.policy)) return false;
    return set.after.policies.every((earlier) => (earlier.until_ms ?? 0) <= state.time_ms || state.policies.some((kept) => kept.seq === earlier.seq));
  }

  /**
   * The version that a binding names, if it is given, sets a policy, and comes before the position `at`.
   *
   * @param {Binding} binding
   * @param {number} at
   */
  #setterOf({ seq }, at) {
    const version = seq !== null && seq < at ? this.#versions.get(seq) : undefined;
    return version?.change.policy && version;
  }
}

/** @type {(version: Version | undefined, nowMs: number) => Excuse} */
function excuse(version, nowMs) {
  if (!version) return { isCovered: false };
  const isAhead = version.timestampMs - nowMs > APART_MS_MAX;
  return { isCovered: true, ...(isAhead && { doubt: `retention record ${version.seq} is dated ahead of this machine's clock` }) };
}

/** @param {Version} version */
function faultOf(version) {
  const { seq, timestampMs, before, change } = version;
  if (Math.max(before.seq ?? -1, before.last_erasure ?? -1) >= seq || before.time_ms > timestampMs) return 'it is older than its predecessor';
  if (change.expire) return faultOfExpiry(before, change.expire);
  if (change.request && before.requests.size >= REQUESTS_MAX) return 'too many requests are open';
  if (change.policy && apply({ ...version, timestampMs: before.time_ms }).policies.length > POLICIES_MAX) return 'too many policies are within their notice';
  const id = change.erase ?? change.cancel;
  if (id === undefined) return undefined;
  const open = before.requests.get(id);
  if (!open) return `request ${id} is not open`;
  const isOver = !isPaused(before) && after(open.time_ms, Math.max(open.notice_secs, noticeSecs(before))) <= before.time_ms;
  return change.erase === id && !isOver ? `the notice of request ${id} is not over` : undefined;
}

/** @type {(state: State, horizons: Map<string, Horizon>) => string | undefined} */
function faultOfExpiry(state, horizons) {
  for (const pattern of new Set([...state.policies.flatMap(({ policy }) => patternsOf(policy)), ...state.expired.keys(), ...horizons.keys()])) {
    const [old, next] = [horizonOf(state.expired, pattern), horizonOf(horizons, pattern)];
    if (areEqual(old, next)) continue;
    const isForward = state.seq !== null && old.before < next.before && next.before <= state.seq + 1;
    if (isForward && !isPaused(state) && after(next.time_ms, keepSecs(state, pattern)) <= state.time_ms) continue;
    return `the binding policies do not let ${quote(pattern)} expire before position ${next.before}`;
  }
  return undefined;
}

/**
 * Whether a version's state can follow `last`, the state after an earlier one. Others may lie between them.
 *
 * @param {State} before
 * @param {State | undefined} last
 */
function continues(before, last) {
  if (!last) return before.seq !== null || isInitial(before);
  if ((before.seq ?? -1) <= (last.seq ?? -1)) return areEqual(before, last);
  return last.time_ms <= before.time_ms && (last.policies.at(-1)?.seq ?? -1) <= (before.policies.at(-1)?.seq ?? -1);
}

/** @param {State} state */
const isInitial = (state) =>
  state.time_ms + state.paused_until_ms + state.policies.length + state.requests.size + state.expired.size + state.expired_by.size === 0 &&
  [state.last_erasure, state.last_removal, state.pending_since_ms, state.done].every((field) => field === null);

/**
 * The state after a version.
 *
 * @param {Version} version
 * @returns {State}
 */
function apply({ seq, timestampMs, before, change }) {
  const next = { ...before, seq, time_ms: timestampMs, requests: new Map(before.requests) };
  if (before.seq !== null && timestampMs - before.time_ms > GAP_MS_MAX) {
    const longest = [...before.requests.values()].reduce((most, open) => Math.max(most, open.notice_secs), noticeSecs(before));
    next.paused_until_ms = Math.max(after(timestampMs, longest), before.paused_until_ms);
  }
  const stillBinds = (/** @type {Binding} */ { until_ms: untilMs }) => isPaused(next) || timestampMs < (untilMs ?? Infinity);
  next.policies = before.policies.filter(stillBinds);
  if (change.policy) {
    const last = next.policies.pop() ?? NO_POLICY;
    if (next.policies.length + 1 < POLICIES_MAX || !isAsStrict(change.policy, last.policy)) {
      next.policies.push({ ...last, until_ms: after(timestampMs, Math.max(last.policy.origin.notice_secs, change.policy.origin.notice_secs)) });
    }
    next.policies = [...next.policies.filter(stillBinds), { seq, time_ms: timestampMs, until_ms: null, policy: change.policy }];
  }
  const closed = change.erase ?? change.cancel;
  if (change.request) next.requests.set(seq, { time_ms: timestampMs, notice_secs: Math.max(change.request.origin.notice_secs, noticeSecs(next)) });
  if (closed !== undefined) next.requests.delete(closed);
  if (change.request || closed !== undefined) next.last_erasure = seq;
  if (change.expire) {
    const moverOf = (/** @type {[string, Horizon]} */ [pattern, horizon]) =>
      (areEqual(horizon, horizonOf(before.expired, pattern)) ? bestMatch(before.expired_by, pattern) : undefined) ?? seq;
    next.expired = change.expire;
    next.expired_by = new Map([...change.expire].map((entry) => [entry[0], moverOf(entry)]));
  }
  if (change.done) {
    next.done = change.done;
    next.pending_since_ms = change.done.removal < (next.last_removal ?? 0) ? timestampMs : null;
  }
  if (change.expire || change.erase !== undefined) {
    next.last_removal = seq;
    next.pending_since_ms ??= timestampMs;
  }
  return next;
}

/** @type {(timeMs: number, secs: number) => number} An infinite age gives a time that no clock reaches. */
const after = (timeMs, secs) => Math.min(timeMs + secs * 1000, 2 ** 64);

/** @param {State} state */
const isPaused = (state) => state.time_ms < state.paused_until_ms;

/** @param {State} state */
const noticeSecs = ({ policies }) => policies.reduce((most, { policy }) => Math.max(most, policy.origin.notice_secs), 0);

/** @type {(state: State, streams: string) => number} The age at which all binding policies let events expire. */
const keepSecs = ({ policies }, streams) => policies.reduce((most, { policy }) => Math.max(most, ageOf(policy, streams)), policies.length > 0 ? 0 : Infinity);

/** @type {(policy: Policy, streams: string) => number} Infinite if the events do not expire. */
const ageOf = (policy, streams) =>
  (holds(policy, streams) ? null : bestMatch(policy.rules.map((rule) => [rule.streams, rule.keep_secs]), streams)) ?? Infinity;

/** @type {(policy: Policy, streams: string) => boolean} */
const holds = (policy, streams) => policy.holds.some((hold) => covers(hold.streams, streams));

/** @param {Policy} policy */
const patternsOf = (policy) => [...policy.rules, ...policy.holds].map(({ streams }) => streams);

/** @type {(policy: Policy, other: Policy) => boolean} Whether it forbids all that `other` forbids. */
const isAsStrict = (policy, other) =>
  [policy, other].flatMap(patternsOf).every((streams) => ageOf(policy, streams) >= ageOf(other, streams)) &&
  other.holds.every(({ streams }) => holds(policy, streams)) &&
  policy.origin.notice_secs >= other.origin.notice_secs;

/** @type {(horizons: Map<string, Horizon>, streams: string) => Horizon} */
const horizonOf = (horizons, streams) => bestMatch(horizons, streams) ?? { before: 0, time_ms: 0 };

/** @type {(pattern: string, streams: string) => boolean} */
const covers = (pattern, streams) => (pattern.endsWith('*') ? streams.startsWith(pattern.slice(0, -1)) : pattern === streams);

/**
 * The name wins, then the longest prefix.
 *
 * @template T
 * @param {Iterable<[string, T]>} entries
 * @param {string} streams
 */
function bestMatch(entries, streams) {
  const rank = (/** @type {string} */ pattern) => (pattern.endsWith('*') ? pattern.length : Number.MAX_SAFE_INTEGER);
  return [...entries].filter(([pattern]) => covers(pattern, streams)).sort(([one], [other]) => rank(one) - rank(other)).at(-1)?.[1];
}

/** @type {(one: unknown, other: unknown) => boolean} Of two values of the same type. */
function areEqual(one, other) {
  if (typeof one !== 'object' || typeof other !== 'object' || one === null || other === null) return one === other;
  const [own, others] = [one, other].map((value) => (value instanceof Map ? value : new Map(Object.entries(value))));
  return own.size === others.size && [...own].every(([name, value]) => areEqual(value, others.get(name)));
}
