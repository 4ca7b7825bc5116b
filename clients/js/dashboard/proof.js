/**
 * Checks a record, or that a key is absent, in this browser, by the files of the JavaScript client, and says what that has shown.
 *
 * Nothing that the node says is believed: its answers have to lead to a checkpoint that is signed by a key of the ledger, and
 * that goes on from what this browser saw before.
 *
 * @module
 */

import { checkEvent } from '../src/digest-reads.js';
import { Expired, Undecided, UnknownSigner, VerificationError } from '../src/errors.js';
import { NoKeyProofs, ProvenKeys } from '../src/key-proofs.js';
import { inBrowser, Memory } from '../src/memory.js';
import { Checkpoint, VerifierKey } from '../src/proof/note.js';
import { streamOf } from '../src/streams.js';
import { Verifier } from '../src/verifying.js';
import { element, fill } from './elements.js';
import { linkTo } from './place.js';
import { provenance } from './provenance.js';
import { readableText } from './readable.js';
import { count, counted } from './units.js';

/** @import { Leaf } from '../src/proof/leaf.js' */
/** @import { Record } from '../src/records.js' */
/** @import { Server } from './server.js' */

/**
 * @typedef {{ verifier: Verifier, keys: ProvenKeys }} Checker
 *
 * @typedef {object} Findings
 * @property {Element[]} items A list item for each.
 * @property {Checkpoint} [checkpoint] What they are proven under, if not the newest.
 * @property {Record['erased']} [mark] Stands in for the value.
 */

/** @type {Checker | undefined} It remembers what it has seen proven. */
let checker;

/** @type {WeakMap<Record, string>} Why a record's erasure is only the node's word. */
const claims = new WeakMap();

/** Names the saved state of the ledger at this address, so that a new origin is no new first use. A proxy may serve several ledgers. */
const stateName = () => `scribe/state-of${location.pathname}`;

/** As all of the page's reads: also where nobody leads. */
const consistency = 'stale';

/**
 * Checks that the ledger has exactly this record, and whether it is its key's newest, and shows the verdict.
 *
 * @param {Server} server
 * @param {Record} record
 * @param {Element} verdict Where to say it.
 */
export function prove(server, record, verdict) {
  return judge(server, verdict, record.seq + 1, async (by) => {
    const stream = streamOf(record);
    const has = element('li', {}, `Record ${count(record.seq)} has this key, ${record.erased ? 'a value with this hash' : 'this value'} and this time, at this position.`);
    if (stream !== undefined && !server.access.mayVerify) {
      const checkpoint = await checkEvent({ get: (path) => server.get(path), post: (path) => server.post(path) }, by.verifier, stream, record);
      return { items: [has, ...erasure(record), ...byDigest(record, stream)], checkpoint, mark: record.erased };
    }
    await by.verifier.checkRecords([record], true);
    const items = [
      has,
      ...erasure(record),
      // An event has no versions.
      ...(stream === undefined ? await standing(by, record) : []),
      ...(record.claimedSender === null ? [] : [
        element('li', {}, element('strong', {}, 'Not proven: '), 'that ', readableText(record.claimedSender), ' sent it. Evidence with stream digests proves senders.'),
      ]),
    ];
    return { items, mark: record.erased };
  });
}

/** @param {(Element | string)[]} what */
const onTrust = (...what) => element('li', {}, element('strong', {}, 'Taken on trust: '), ...what);

/** @param {Record} record */
function erasure(record) {
  if (record.erased === null) return [];
  const { request, isProven } = record.erased;
  if (!isProven) return [onTrust(`that request ${request} erased the value. The node could be withholding it: ${claims.get(record)}.`)];
  return [
    element('li', {}, `The ledger has the erasure request ${request}. That request lists this record, its notice period ended, and no legal hold blocked it.`),
    onTrust('that the retention records include every legal hold. To check, run “scribe verify” on the archive.'),
  ];
}

/**
 * What a digest has shown, and what it rests on.
 *
 * @param {Record} event
 * @param {string} stream
 */
const byDigest = ({ claimedSender }, stream) => [
  ...(claimedSender === null ? [] : [element('li', {}, 'The ledger has recorded ', readableText(claimedSender), ' as its sender.')]),
  onTrust(`that the signed digest of stream ${stream} is correct. Evidence with witnesses shows when it was first seen.`),
  element('li', {}, element('strong', {}, 'Not proven: '), 'anything about the stream’s other events, or about events that have expired.'),
];

/**
 * Checks that a key has no value, now or as of record `at`, and shows the verdict.
 *
 * @param {Server} server
 * @param {Uint8Array} key
 * @param {number | undefined} at
 * @param {Element} verdict Where to say it.
 */
