/**
 * What a call can throw. All of it is a {@link ScribeError}, except a `TypeError` for a call that makes no sense.
 *
 * @module
 */

/** Any failure of a call to a ledger. */
export class ScribeError extends Error {
  name = 'ScribeError';
}

/** A server answered, and the answer is no. Nothing was written. */
export class ServerError extends ScribeError {
  name = 'ServerError';

  /**
   * @param {number} status
   * @param {string} type
   * @param {string} detail
   * @param {number} [retryAfterMs]
   */
  constructor(status, type, detail, retryAfterMs) {
    super(`${detail} (${status} ${type})`);
    /** The HTTP status. */
    this.status = status;
    /** The name of what is wrong, which never changes. */
    this.type = type;
    /** A sentence for a person. */
    this.detail = detail;
    /** How long the server asks to wait before the next try. */
    this.retryAfterMs = retryAfterMs;
  }

  /** Whether the same request may succeed later, or at another server. */
  get isPassing() {
    return [408, 429, 502, 503, 504].includes(this.status);
  }
}

/** The condition of a write did not hold: nothing was written. */
export class PreconditionFailed extends ServerError {
  name = 'PreconditionFailed';
}

/** The ledger no longer has the history that a reader has seen, so reading on would skip events. */
export class HistoryLost extends ServerError {
  name = 'HistoryLost';

  /**
   * @param {string} detail
   * @param {'restored' | 'expired' | 'other-ledger'} reason
   * @param {number} partsAt
   * @param {string} cursor
   */
  constructor(detail, reason, partsAt, cursor) {
    super(409, 'history-lost', detail);
    this.reason = reason;
    /** The position at which the two histories part. */
    this.partsAt = partsAt;
    /** A consumer with this cursor goes on from there, and skips nothing that is kept. */
    this.cursor = cursor;
  }
}

/** How a reader goes on after a loss. Only a read by ascending positions can begin where the histories part. */
export const GO_ON = {
  fromPosition: 'read on with { start: error.partsAt }',
  fromCursor: 'make a consumer with { cursor: error.cursor }',
  anew: 'repeat the call',
};

const NEW_TRUST = '. A client with verify refuses a ledger that has lost its remembered checkpoint, so first keep its state as evidence, and make a new client '
  + 'with a new state, and in keys only the new ones: see "When keys change" in docs/clients.md';

/**
 * For `catch`: adds to a {@link HistoryLost} how its reader goes on.
 *
 * @param {string} how
 * @param {boolean} verifies
 * @returns {(error: unknown) => never}
 */
export const advising = (how, verifies) => (error) => {
  if (!(error instanceof HistoryLost)) throw error;
  const { message, stack } = error;
  error.message += `. To go on, ${how}${verifies && error.reason !== 'expired' ? NEW_TRUST : ''}`;
  // Node.js prints the stack of an uncaught error, which has the message as it was.
  error.stack = stack?.replace(message, () => error.message);
  throw error;
};

/** The server says that retention has removed what the call needs. That is no sign of tampering, and only its word unless `isProven`. */
export class Removed extends ServerError {
  name = 'Removed';
  /** Whether the ledger's retention records show that the removal kept to the rules. */
  isProven = false;
}

/** An event has expired that the call asks for, or that its proof needs. */
export class Expired extends Removed {
  name = 'Expired';
  /**
   * With `digests`: the position from which the stream can be read. If `isProven`, all its earlier events have expired.
   *
   * @type {number | undefined}
   */
  before;
}

/** A value was erased, and the call cannot give its mark instead. */
export class Erased extends Removed {
  name = 'Erased';
}

/** The errors of the problem types that tell of a removal. */
export const REMOVALS = new Map([['expired', Expired], ['erased', Erased]]);

/** No server gave a clear answer in time. A write may or may not have happened. */
export class NoAnswer extends ScribeError {
  name = 'NoAnswer';
  /**
   * The name of the write: repeated with it, it happens once.
   *
   * @type {string | undefined}
   */
  idempotencyKey;
}

/** The ledger will never take a producer's batch, so the producer has gone on without it. */
export class BatchRefused extends ServerError {
  name = 'BatchRefused';
  /** @type {Uint8Array[]} */
  events = [];
  /**
   * The file in the spool that has the request's body. Without a spool, only `events` has them.
   *
   * @type {string | undefined}
   */
  path;
}

/** A producer has no room for an event, which it has therefore not taken. */
export class SpoolFull extends ScribeError {
  name = 'SpoolFull';
}

/** What a producer reports to `onError`, apart from {@link BatchRefused}. */
export class ProducerError extends ScribeError {
  name = 'ProducerError';

  /**
   * @param {'stalled' | 'may-be-doubled' | 'batches-lost' | 'events-lost' | 'spool-damaged' | 'spool-failed' | 'spool-left'} type
   * @param {string} message
   * @param {ErrorOptions} [options]
   */
  constructor(type, message, options) {
    super(message, options);
    /** The name of what is wrong, which never changes. */
    this.type = type;
  }
}

/** What was answered, or given to be checked, does not hold. */
export class VerificationError extends ScribeError {
  name = 'VerificationError';

  /**
   * @param {string} why
   * @param {string} [evidence]
   */
  constructor(why, evidence) {
    super(evidence ? `${why}; the evidence is kept in ${evidence}` : why);
    this.why = why;
    /** Where the answers that contradict each other are kept, if a server is at fault. */
    this.evidence = evidence;
  }
}

/**
 * Nothing was shown to be false, and what was asked is not proven either: cosignatures are missing or too old, the state
 * cannot be read, or nothing closes a range. There is no evidence to keep.
 */
export class Undecided extends VerificationError {
  name = 'Undecided';
}

/** No trusted key has signed a checkpoint. The ledger has a new key, or a forger has signed. */
export class UnknownSigner extends Undecided {
  /**
   * `name+id` of each key that the checkpoint names, which is how its verifier key begins.
   *
   * @type {string[]}
   */
  signers = [];
}

/**
 * An option that is misspelt and passed over would make another call than the one that was meant.
 *
 * @param {object} unknown
 */
export function refuse(unknown) {
  const [name] = Object.keys(unknown);
  if (name !== undefined) throw new TypeError(`unknown option "${name}"`);
}
