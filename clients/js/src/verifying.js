/**
 * Holds what a server answers against its signed checkpoints, and those against the one that is remembered.
 *
 * ```text
 * write ─► receipts ─────────────┐                                     ┌─► Memory: the newest checkpoint that held
 * read ──► records ─► leaves ────┼─► signed checkpoint ─► consistency ─┘
 *                    (tiles, inclusion proofs)
 * ```
 *
 * Roots and sizes are taken from signed checkpoints only. A server that lags behind is no liar: others are asked for a
 * while.
 *
 * @module
 */

import { Erasures } from './erasures.js';
import { Expired, Removed, ServerError, Undecided, UnknownSigner, VerificationError } from './errors.js';
import { isForeignBody, isForeignError } from './foreign.js';
import { earlierOrigins, Memory } from './memory.js';
import { TooFewWitnesses } from './proof/cosignature.js';
import { toBase64, toHex, toUtf8 } from './proof/hash.js';
import { checkKeyProof } from './proof/key-map.js';
import { Leaf, LEAF_BYTES } from './proof/leaf.js';
import { Checkpoint, parseNote, VerifierKey } from './proof/note.js';
import { Receipt } from './proof/receipt.js';
import { leafHash, verifyConsistency, verifyInclusion, verifyRun } from './proof/tree.js';
import { isLeafOf, readJson, readRecord } from './records.js';
import { KnownServers } from './servers.js';

/** @import { OnClaim } from './erasures.js' */
/** @import { Remembered, Storage } from './memory.js' */
/** @import { Quorum } from './proof/cosignature.js' */
/** @import { KeyQuery } from './proof/key-map.js' */
/** @import { Record } from './records.js' */

/** @typedef {{ [path: string]: unknown }} Answers What a server has answered, in case that it does not hold. */

/** Leaves that are proven together. */
const TILE = 256;
const TILES_KEPT = 64;

/** How long a server may not yet have what another one has signed. */
const LAG_MS = 5_000;
const PAUSE_MS = 50;

/** How long witnesses may take to cosign what was written. */
const WITNESSES_MS = 15_000;

/** No server has what a checkpoint covers, even after a wait. */
class NotShown extends VerificationError {}

/** Only an unknown key has signed a digest's receipt. Another member may sign it with a known one. */
export class DigestNotSigned extends UnknownSigner {}

/** Checks for one client. */
export class Verifier {
  #get;
  #pause;
  #given;
  #quorum;
  #lagMs;
  #storage;
  #state;
  #servers;
  #areServersKnown = false;
  /** @type {Memory | undefined} */
  #memory;
  /** @type {VerifierKey[]} */
  #keys = [];
  /** @type {Checkpoint | null} */
  #newest = null;
  /**
   * Records are proven against this checkpoint only: it has the signatures that this client requires. The remembered one may
   * come from a client with other keys, so it can refute a history but not vouch for one.
   *
   * @type {Checkpoint | undefined}
   */
  #trusted;
  /** @type {string[]} The origin that the default state file is named after, then the pinned ones from before a restore. */
  #origins = [];
  #isReady = false;
  /** @type {Map<number, Uint8Array[]>} */
  #tiles = new Map();
  #erasures;
  #lacksProofs;
  /** @type {Promise<unknown>} */
  #turn = Promise.resolve();

  /**
   * @param {object} how
   * @param {(path: string, headers?: { [name: string]: string }) => Promise<Uint8Array>} how.get Asks a server.
   * @param {(ms: number) => Promise<void>} how.pause Waits, and then turns to another server.
   * @param {string[]} how.keys
   * @param {Quorum} [how.quorum]
   * @param {Storage} how.storage
   * @param {string} [how.state]
   * @param {string[]} [how.servers] The URLs whose ledger is remembered.
   * @param {OnClaim} how.onClaim
   * @param {boolean} [how.lacksProofs] If the caller knows it. Else one refusal shows it.
   */
  constructor({ get, pause, keys, quorum, storage, state, servers = [], onClaim, lacksProofs = false }) {
    this.#erasures = new Erasures(this, onClaim);
    this.#lacksProofs = lacksProofs;
    this.#get = get;
    this.#pause = pause;
    this.#given = keys.map(VerifierKey.parse);
    this.#quorum = quorum;
    this.#lagMs = quorum ? WITNESSES_MS : LAG_MS;
    this.#storage = storage;
    this.#state = state;
    // A state that the user names stands for one ledger, wherever that is served.
    this.#servers = new KnownServers(storage, state === undefined ? servers : []);
  }

  /** Whose signatures are believed; none before the first check. */
  get keys() {
    return this.#keys;
  }

  /** Where the keys and the checkpoint are remembered; undefined before the first check. */
  get place() {
    return this.#memory?.place;
  }

