// The rule for missing records, against the bundles that every verifier is held to. No server.
//
// A client proves retention records under its own checkpoint, so the cases of signatures, witnesses and histories do not apply.

import assert from 'node:assert/strict';
import { existsSync, readFileSync } from 'node:fs';
import { test } from 'node:test';

import { VerificationError } from '../src/errors.js';
import { fromBase64, toUtf8 } from '../src/proof/hash.js';
import { Leaf } from '../src/proof/leaf.js';
import { Receipt } from '../src/proof/receipt.js';
import { readVersion, Versions } from '../src/proof/retention.js';
import { StreamLink } from '../src/proof/stream.js';

const place = (path) => new URL(`../../vectors/evidence/${path}`, import.meta.url);
const read = (path) => readFileSync(place(path), 'utf8');
const hasVersions = (bundle) => existsSync(place(`${bundle}/proof.json`)) && read(`${bundle}/proof.json`).includes('"retention":[{');
const cases = JSON.parse(read('index.json')).cases.filter(({ args }) => hasVersions(args[0]));

/** What `scribe` says of a bundle whose versions break the rule. */
const BROKEN = /is invalid|cannot be read|canonical encoding|a pattern must be|does not continue the one|appears twice|is not over|is not open|do not let|no erasure request covers/;

/** The excuses for the marks of a bundle, and for the events before its range. */
function judge(bundle) {
  const [{ stream }, proof] = ['evidence.json', 'proof.json'].map((name) => JSON.parse(read(`${bundle}/${name}`)));
  const versions = new Versions(proof.retention.map(({ value, receipt }) => readVersion(Receipt.parse(receipt).leaf, toUtf8(value))));
  const lines = read(`${bundle}/records.ndjson`).split('\n').filter(Boolean).map((line) => JSON.parse(line));
  const marks = lines.filter(({ erased }) => erased).map(({ seq, erased }) => versions.excuseErasure(stream, seq, erased.request, Date.now()));
  const base = StreamLink.parse(proof.base);
  const last = proof.before.length > 0 ? Leaf.decode(fromBase64(proof.before.at(-1)[0])) : base && { seq: base.lastSeq, timestampMs: base.lastMs };
  return { marks, expiry: last ? versions.excuseExpiry(stream, last, Date.now()) : { isCovered: false } };
}

function isBroken(bundle) {
  try {
    return judge(bundle).marks.some(({ isCovered }) => !isCovered);
  } catch (error) {
    if (error instanceof VerificationError) return true;
    throw error;
  }
}

test('what verifiers accept is excused', () => {
  const accepted = cases.filter(({ exit }) => exit === 0);
  assert.ok(accepted.length >= 4);
  for (const { name, args: [bundle], verdict } of accepted) {
    const { marks, expiry } = judge(bundle);
    for (const excuse of [...marks, ...(verdict.expired_records > 0 ? [expiry] : [])]) assert.deepEqual(excuse, { isCovered: true }, name);
  }
});

test('versions that break the rule excuse nothing', () => {
  const broken = cases.filter(({ exit, says }) => exit === 1 && BROKEN.test(says));
  assert.ok(broken.length >= 12);
  for (const { name, args: [bundle] } of broken) assert.ok(isBroken(bundle), name);
});

test('an expiry that verifiers do not find is not found', () => {
  const uncovered = cases.filter(({ exit, says }) => exit === 1 && /begins|starts/.test(says));
  assert.ok(uncovered.length >= 3);
  for (const { name, args: [bundle] } of uncovered) assert.ok(!judge(bundle).expiry.isCovered, name);
});

test('a removal that is dated ahead is in doubt', () => {
  const ahead = cases.filter(({ args, says }) => /dated in the future/.test(says) && !args.includes('--witness'));
  assert.ok(ahead.length >= 1);
  for (const { name, args: [bundle] } of ahead) {
    const { marks, expiry } = judge(bundle);
    assert.ok([...marks, expiry].some(({ doubt }) => doubt), name);
  }
});