export function proveAbsence(server, key, at, verdict) {
  return judge(server, verdict, at === undefined ? 0 : at + 1, async ({ keys }) => {
    const { leaf, size } = await keys.newest(key, { at, consistency });
    if (leaf?.valueCommit) throw new Error(`The key has a value, in record ${count(leaf.seq)}. It was written meanwhile, or the node’s list omits it.`);
    const items = [
      ...byKeyMap(size, 'This exact key is absent: ', ...(leaf ? [linkOf(leaf), ' deletes it.'] : ['it was never written.'])),
      element('li', {}, element('strong', {}, 'Not proven: '), 'that no other key has this prefix.'),
    ];
    return { items };
  });
}

/**
 * @param {Server} server
 * @param {Element} verdict
 * @param {number} size What is checked lies among so many records.
 * @param {(by: Checker) => Promise<Findings>} check
 */
async function judge(server, verdict, size, check) {
  const get = async (/** @type {string} */ path, headers = {}) => (await server.get(path, headers)).body;
  if (!checker) {
    const verifier = new Verifier({
      get,
      pause: (ms) => new Promise((resolve) => setTimeout(resolve, ms)),
      keys: [],
      storage: inBrowser,
      state: localStorage.getItem(stateName()) || undefined,
      onClaim: (record, why) => claims.set(record, why),
      lacksProofs: !server.access.mayVerify,
    });
    checker = { verifier, keys: new ProvenKeys(get, verifier) };
  }
  const { verifier } = checker;
  const before = remembered();
  verdict.setAttribute('data-state', 'asking');
  fill(verdict, 'Checking…');
  try {
    const { items, mark, checkpoint = await verifier.checkGrowth() } = await check(checker);
    const more = await provenance(server, verifier, checkpoint, size);
    verdict.setAttribute('data-state', mark && !mark.isProven ? 'warned' : 'well');
    fill(verdict, element('strong', {}, headline(mark)), ...proven([...items, ...more], checkpoint, before, verifier.place));
  } catch (error) {
    showFailure(verdict, error);
    if (error instanceof UnknownSigner && verifier.place && before.has(verifier.place)) {
      verdict.append(acceptForm(error.signers, verifier.place, () => {
        checker = undefined;
        return judge(server, verdict, size, check);
      }));
    }
  }
  if (verifier.place && remembered().has(verifier.place)) localStorage.setItem(stateName(), verifier.place);
}

/**
 * Takes the whole key from the user, and never from the node: a forger can make a key with the same short id.
 *
 * @param {string[]} signers
 * @param {string} place Of the saved state.
 * @param {() => Promise<void>} onAccepted
 */
function acceptForm(signers, place, onAccepted) {
  const input = /** @type {HTMLInputElement} */ (element('input', { required: true, autocomplete: 'off', spellcheck: 'false', placeholder: 'name+id+base64' }));
  const problem = element('p', { role: 'alert' });
  const submit = async (/** @type {Event} */ event) => {
    event.preventDefault();
    try {
      const key = VerifierKey.parse(input.value.trim());
      if (!signers.includes(`${key.name}+${key.id}`)) throw new Error('The checkpoint has no signature from this key.');
      await new Memory(inBrowser, place).addKey(key);
      await onAccepted();
    } catch (error) {
      fill(problem, reason(error));
    }
  };
  return element('form', { submit },
    element('p', {}, 'To accept a new key, get it from a source you trust, and paste it here. This browser keeps its saved checkpoint.'),
    element('label', {}, 'New verifier key', input),
    problem,
    element('button', {}, 'Accept this key'),
  );
}

/**
 * Red is only for answers that are shown to be false. Whatever else stops a check is amber.
 *
 * @param {Element} verdict
 * @param {unknown} error
 */
export function showFailure(verdict, error) {
  verdict.setAttribute('data-state', isRefuted(error) ? 'bad' : 'warned');
  if (isRefuted(error)) fill(verdict, ...refuted(error));
  else fill(verdict, element('strong', {}, 'Cannot tell'), ...explanation(error), element('p', {}, 'Verification could not be completed. This is not evidence of tampering.'));
}

/**
 * An honest node can be slow to sign, or have replaced the member whose key this browser knows.
 *
 * @param {unknown} error
 * @returns {error is VerificationError}
 */
export const isRefuted = (error) => error instanceof VerificationError && !(error instanceof Undecided);

/**
 * Says whether a proven record is its key's newest, or why that is not proven.
 *
 * @param {Checker} by
 * @param {Record} record
 */
async function standing({ verifier, keys }, { seq, key, value, erased }) {
  try {
    const { leaf, size } = await keys.newest(key, { consistency });
    if (!leaf || leaf.seq < seq) return await verifier.reject(`the key map omits record ${seq}`, { seq, size });
    if (leaf.seq === seq) return byKeyMap(size, `It is the newest version of its key${value || erased ? '' : ' and a deletion, so the key is absent'}.`);
    return byKeyMap(size, element('strong', {}, 'It is not the newest version: '), linkOf(leaf), leaf.valueCommit ? ' is.' : ' deletes the key.');
  } catch (error) {
    if (isRefuted(error) || error instanceof UnknownSigner) throw error;
    return [element('li', {}, element('strong', {}, 'Not proven: '), `that it is the newest version of its key. ${reason(error)}`)];
  }
}

