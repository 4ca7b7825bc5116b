/**
 * One attempt to have the first batch of a store acknowledged. The sender decides when to make one.
 *
 * ```text
 * read ─► number ─► send ─┬─► acknowledged ──────► remove
 *           ▲             ├─► refused for good ──► keep the body, remove, close the writer
 *           └─────────────┴─► number taken
 * ```
 *
 * After any other failure, the next attempt sends the same bytes under the same number.
 *
 * @module
 */

import { counted, forShell } from '../advice.js';
import { BatchRefused, ProducerError, ServerError } from '../errors.js';
import { mayHaveArrived } from '../link.js';
import { eventsIn, FRAMES } from '../records.js';
import { appendPath, eventsAt } from '../streams.js';
import { isNumberTaken, numberedKey, sendWrite } from '../writes.js';
import { Writer } from './writer.js';

/** @import { Link } from '../link.js' */
/** @import { Answer, Request } from '../transport.js' */
/** @import { Verifier } from '../verifying.js' */
/** @import { Host } from './host.js' */
/** @import { Batch, Content, Reports, Store, Ticket } from './queue.js' */

/**
 * @typedef {object} Ledger What a client gives to its producer.
 * @property {Link} link
 * @property {((link: Link, call: (request: Request) => Promise<Answer>) => Verifier) | undefined} newVerifier
 * @property {Host} host
 *
 * @typedef {Content & Name & { batch: Batch }} Job
 *
 * @typedef {object} Name
 * @property {Writer} writer
 * @property {Ticket} ticket
 * @property {boolean} mayBeStored An attempt under this ticket may have arrived.
 * @property {Uint8Array} [packed] The compressed body, once the ticket is durable.
 */

/** The ledger's own objections to a body. Its other answers with these statuses, such as `tls-required`, end with a change of settings. */
const REFUSALS = ['400 malformed', '413 too-large', '415 unsupported-media-type'];

/** A server has this long to answer, and a millisecond more for so many bytes. */
export const PATIENCE_MS = 3_000;
const BYTES_PER_MS = 500;

/** How long the attempts to close a writer may take: all of them, and one. */
const CLOSING_MS = 1_500;
const CLOSING_ATTEMPT_MS = 1_000;

export class Delivery {
  /** What the patience is multiplied by. */
  stretch = 1;
  #link;
  #verifier;
  #gzip;
  #stream;
  #store;
  #reports;
  #writer = new Writer();
  /** @type {Job | undefined} */
  #job;
  #attempt = new AbortController();

  /**
   * @param {Ledger} ledger
   * @param {string} stream
   * @param {Store} store
   * @param {Reports} reports
   */
  constructor({ link, newVerifier, host }, stream, store, reports) {
    this.#link = link;
    // The client's own verifier would retry for the client's timeout, and could not be interrupted.
    this.#verifier = newVerifier?.(link, (request) => this.#ask(request));
    this.#gzip = host.gzip;
    this.#stream = stream;
    this.#store = store;
    this.#reports = reports;
  }