  /** The header `Scribe-Receipt` that asks for the receipts which this verifier accepts. */
  get receiptWanted() {
    return this.#quorum ? `witnesses=${this.#quorum.count}` : 'true';
  }

  /** Whether the API key lacks the grant `proofs`. With `evidence` it still gets digests, and proofs between their checkpoints. */
  get lacksProofs() {
    return this.#lacksProofs;
  }

  /**
   * The position below which no new record can be.
   *
   * The first call, and the first after a failure, verifies a checkpoint, so that a wrong ledger, a missing grant or an
   * unusable state file shows before a write is sent.
   */
  knownSize() {
    return this.#isReady && this.#memory ? this.#sizeIn(this.#memory) : this.size();
  }

  /** Checks that the log has only grown, and gives its newest checkpoint. */
  checkGrowth() {
    return this.#withEvidence((answers) => this.#look(answers, 0));
  }

  /**
   * Checks that these operations are the records from `seq` on, and returns receipts that verify.
   *
   * @param {[Uint8Array, Uint8Array | null][]} operations
   * @param {number} seq
   * @param {string[]} receipts
   * @param {number} seqMin
   */
  checkWrite(operations, seq, receipts, seqMin) {
    return this.#withEvidence(async (answers) => {
      const memory = await this.#begin(answers);
      answers.receipts = receipts;
      if (seq < seqMin) throw new VerificationError(`the receipt is replayed: record ${seq} predates this write`);
      if (receipts.length > 2) throw new VerificationError(`a write has at most 2 receipts, not ${receipts.length}`);
      const last = seq + operations.length - 1;
      const ends = [operations[0], operations[operations.length - 1]];
      const read = receipts.map(Receipt.parse);
      let signed;
      try {
        signed = await Promise.all(read.map((receipt, at) => receipt.verify(this.#keys, ...ends[at], this.#quorum)));
      } catch (error) {
        if (!isPassing(error)) throw error;
        // A new member has signed it first, or other witnesses: what the others sign has to do.
      }
      if (!signed || read.length === 0) {
        await this.#checkLeaves(answers, memory, seq, operations);
        const tree = await this.#cover(answers, memory, last + 1);
        return Promise.all([...new Set([seq, last])].map((at) => this.#receipt(answers, at, tree)));
      }
      const [one, other] = [read[0], read[read.length - 1]];
      if (one.leaf.seq !== seq || other.leaf.seq !== last) {
        throw new VerificationError(`the receipts do not match records ${seq} to ${last}`);
      }
      for (const checkpoint of signed) await this.#believe(memory, checkpoint, answers);
      if (operations.length > 2) {
        // One request has one time, so that its leaves can be told from its operations.
        const { timestampMs } = one.leaf;
        const leaves = await Promise.all(operations.map(([key, value], at) => Leaf.of(seq + at, timestampMs, key, value)));
        const proofs = /** @type {[number, Uint8Array[]][]} */ ([[seq, one.hashes], [last, other.hashes]]);
        verifyRun(seq, leaves.map((leaf) => leaf.hash()), signed[0].size, proofs, signed[0].root);
      }
      return receipts;
    });
  }

  /**
   * Checks that the ledger has these records, each at its position.
   *
   * @param {Record[]} records
   * @param {boolean} areAskedFor
   */
  async checkRecords(records, areAskedFor) {
    if (areAskedFor && records.length === 0) return;
    await this.#withEvidence(async (answers) => {
      const memory = await this.#begin(answers);
      if (!areAskedFor) {
        answers.records = records.map(shown);
        throw new VerificationError('the server returned different records than requested');
      }
      const leaves = await this.#leaves(answers, memory, records.map((record) => record.seq));
      for (const record of records) {
        if (await isLeafOf(leaves.get(record.seq), record)) continue;
        answers.record = shown(record);
        throw new VerificationError(`record ${record.seq} in the ledger does not match the server's response`);
      }
    });
    await this.checkErasures(records);
  }

  /**
   * Checks that the ledger has the record of a digest, and gives the checkpoint that shows it.
   *
   * @param {Record} record
   * @param {Receipt} receipt Counts only without the grant `proofs`, or if no trusted checkpoint covers the record: its checkpoint
   *   may lack the signatures that this client requires.
   * @returns {Promise<Checkpoint>}
   */
  checkDigest(record, receipt) {
    const byInclusion = async () => {
      await this.checkRecords([record], true);
      return this.#trusted ?? this.checkGrowth();
    };
    const byReceipt = () => this.#withEvidence(async (answers) => {
      const memory = await this.#begin(answers);
      Object.assign(answers, { record: shown(record), receipt: receipt.note });
      const signed = await receipt.verify(this.#keys, record.key, record.value).catch(async (error) => {
        if (!(error instanceof UnknownSigner)) throw error;
        await this.#checkUnsigned(answers, memory, receipt.note);
        const later = await this.#continuing(answers, memory, Checkpoint.hearsay(receipt.note));
        if (later) return later;
        throw Object.assign(new DigestNotSigned(error.why), { signers: error.signers });
      });
      if (this.#quorum) await this.#checkLine(answers, signed, await this.#cover(answers, memory, signed.size));
      else await this.#believe(memory, signed, answers);
      return signed;
    });
    const orByReceipt = (/** @type {unknown} */ error) => {
      if (this.#quorum || !(error instanceof Undecided) || error instanceof UnknownSigner) throw error;
      return byReceipt();
    };
    return this.#byGrant(() => byInclusion().catch(orByReceipt), byReceipt);
  }