/**
 * What a key proof has shown, and what it rests on.
 *
 * @param {number} size
 * @param {(Element | string)[]} finding
 */
const byKeyMap = (size, ...finding) => [
  element('li', {}, ...finding),
  element('li', {}, `This applies to the first ${counted(size, 'record')}, if the ledger’s key map is correct. To check the map, run “scribe monitor --key-map”.`),
];

/** @param {Leaf} leaf */
const linkOf = ({ seq }) => element('a', { href: linkTo('record', { seq }) }, `record ${count(seq)}`);

/** @param {unknown} error */
function explanation(error) {
  if (!(error instanceof UnknownSigner)) return [element('p', {}, reason(error))];
  return [
    element('p', {}, `No key that this browser trusts has signed the checkpoint, only the unknown ${error.signers.length > 1 ? 'keys' : 'key'}:`),
    element('ul', {}, ...error.signers.map((signer) => element('li', {}, element('code', {}, readableText(signer))))),
    element('p', {}, 'A ledger gets a new key when a member is replaced, a signing key is lost, or the ledger is restored, but a forger’s key looks the same.'),
  ];
}

/** @param {unknown} error */
function reason(error) {
  if (error instanceof Expired) {
    return 'The node reports that the proof needs an event that has expired. Reload the page. If this record still exists, the checkpoint saved in this browser is too old to use: check the ledger with “scribe verify”, then clear this site’s data.';
  }
  if (error instanceof NoKeyProofs) return `Key proofs are unavailable: ${error.why}.`;
  if (error instanceof VerificationError) return `${error.why[0].toUpperCase()}${error.why.slice(1)}.`;
  return error instanceof Error ? error.message : String(error);
}

/** @param {Findings['mark']} mark */
function headline(mark) {
  if (!mark) return 'Verified in this browser';
  return mark.isProven ? 'Verified in this browser, except for the value, which was erased on request' : 'Verified only in part: the value is missing, and its erasure is not proven';
}

/**
 * @param {Element[]} findings
 * @param {Checkpoint} checkpoint
 * @param {Map<string, Checkpoint>} before
 * @param {string} [place] Of the saved state.
 */
function proven(findings, { origin, size, note }, before, place = '') {
  const known = before.get(place)?.size;
  const others = [...before.values()].map((saved) => saved.origin).filter((name) => name !== origin);
  return [
    element('ul', {},
      ...findings,
      element('li', {}, `The ledger ${size < (known ?? 0) ? 'had' : 'has'} ${counted(size, 'record')} in a checkpoint signed by a key of ${note.split('\n')[0]}.`),
      element('li', {}, known === undefined
        ? 'This browser has not seen this ledger before. The node’s signing keys are trusted on first use, and saved with the checkpoint.'
        : size < known ? `That checkpoint is consistent with the one that this browser saved, with ${counted(known, 'record')}.`
        : `The ledger has only grown since this browser last saw it, with ${counted(known, 'record')}.`),
      others.length > 0 && known === undefined && element('li', {}, `This address previously served a different ledger: ${others.join(', ')}.`),
    ),
    element('details', {}, element('summary', {}, 'The checkpoint'), element('pre', {}, note)),
  ];
}

/** @param {VerificationError} error */
function refuted({ why, evidence }) {
  const kept = evidence === undefined ? null : localStorage.getItem(evidence);
  const file = kept === null ? undefined : URL.createObjectURL(new Blob([kept], { type: 'application/json' }));
  return [
    element('strong', {}, 'Verification failed'),
    element('p', {}, `The node’s response contradicts itself or an earlier response: ${why}.`),
    element('p', {}, 'Do not trust this answer. Ask another member, and check any proxy between you and the node; “scribe verify” checks the whole ledger.'),
    element('p', {}, 'If you know that the ledger was replaced, or that a restore lost records, save the evidence, then clear this site’s data.'),
    file !== undefined && element('p', {}, element('a', { href: file, download: 'evidence.json' }, 'Save the evidence')),
  ];
}

/** The checkpoints that this browser has saved for this site, by their place. */
function remembered() {
  const found = new Map();
  for (const [place, text] of Object.entries(localStorage)) {
    if (!place.startsWith(inBrowser.place('')) || place.includes('.evidence-')) continue;
    try {
      found.set(place, Checkpoint.hearsay(JSON.parse(text).checkpoint));
    } catch {
      // The verifier says what is wrong with it.
    }
  }
  return found;
}