  /** How long a server may take for the current batch. */
  get patienceMs() {
    return this.stretch * (PATIENCE_MS + (this.#job?.packed?.length ?? 0) / BYTES_PER_MS);
  }

  /** Makes one attempt, and throws if the batch needs another. */
  async attempt() {
    this.#attempt = new AbortController();
    await this.#store.opened;
    const job = (this.#job ??= await this.#take());
    if (!job) return;
    job.packed ??= (await Promise.all([this.#gzip(job.body), this.#store.number(job.batch, job.ticket)]))[0];
    try {
      await this.#send(job);
    } catch (error) {
      if (error instanceof ServerError && REFUSALS.includes(`${error.status} ${error.type}`)) {
        await this.#setAside(job, error);
        return;
      }
      if (isNumberTaken(error)) this.#renumber(job);
      throw error;
    }
    this.#remove(job);
    if (job.writer !== this.#writer) await this.#close(job.writer);
  }

  /** Ends the attempt that is under way. */
  interrupt() {
    this.#attempt.abort(new Error('the producer has stopped waiting'));
  }

  /** Closes the writer unless it has a batch in flight. Later batches get a new one. */
  async closeWriter() {
    const writer = this.#writer;
    if (this.#job?.writer === writer) return;
    this.#writer = new Writer();
    await this.#close(writer);
  }

  /** @returns {Promise<Job | undefined>} */
  async #take() {
    const batch = this.#store.queue.first;
    const content = batch && (await this.#store.read(batch));
    if (!content) return undefined;
    const name = batch.ticket ? { writer: new Writer(batch.ticket), ticket: batch.ticket, mayBeStored: true } : this.#nextName();
    return { ...content, ...name, batch };
  }

  /** @returns {Name} */
  #nextName() {
    return { writer: this.#writer, ticket: this.#writer.nextTicket(Date.now()), mayBeStored: false, packed: undefined };
  }

  /** @param {Request} request */
  #ask(request) {
    return this.#link.once(request, this.patienceMs, this.#attempt.signal);
  }

  /** @param {Job} job */
  async #send(job) {
    const { writer, ticket, mayBeStored, count } = job;
    /** @type {string | null} */
    let status = null;
    const call = async (/** @type {Request} */ request) => {
      job.mayBeStored = true;
      const answer = await this.#ask(request).catch((error) => {
        job.mayBeStored = mayBeStored || mayHaveArrived(error);
        throw error;
      });
      status = answer.headers.get('scribe-writer');
      return answer;
    };
    const request = { method: 'POST', path: appendPath(this.#stream), headers: { 'content-type': FRAMES, 'content-encoding': 'gzip' }, body: job.packed };
    const write = { request, count, pairsAt: (/** @type {number} */ first) => eventsAt(this.#stream, first, eventsIn(job.body)) };
    const { seq } = await sendWrite(call, this.#verifier, write, { name: `${numberedKey(writer.id, ticket.number)}/keep`, mayBeOld: mayBeStored });
    const { lost, mayBeDoubled } = writer.judge(status, { ticket, mayBeStored }, Date.now());
    this.#reportLoss(lost, ticket);
    if (!mayBeDoubled) return;
    const why = `they were sent before, at ${new Date(ticket.sentMs).toISOString()}, and the ledger no longer remembers whether it stored them`;
    this.#reports.tell(new ProducerError('may-be-doubled', `the ${counted(count, 'event')} from position ${seq} on may be doubled: ${why}`));
  }

  /**
   * @param {number} lost
   * @param {Ticket} ticket Of the request whose answer shows the loss.
   */
  #reportLoss(lost, { knownMs }) {
    if (lost === 0) return;
    const when = knownMs > 0 ? `: the newest was acknowledged at about ${new Date(knownMs).toISOString().slice(0, 19)}Z` : '';
    const what = `has lost up to ${counted(lost, 'acknowledged batch', 'acknowledged batches')} of stream ${this.#stream}, as after a restore${when}`;
    this.#reports.tell(new ProducerError('batches-lost', `the ledger ${what}. Send the lost events again from your own records`));
  }

  /** @param {Job} job */
  #renumber(job) {
    const why = 'another request has taken their number, as when a spool is copied or restored. They are sent under a new number';
    this.#reports.tell(new ProducerError('may-be-doubled', `${counted(job.count, 'event')} may be doubled: ${why}`));
    if (job.writer === this.#writer) this.#writer = new Writer();
    Object.assign(job, this.#nextName());
  }

  /**
   * @param {Job} job
   * @param {ServerError} cause
   */
  async #setAside(job, cause) {
    const path = await this.#store.keepRefused(job.batch, job.body);
    const doubt = job.mayBeStored ? ' An earlier attempt may have stored it.' : '';
    const command = path && `curl --data-binary @${forShell(path)} -H 'Content-Type: ${FRAMES}' ${forShell(this.#link.url + appendPath(this.#stream))}`;
    const advice = command ? `Correct the cause, and send it again, with your credentials if needed: \`${command}\`` : 'It is dropped: only the field events of this error has it';
    const detail = `the ledger has refused a batch with ${counted(job.count, 'event')} of stream ${this.#stream}: ${cause.detail}.${doubt} ${advice}`;
    const error = Object.assign(new BatchRefused(cause.status, cause.type, detail), { events: eventsIn(job.body), path });
    // The ledger would take the gap in this writer's numbers for a loss.
    if (job.writer === this.#writer) this.#writer = new Writer();
    this.#reports.fail(error);
    this.#remove(job);
    await this.#close(job.writer, true);
  }

  /** @param {Job} job */
  #remove(job) {
    this.#store.remove(job.batch);
    this.#job = undefined;
  }

  /**
   * Lets the ledger forget a writer after minutes instead of days. Only the answer can show a restore after the last batch.
   *
   * @param {Writer} writer
   * @param {boolean} [followsRefusal]
   */
  async #close(writer, followsRefusal) {
    // After a power cut, the writer's next batch may be there with its number, too.
    if (writer.number === 0 || this.#store.queue.batches.some(({ ticket }) => ticket?.writer === writer.id)) return;
    try {
      // A batch that came back after a power cut would find its number taken.
      await this.#store.settle();
      const ticket = writer.nextTicket(Date.now());
      const headers = { 'content-type': FRAMES, 'idempotency-key': numberedKey(writer.id, ticket.number) };
      const answer = await this.#askBriefly({ method: 'POST', path: appendPath(this.#stream), headers, body: new Uint8Array() });
      this.#reportLoss(writer.judge(answer.headers.get('scribe-writer'), { ticket, mayBeStored: false, followsRefusal }, Date.now()).lost, ticket);
    } catch {
      // The writer's row then lasts for its seven days.
    }
  }

  /**
   * Asks each server, and the first one again: its failure may only be a connection that a restart has closed.
   *
   * @param {Request} request
   */
  async #askBriefly(request) {
    const deadline = performance.now() + CLOSING_MS;
    for (let turns = this.#link.servers.length; ; turns -= 1) {
      try {
        return await this.#link.once(request, Math.min(CLOSING_ATTEMPT_MS, deadline - performance.now()));
      } catch (error) {
        if (turns === 0 || performance.now() >= deadline) throw error;
        this.#link.turn();
      }
    }
  }
}
