/**
 * Checks a record, or that a key is absent, in this browser, by the files of the JavaScript client, and says what that has shown.
 *
 * Nothing that the node says is believed: its answers have to lead to a checkpoint that is signed by a key of the ledger, and
 * that goes on from what this browser saw before.
 *
 * @module
 */

import { Expired, Undecided, VerificationError } from '../src/errors.js';
import { NoKeyProofs, ProvenKeys } from '../src/key-proofs.js';
import { inBrowser } from '../src/memory.js';
import { Checkpoint, UnknownSigner } from '../src/proof/note.js';
import { NotCovered, Verifier } from '../src/verifying.js';
import { element, fill } from './elements.js';
import { linkTo } from './place.js';
import { provenance } from './provenance.js';
import { readableText } from './readable.js';
import { count, counted } from './units.js';

/** @import { Leaf } from '../src/proof/leaf.js' */
/** @import { Record } from '../src/records.js' */
/** @import { Server } from './server.js' */

/** @typedef {{ verifier: Verifier, keys: ProvenKeys }} Checker */

/** @type {Checker | undefined} It remembers what it has seen proven. */
let checker;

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
    await by.verifier.checkRecords([record], true);
    return [
      element('li', {}, `Record ${count(record.seq)} has this key, ${record.erased ? 'a value with this hash' : 'this value'} and this time, at this position.`),
      ...(record.erased === null ? [] : [
        element('li', {}, `The ledger has the erasure request ${record.erased.request}, and that request names this record.`),
        element('li', {}, element('strong', {}, 'Not proven: '), 'that the erasure kept to its notice and to holds. “scribe verify” checks that.'),
      ]),
      ...(await standing(by, record)),
      ...(record.claimedSender === null ? [] : [
        element('li', {}, element('strong', {}, 'Not proven: '), 'that ', readableText(record.claimedSender), ' sent it. Evidence with stream digests proves senders.'),
      ]),
    ];
  });
}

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
    return [
      ...byKeyMap(size, 'This exact key is absent: ', ...(leaf ? [linkOf(leaf), ' deletes it.'] : ['it was never written.'])),
      element('li', {}, element('strong', {}, 'Not proven: '), 'that no other key has this prefix.'),
    ];
  });
}

/**
 * @param {Server} server
 * @param {Element} verdict
 * @param {number} size What is checked lies among so many records.
 * @param {(by: Checker) => Promise<Element[]>} check Gives a list item for each finding.
 */
async function judge(server, verdict, size, check) {
  const get = async (/** @type {string} */ path) => (await server.get(path)).body;
  if (!checker) {
    const verifier = new Verifier({ get, pause: (ms) => new Promise((resolve) => setTimeout(resolve, ms)), keys: [], storage: inBrowser });
    checker = { verifier, keys: new ProvenKeys(get, verifier) };
  }
  const before = remembered();
  verdict.setAttribute('data-state', 'asking');
  fill(verdict, 'Checking…');
  try {
    const findings = await check(checker);
    const checkpoint = await checker.verifier.checkGrowth();
    const more = await provenance(server, checker.verifier, checkpoint, size);
    verdict.setAttribute('data-state', 'well');
    fill(verdict, ...proven([...findings, ...more], checkpoint, before));
  } catch (error) {
    showFailure(verdict, error);
  }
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
  else fill(verdict, element('strong', {}, 'Cannot tell'), element('p', {}, reason(error)), element('p', {}, 'Not verified, and not shown to be false.'));
}

/**
 * An honest node can be slow to sign, or have replaced the member whose key this browser knows.
 *
 * @param {unknown} error
 * @returns {error is VerificationError}
 */
export const isRefuted = (error) => error instanceof VerificationError && ![Undecided, NotCovered, UnknownSigner].some((Kind) => error instanceof Kind);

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
    if (leaf.seq === seq) return byKeyMap(size, `It is the newest version of its key${value || erased ? '' : ', so the key is absent'}.`);
    return byKeyMap(size, element('strong', {}, 'It is not the newest version: '), linkOf(leaf), leaf.valueCommit ? ' is.' : ' deletes the key.');
  } catch (error) {
    if (isRefuted(error)) throw error;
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
  element('li', {}, `That holds for the first ${counted(size, 'record')}, if the ledger’s key map is true: “scribe monitor --key-map” checks the map.`),
];

/** @param {Leaf} leaf */
const linkOf = ({ seq }) => element('a', { href: linkTo('record', { seq }) }, `record ${count(seq)}`);

/** @param {unknown} error */
function reason(error) {
  if (error instanceof Expired) {
    return 'The proof needs an event that has expired, says the node. If this record is still there after a reload, the checkpoint that this browser saved ends among expired events: check the ledger with “scribe verify”, then clear this site’s data.';
  }
  if (error instanceof NoKeyProofs) return `The node gives no key proofs: ${error.why}.`;
  if (error instanceof UnknownSigner) {
    return 'No key that this browser trusts has signed the checkpoint. Either the member is new or it is an impostor: check its key, then clear this site’s data.';
  }
  if (error instanceof VerificationError) return `${error.why[0].toUpperCase()}${error.why.slice(1)}.`;
  return error instanceof Error ? error.message : String(error);
}

/**
 * @param {Element[]} findings
 * @param {Checkpoint} checkpoint
 * @param {Map<string, number>} before
 */
function proven(findings, { origin, size, note }, before) {
  const known = before.get(origin);
  const others = [...before.keys()].filter((name) => name !== origin);
  return [
    element('strong', {}, 'Verified in this browser'),
    element('ul', {},
      ...findings,
      element('li', {}, `The ledger has ${counted(size, 'record')} under a checkpoint that a key of ${note.split('\n')[0]} signed.`),
      element('li', {}, known === undefined
        ? 'This browser has not seen this ledger before. The node’s signing keys are trusted on first use, and saved with the checkpoint.'
        : `The ledger has only grown since this browser last saw it, with ${counted(known, 'record')}.`),
      others.length > 0 && known === undefined && element('li', {}, `Another ledger was here before: ${others.join(', ')}.`),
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
    element('p', {}, `What the node answers contradicts itself, or what it said before: ${why}.`),
    element('p', {}, 'Do not trust this answer. Ask another member, and check any proxy between you and the node; “scribe verify” checks the whole ledger.'),
    file !== undefined && element('p', {}, element('a', { href: file, download: 'evidence.json' }, 'Save the evidence')),
  ];
}

/** The ledgers that this browser remembers of this address, and how many records each had. */
function remembered() {
  const found = new Map();
  for (const [place, text] of Object.entries(localStorage)) {
    if (!place.startsWith(inBrowser.place('')) || place.includes('.evidence-')) continue;
    try {
      const { origin, size } = Checkpoint.hearsay(JSON.parse(text).checkpoint);
      found.set(origin, size);
    } catch {
      // The verifier says what is wrong with it.
    }
  }
  return found;
}