  /**
   * Checks the mark of each erased record: see {@link Erasures.check}.
   *
   * @param {Record[]} records
   * @param {Record[]} [given]
   */
  async checkErasures(records, given) {
    for (const record of records) if (record.erased) await this.#erasures.check(record, given);
  }

  /** How many records the ledger provably has by now. */
  size() {
    return this.#withEvidence(async (answers) => {
      const memory = await this.#begin(answers);
      // Witnesses may not have cosigned anything yet, which must not block the first append.
      if (!this.#quorum || (await this.#notes(answers)).length > 0) await this.#look(answers, 0);
      this.#isReady = true;
      return this.#sizeIn(memory);
    });
  }

  /**
   * As {@link Verifier.knownSize}, and never without a checkpoint that has the required signatures.
   *
   * @param {number} [maxAgeMs] Witnesses have cosigned that checkpoint at most so long ago.
   */
  async signedSize(maxAgeMs) {
    return maxAgeMs !== undefined || !this.#trusted ? this.currentSize(maxAgeMs) : this.knownSize();
  }

  /**
   * As {@link Verifier.size}, and never without a checkpoint that has the required signatures.
   *
   * @param {number} [maxAgeMs] Witnesses have cosigned that checkpoint at most so long ago.
   */
  async currentSize(maxAgeMs) {
    await this.#withEvidence((answers) => this.#look(answers, 0, maxAgeMs));
    this.#isReady = true;
    return this.knownSize();
  }

  /**
   * How many records a new digest has to cover. An API key without `proofs` sees no checkpoint but those of digests and witnesses.
   *
   * @param {number} [maxAgeMs]
   */
  async sizeForDigest(maxAgeMs) {
    const memory = await this.#withEvidence((answers) => this.#begin(answers));
    return this.#quorum ? this.currentSize(maxAgeMs) : this.#byGrant(() => this.currentSize(), () => this.#sizeIn(memory));
  }

  /**
   * Where a watch from now starts. A start that the server chose could skip records.
   *
   * @param {number} [maxAgeMs]
   */
  async startOfWatch(maxAgeMs) {
    // Witnesses may not have cosigned an empty ledger yet, and a watch from 0 skips nothing.
    const isEmpty = async (/** @type {Answers} */ answers) => {
      const known = await this.#sizeIn(await this.#begin(answers));
      return known === 0 && Checkpoint.hearsay(toText(await this.#show(answers, '/checkpoint'))).size === 0;
    };
    return this.#quorum && maxAgeMs === undefined && (await this.#withEvidence(isEmpty)) ? 0 : this.currentSize(maxAgeMs);
  }

  /**
   * Checks a key proof, and returns the key's leaves in its range, newest first.
   *
   * @param {unknown} proof
   * @param {KeyQuery} query
   */
  checkKey(proof, query) {
    return this.#withEvidence(async (answers) => {
      const memory = await this.#begin(answers);
      Object.assign(answers, { key_hash: toHex(query.keyHash), key_proof: proof });
      const claim = checkKeyProof(proof, query);
      const positions = claim.positions();
      return { claim, leaves: claim.records(positions.length > 0 ? await this.#leaves(answers, memory, positions) : new Map()) };
    });
  }

  /**
   * What the server says about records that it has signed. The caller verifies it.
   *
   * @param {string} path
   */
  fetch(path) {
    return this.#withEvidence((answers) => this.#document(answers, path));
  }

  /**
   * What the server says is at this position. The caller verifies it.
   *
   * @param {number} seq
   */
  async fetchRecord(seq) {
    return readRecord(await this.fetch(`/api/v1/records/${seq}`), { valueIsText: true });
  }

  /** A wait for a server that lags: each call pauses and turns to another one, or says that time is up. */
  patience() {
    const deadline = performance.now() + LAG_MS;
    return async () => {
      if (performance.now() > deadline) return false;
      await this.#pause(PAUSE_MS);
      return true;
    };
  }

  /**
   * Proves the leaves `[start, end)` tile by tile, and fails at the first for which `fault` gives a reason.
   *
   * @param {number} start
   * @param {number} end
   * @param {(leaf: Leaf) => Promise<string | undefined>} fault
   * @param {Record[]} [records] What the server returned for the range, for the evidence.
   */
  async checkRange(start, end, fault, records = []) {
    for (let first = start; first < end; first += TILE - (first % TILE)) {
      const seqs = Array.from({ length: Math.min(TILE - (first % TILE), end - first) }, (_, at) => first + at);
      await this.#withEvidence(async (answers) => {
        const leaves = await this.#leaves(answers, await this.#begin(answers), seqs);
        for (const leaf of leaves.values()) {
          const why = await fault(leaf);
          if (!why) continue;
          answers.records = records.filter(({ seq }) => leaves.has(seq)).map(shown);
          throw new VerificationError(why);
        }
      });
    }
  }

  /**
   * Keeps the evidence and throws a {@link VerificationError}.
   *
   * @param {string} why
   * @param {Answers} evidence
   * @param {Record[]} [records] More evidence.
   * @returns {Promise<never>}
   */
  reject(why, evidence, records = []) {
    return this.#withEvidence(async (answers) => {
      await this.#begin(answers);
      Object.assign(answers, evidence, records.length > 0 && { records: records.map(shown) });
      throw new VerificationError(why);
    });
  }

  /**
   * @param {Answers} answers
   * @param {Memory} memory
   * @param {number} seq
   * @param {[Uint8Array, Uint8Array | null][]} operations
   */
  async #checkLeaves(answers, memory, seq, operations) {
    const leaves = await this.#leaves(answers, memory, operations.map((_, at) => seq + at));
    for (const [at, [key, value]] of operations.entries()) {
      if (await leaves.get(seq + at)?.commitsTo(key, value)) continue;
      throw new VerificationError(`record ${seq + at} does not match what was written`);
    }
  }

  /**
   * The leaves at these positions, all of them proven.
   *
   * @param {Answers} answers
   * @param {Memory} memory
   * @param {number[]} seqs
   * @returns {Promise<Map<number, Leaf>>}
   */
  async #leaves(answers, memory, seqs) {
    /** @type {Map<number, number[]>} */
    const wanted = new Map();
    for (const seq of seqs) {
      const tile = Math.floor(seq / TILE);
      const positions = wanted.get(tile);
      if (positions) positions.push(seq);
      else wanted.set(tile, [seq]);
    }
    const tree = await this.#cover(answers, memory, seqs.reduce((most, seq) => Math.max(most, seq), 0) + 1);
    return this.#leavesIn(answers, tree, wanted).catch(async (error) => {
      // The server's own checkpoint says whether it only lags.
      if (error instanceof NotShown) await this.#look(answers, 0);
      throw error;
    });
  }

  /**
   * @param {Answers} answers
   * @param {Checkpoint} tree
   * @param {Map<number, number[]>} wanted The positions by tile.
   * @returns {Promise<Map<number, Leaf>>}
   */
  async #leavesIn(answers, tree, wanted) {
    const leaves = new Map();
    for (const [tile, positions] of wanted) {
      const isAlone = positions.length === 1 && !this.#tiles.has(tile);
      // A tile with an expired event is gone, but each of its other records has a proof.
      const known = isAlone ? undefined : await this.#tile(answers, tile, tree).catch(unlessExpired);
      for (const seq of positions) {
        const leaf = Leaf.decode(known ? known[seq % TILE] : (await this.#inclusion(answers, seq, tree)).leaf);
        if (leaf.seq !== seq) throw new VerificationError(`leaf ${seq} belongs to record ${leaf.seq}`);
        leaves.set(seq, leaf);
      }
    }
    return leaves;
  }

  /**
   * @param {Answers} answers
   * @param {number} seq
   * @param {Checkpoint} tree
   */
  async #inclusion(answers, seq, tree) {
    const proof = await this.#document(answers, `/api/v1/proofs/inclusion/${seq}?size=${tree.size}`);
    const [[leaf = new Uint8Array()], siblings] = [fromHex(proof, 'leaf'), fromHex(proof, 'siblings')];
    verifyInclusion(leafHash(leaf), seq, tree.size, siblings, tree.root);
    return { leaf, siblings };
  }

  /**
   * Builds a receipt, where the server's is missing or lacks the required signatures.
   *
   * @param {Answers} answers
   * @param {number} seq
   * @param {Checkpoint} tree
   */
  async #receipt(answers, seq, tree) {
    const { leaf, siblings } = await this.#inclusion(answers, seq, tree);
    return ['c2sp.org/tlog-proof@v1', `extra ${toBase64(leaf)}`, `index ${seq}`, ...siblings.map(toBase64), '', tree.note].join('\n');
  }

  /** @param {Memory} memory */
  async #sizeIn(memory) {
    return Math.max((await memory.newest())?.checkpoint.size ?? 0, this.#newest?.size ?? 0);
  }

  /**
   * The leaves beside a tile: all that the tree has of it.
   *
   * @param {Answers} answers
   * @param {number} tile
   * @param {Checkpoint} tree
   * @returns {Promise<Uint8Array[]>}
   */
  async #tile(answers, tile, tree) {
    const kept = this.#tiles.get(tile);
    if (kept) return kept;
    const first = tile * TILE;
    const width = Math.min(TILE, tree.size - first);
    const bundle = await this.#show(answers, `/tile/entries/${tilePath(tile, width)}`);
    const entry = 2 + LEAF_BYTES;
    const entries = Array.from({ length: width }, (_, at) => bundle.subarray(at * entry, (at + 1) * entry));
    if (bundle.length !== width * entry || entries.some(([high, low]) => high !== 0 || low !== LEAF_BYTES)) {
      throw new VerificationError(`invalid tile at leaf ${first}: expected ${width} leaves of ${LEAF_BYTES} bytes`);
    }
    const leaves = entries.map((bytes) => bytes.slice(2));
    const proof = await this.#document(answers, `/api/v1/proofs/inclusion/${first}?size=${tree.size}`);
    verifyRun(first, leaves.map(leafHash), tree.size, [[first, fromHex(proof, 'siblings')]], tree.root);
    if (width === TILE) {
      // It will be the same for ever.
      for (const old of this.#tiles.keys()) if (this.#tiles.size >= TILES_KEPT) this.#tiles.delete(old);
      this.#tiles.set(tile, leaves);
    }
    return leaves;
  }

  /**
   * A checkpoint that held and covers so many records.
   *
   * @param {Answers} answers
   * @param {Memory} memory
   * @param {number} size
   * @returns {Promise<Checkpoint>}
   */
  async #cover(answers, memory, size) {
    const known = await memory.newest();
    if (known?.checkpoint.note === this.#newest?.note && this.#trusted && this.#trusted.size >= size) return this.#trusted;
    return this.#look(answers, size);
  }

  /**
   * Asks for the newest checkpoint, until one holds that covers so many records and is fresh enough.
   *
   * @param {Answers} answers
   * @param {number} size
   * @param {number} [maxAgeMs]
   * @returns {Promise<Checkpoint>}
   */
  async #look(answers, size, maxAgeMs = Infinity) {
    const memory = await this.#begin(answers);
    const deadline = performance.now() + this.#lagMs;
    let unknown;
    let compared;
    for (;;) {
      /** @type {VerificationError} */
      let failure = new Undecided('witnesses have cosigned no checkpoint of this server');
      for (const [at, note] of (await this.#notes(answers)).entries()) {
        try {
          const signed = await Checkpoint.open(note, this.#keys);
          await this.#quorum?.check(note, { since: (Date.now() - maxAgeMs) / 1000 });
          const held = await this.#believe(memory, signed, answers);
          if (held.size >= size) return held;
          failure = new Undecided(`no acceptable checkpoint covers ${size} records: the newest has ${held.size}`);
          break;
        } catch (error) {
          if (!isPassing(error)) throw error;
          if (!(error instanceof UnknownSigner)) {
            failure = error;
          } else if (at === 0 && note !== compared) {
            await this.#checkUnsigned(answers, memory, note);
            [unknown, compared] = [error, note];
          }
        }
      }
      if (performance.now() > deadline) throw unknown ?? failure;
      await this.#pause(PAUSE_MS);
    }
  }

  /**
   * Fails if an unknown signer's checkpoint contradicts the remembered one: a new key must not hide that.
   *
   * @param {Answers} answers
   * @param {Memory} memory
   * @param {string} note
   */
  async #checkUnsigned(answers, memory, note) {
    const seen = Checkpoint.hearsay(note);
    // A missing proof contradicts nothing: a new member may lag.
    const unlessMissing = (/** @type {unknown} */ error) => {
      if (![NotShown, ServerError, Undecided].some((Kind) => error instanceof Kind)) throw error;
    };
    await this.#checkRestore(answers, seen, unlessMissing);
    for (const kept of new Set([(await memory.newest())?.checkpoint, this.#newest])) {
      if (kept) await this.#checkKept(answers, kept, seen).catch(unlessMissing);
    }
  }

  /**
   * Compares `seen` with what the servers showed under another origin, and says whether it covers all that.
   *
   * @param {Answers} answers
   * @param {Checkpoint} seen
   * @param {(error: unknown) => void} [excuse] Throws the errors that count; without it, all do.
   */
  async #checkRestore(answers, seen, excuse) {
    const before = await this.#servers.beforeRestore(seen.origin);
    try {
      for (const { checkpoint } of before) await this.#checkKept(answers, checkpoint, seen).catch(excuse);
    } catch (error) {
      if (error instanceof VerificationError) await this.#servers.checkDescent(seen.origin, (await this.#document(answers, '/api/v1/keys')).keys);
      throw error;
    }
    return before.every(({ checkpoint }) => checkpoint.size <= seen.size);
  }

  /**
   * A trusted checkpoint that continues one which the ledger has kept for its cosignatures. The key that signed that one may be retired by now.
   *
   * @param {Answers} answers
   * @param {Memory} memory
   * @param {Checkpoint} old
   * @returns {Promise<Checkpoint | undefined>}
   */
  async #continuing(answers, memory, old) {
    if (parseNote(old.note).signatures.every(({ name }) => name === old.origin)) return undefined;
    for (const note of await this.#cosignedNotes(answers)) {
      try {
        const signed = await Checkpoint.open(note, this.#keys);
        await this.#quorum?.check(note);
        if (signed.size < old.size) continue;
        await this.#checkLine(answers, old, await this.#believe(memory, signed, answers));
        return signed;
      } catch (error) {
        if (!isPassing(error)) throw error;
      }
    }
    return undefined;
  }

  /**
   * The checkpoints to choose from, the newest first.
   *
   * @param {Answers} answers
   * @returns {Promise<string[]>}
   */
  async #notes(answers) {
    if (!this.#quorum) return [toText(await this.#show(answers, '/checkpoint'))];
    return this.#cosignedNotes(answers);
  }

  /**
   * @param {Answers} answers
   * @returns {Promise<string[]>}
   */
  async #cosignedNotes(answers) {
    const { checkpoints } = await this.#document(answers, '/api/v1/checkpoints/cosigned');
    return (Array.isArray(checkpoints) ? checkpoints : []).map(String);
  }

  /**
   * Checks that a signed checkpoint and what is remembered are of one log that only grew; gives the newest that has
   * the required signatures. One after the other, because many writes share a checkpoint, and the first one has the work.
   *
   * @param {Memory} memory
   * @param {Checkpoint} seen
   * @param {Answers} answers
   * @returns {Promise<Checkpoint>}
   */
  #believe(memory, seen, answers) {
    const turn = this.#turn.then(() => this.#compare(memory, seen, answers));
    this.#turn = turn.catch(() => undefined);
    return turn;
  }

  /**
   * @param {Memory} memory
   * @param {Checkpoint} seen
   * @param {Answers} answers
   * @returns {Promise<Checkpoint>}
   */
  async #compare(memory, seen, answers) {
    if (this.#origins.length > 0 && !this.#origins.includes(seen.origin)) {
      throw new VerificationError(`log mismatch: got ${seen.origin}, expected ${this.#origins[0]}`);
    }
    // The servers keep their earlier origin until the new state covers all that they showed under it.
    const isCovered = !this.#areServersKnown && (await this.#checkRestore(answers, seen));
    for (;;) {
      const known = await memory.newest();
      let newest = seen;
      // Another program may have remembered something else than this one.
      for (const other of new Set([known?.checkpoint, this.#newest])) {
        if (!other || other.note === newest.note) continue;
        await this.#checkKept(answers, other, newest);
        if (other.size >= newest.size) newest = other;
      }
      const isSigned = [seen.note, this.#trusted?.note].includes(newest.note) || (await isSignedBy(newest, this.#keys));
      const isNews = isSigned && known?.checkpoint.note !== newest.note;
      if (isNews && !(await memory.replace(known, this.#keys, newest))) continue;
      if (isCovered && this.#origins[0] === seen.origin) {
        await this.#servers.remember(seen.origin);
        this.#areServersKnown = true;
      }
      // What is remembered need not be cosigned.
      const trusted = isSigned && !this.#quorum ? newest : seen;
      if (!this.#trusted || trusted.size >= this.#trusted.size) this.#trusted = trusted;
      this.#newest = newest;
      return this.#trusted;
    }
  }

  /**
   * Checks that one tree extends the other. The origins may differ, since a restore continues the tree.
   *
   * @param {Answers} answers
   * @param {Checkpoint} kept
   * @param {Checkpoint} seen
   */
  async #checkKept(answers, kept, seen) {
    if (seen.size >= kept.size) return this.#checkLine(answers, kept, seen);
    return this.#checkLine(answers, seen, kept).catch((error) => {
      if (!(error instanceof NotShown)) throw error;
      if (seen.origin === kept.origin) {
        // A member that signed the kept checkpoint had its records. Any other member may lag.
        if (signerIds(seen).every((id) => signerIds(kept).includes(id))) throw error;
        const advice = 'retry, or ask the leader. If no member catches up, records were lost';
        throw new Undecided(`this member is behind, with ${seen.size} of the ${kept.size} records seen before: ${advice}`);
      }
      answers.signed = [kept.note, seen.note];
      const why = `the log ${seen.origin} has ${seen.size} records, and ${kept.origin} had ${kept.size}`;
      throw new VerificationError(`${why}: a restore has lost records, or this is another ledger`);
    });
  }

  /**
   * @param {Answers} answers
   * @param {Checkpoint} before
   * @param {Checkpoint} now
   */
  async #checkLine(answers, before, now) {
    const needsProof = before.size > 0 && before.size < now.size;
    const path = `/api/v1/proofs/consistency?from=${before.size}&to=${now.size}`;
    // Without the grant proofs, a caller has to show that both sizes were signed.
    const signed = () => ({ 'scribe-checkpoints': [before, now].map(({ note }) => toBase64(toUtf8(note))).join() });
    const fetch = () => this.#byGrant(() => this.#document(answers, path), () => this.#document(answers, path, signed()));
    const proof = needsProof ? await fetch().catch(unlessExpired) : { hashes: [] };
    if (!proof) {
      const why = `the checkpoint of ${before.size} records ends among expired events, so it cannot be checked`;
      throw new Expired(403, 'expired', `${why}: check the ledger in another way, then use a new state`);
    }
    const hashes = fromHex(proof, 'hashes');
    try {
      verifyConsistency(before.size, now.size, before.root, now.root, hashes);
    } catch (error) {
      if (!(error instanceof VerificationError)) throw error;
      answers.signed = [before.note, now.note];
      const between = before.origin === now.origin ? '' : ` between ${before.origin} and ${now.origin}`;
      throw new VerificationError(`the log's history has changed${between}: ${error.why}`);
    }
  }

  /**
   * Finds what is remembered of the log, and whose signatures are believed.
   *
   * @param {Answers} answers
   * @returns {Promise<Memory>}
   */
  async #begin(answers) {
    if (this.#memory) return this.#memory;
    /** @type {string[]} */
    let origins = [];
    /** @type {Remembered[]} */
    let before = [];
    let place = this.#state;
    if (place === undefined) {
      const named = await this.#byGrant(
        async () => Checkpoint.hearsay(toText(await this.#show(answers, '/checkpoint'))).origin,
        async () => String((await this.#document(answers, '/api/v1/keys')).origin),
      );
      before = await this.#servers.beforeRestore(named);
      // An unsigned name must not lead away from what is remembered of the pinned ledger.
      const origin = this.#given.some(({ name }) => name === named) ? named : (this.#given[0]?.name ?? named);
      origins = [origin, ...earlierOrigins(origin, this.#given)];
      place = this.#storage.place(Memory.fileName(origin));
    }
    const memory = new Memory(this.#storage, place);
    let remembered = await memory.newest();
    for (const earlier of origins.slice(1)) remembered ??= await new Memory(this.#storage, this.#storage.place(Memory.fileName(earlier))).newest();
    let keys = this.#given.length > 0 ? this.#given : (remembered ?? before.at(0))?.keys;
    if (!keys) {
      const listed = await this.#document(answers, '/api/v1/keys');
      const [named, retired] = [listed.keys, listed.retired].map((each) => (Array.isArray(each) ? each : []));
      // Whoever has a retired key can still sign.
      keys = named.filter((key) => !retired.includes(key)).map((key) => VerifierKey.parse(String(key)));
    }
    const areServersKnown = origins.length === 0 || (await this.#servers.allShow(origins[0]));
    const isTrusted = remembered && areServersKnown && !this.#quorum && (await isSignedBy(remembered.checkpoint, keys));
    // Another call may have begun meanwhile.
    if (!this.#memory) {
      [this.#memory, this.#keys, this.#origins, this.#newest] = [memory, keys, origins, remembered?.checkpoint ?? null];
      this.#areServersKnown = areServersKnown;
      if (isTrusted) this.#trusted = remembered?.checkpoint;
    }
    return this.#memory;
  }

  /**
   * @param {Answers} answers
   * @param {string} path
   * @param {{ [name: string]: string }} [headers]
   */
  async #document(answers, path, headers) {
    return readJson(await this.#show(answers, path, headers));
  }

  /**
   * Takes the first way, unless the server refuses it for lack of the grant `proofs`. Refusals are audited, so one has to do.
   *
   * @template T
   * @param {() => Promise<T>} byProofs
   * @param {() => Promise<T>} byEvidence
   */
  async #byGrant(byProofs, byEvidence) {
    try {
      if (!this.#lacksProofs) return await byProofs();
    } catch (error) {
      if (!(error instanceof ServerError && error.status === 403) || error instanceof Removed) throw error;
      this.#lacksProofs = true;
    }
    return byEvidence();
  }

  /**
   * What a server shows of what was signed.
   *
   * @param {Answers} answers
   * @param {string} path
   * @param {{ [name: string]: string }} [headers]
   * @returns {Promise<Uint8Array>}
   */
  async #show(answers, path, headers) {
    const wait = this.patience();
    for (;;) {
      let failure;
      try {
        const body = await this.#get(path, headers);
        answers[path] = path.startsWith('/tile/') ? toBase64(body) : toText(body);
        if (!isForeignBody(path, body)) return body;
        failure = notFromNode(path, JSON.stringify(toText(body.subarray(0, 60))));
      } catch (error) {
        if (!(error instanceof ServerError && (isForeignError(error) || [400, 404].includes(error.status)))) throw error;
        answers[path] = error.message;
        failure = isForeignError(error) ? notFromNode(path, `status ${error.status}`) : new NotShown(`the server did not return data that it signed: ${error.message}`);
      }
      if (!(await wait())) throw failure;
    }
  }

  /**
   * Gathers what is answered, and keeps it if it does not hold.
   *
   * @template T
   * @param {(answers: Answers) => Promise<T>} check
   * @returns {Promise<T>}
   */
  async #withEvidence(check) {
    /** @type {Answers} */
    const answers = {};
    try {
      return await check(answers);
    } catch (error) {
      this.#isReady = false;
      if (error instanceof Undecided || !(error instanceof VerificationError && this.#memory)) throw error;
      const Kind = /** @type {typeof VerificationError} */ (error.constructor);
      // A full disk must not hide the verdict.
      throw new Kind(error.why, await this.#memory.keepEvidence(error.why, answers).catch(() => undefined));
    }
  }
}

/**
 * @param {unknown} error
 * @returns {undefined}
 */
function unlessExpired(error) {
  if (!(error instanceof Expired)) throw error;
}

/**
 * Whether others may have signed, or may soon.
 *
 * @param {unknown} error
 * @returns {error is VerificationError}
 */
const isPassing = (error) => error instanceof UnknownSigner || error instanceof TooFewWitnesses;

/**
 * @param {Checkpoint} checkpoint
 * @param {VerifierKey[]} keys
 */
const isSignedBy = ({ note }, keys) => Checkpoint.open(note, keys).then(() => true, () => false);

/** @param {Checkpoint} checkpoint */
const signerIds = ({ origin, note }) => parseNote(note).signatures.filter(({ name }) => name === origin).map(({ id }) => id);

/**
 * @param {string} path
 * @param {string} what
 */
const notFromNode = (path, what) => new Undecided(`the response to ${path} is not from a node, and may be a proxy's page: ${what}`);

/** @param {Uint8Array} body */
const toText = (body) => new TextDecoder('utf-8', { ignoreBOM: true }).decode(body);

/**
 * A record as evidence has it.
 *
 * @param {Record} record
 */
const shown = ({ seq, key, value, timestampMs, claimedSender, erased }) => {
  const mark = erased ? { request: erased.request, value_sha256: toHex(erased.valueSha256) } : undefined;
  return { seq, key_b64: toBase64(key), value_b64: value && toBase64(value), timestamp_ms: timestampMs, sender: claimedSender ?? undefined, erased: mark };
};

/**
 * The bytes of a field in hex, or of a list of them.
 *
 * @param {any} document
 * @param {string} field
 * @returns {Uint8Array[]}
 */
function fromHex(document, field) {
  return [document[field]].flat().map((text) => {
    if (typeof text !== 'string' || !/^(?:[0-9a-f]{2})*$/.test(text)) throw new VerificationError(`the proof has no ${field} in hex`);
    return Uint8Array.from(text.match(/../g) ?? [], (/** @type {string} */ pair) => Number.parseInt(pair, 16));
  });
}

/**
 * The place of a tile in C2SP's paths: `x001/x234/067`, and how wide a partial one is.
 *
 * @param {number} tile
 * @param {number} width
 */
function tilePath(tile, width) {
  const parts = [`${tile % 1000}`.padStart(3, '0')];
  for (let rest = Math.floor(tile / 1000); rest > 0; rest = Math.floor(rest / 1000)) {
    parts.unshift(`x${`${rest % 1000}`.padStart(3, '0')}`);
  }
  return parts.join('/') + (width < TILE ? `.p/${width}` : '');
}
