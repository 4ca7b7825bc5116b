// The vectors that all verifiers share, judged by this one.

import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { test } from 'node:test';

import { VerificationError } from '../src/errors.js';
import {
  checkKeyProof,
  Checkpoint,
  Leaf,
  Quorum,
  Receipt,
  VerifierKey,
  verifyConsistency,
  verifyInclusion,
  WitnessKey,
} from '../src/proof/index.js';
import { cover } from '../src/proof/key-map.js';

const read = async (name) => JSON.parse(await readFile(new URL(`../../vectors/${name}`, import.meta.url), 'utf8'));
const vectors = await read('proofs.json');
const cosigned = await read('cosigned.json');
const quorum = new Quorum(cosigned.witnesses.map(WitnessKey.parse), cosigned.quorum);
const keys = [VerifierKey.parse(vectors.key)];
const hex = (text) => new Uint8Array(Buffer.from(text, 'hex'));
const base64 = (text) => text === null ? null : new Uint8Array(Buffer.from(text, 'base64'));

/** How each list of cases is looked at: it holds unless this throws. */
const checks = {
  keys: async ({ key }) => assert.equal(String(VerifierKey.parse(key)), key),
  checkpoints: async ({ note }) => assert.equal((await Checkpoint.open(note, keys)).origin, vectors.origin),
  receipts: async ({ receipt, key_b64, value_b64 }) => Receipt.parse(receipt).verify(keys, base64(key_b64), base64(value_b64)),
  inclusion: async ({ seq, size, root, leaf, siblings, key_b64, value_b64 }) => {
    const decoded = Leaf.decode(hex(leaf));
    verifyInclusion(decoded.hash(), seq, size, siblings.map(hex), hex(root));
    if (decoded.seq !== seq || !(await decoded.commitsTo(base64(key_b64), base64(value_b64)))) {
      throw new VerificationError('it is another record');
    }
  },
  consistency: async ({ from, to, from_root, to_root, hashes }) => {
    verifyConsistency(from, to, hex(from_root), hex(to_root), hashes.map(hex));
  },
};

/** The same where witnesses have to have cosigned. */
const cosignedChecks = {
  keys: async ({ key }) => assert.equal(String(WitnessKey.parse(key)), key),
  checkpoints: async ({ note }) => {
    await Checkpoint.open(note, keys);
    await quorum.check(note);
  },
  receipts: async ({ receipt, key_b64, value_b64 }) =>
    Receipt.parse(receipt).verify(keys, base64(key_b64), base64(value_b64), quorum),
};

for (const [name, { cases, judge }] of Object.entries({
  vectors: { cases: vectors, judge: checks },
  'cosigned vectors': { cases: cosigned, judge: cosignedChecks },
})) {
  for (const [list, check] of Object.entries(judge)) {
    test(`the ${name} are judged as they say: ${list}`, async () => {
      assert.ok(cases[list].some(({ refused }) => refused) && cases[list].some(({ refused }) => !refused));
      for (const each of cases[list]) {
        if (each.refused) await assert.rejects(check(each), VerificationError, each.name);
        else await check(each);
      }
    });
  }
}

const keyProofs = await read('key_proofs.json');

test('covers are those of the vectors', () => {
  for (const { size, runs } of keyProofs.covers) {
    const spans = [...cover(size)];
    assert.deepEqual(spans.map(({ start, end }) => end - start), runs.flatMap(([length, count]) => Array(count).fill(length)));
    assert.deepEqual([...spans.map(({ start }) => start), size], [0, ...spans.map(({ end }) => end)]);
  }
});

test('key proofs are judged as they say', () => {
  for (const { name, refused, ledger, query, proof, positions, records } of keyProofs.proofs) {
    const leaves = keyProofs.leaves.filter(([of]) => of === ledger).map(([, leaf]) => Leaf.decode(hex(leaf)));
    const proven = new Map(leaves.map((leaf) => [leaf.seq, leaf]));
    const check = () => {
      const claim = checkKeyProof(proof, { keyHash: hex(query.key_hash), start: query.from, end: query.to ?? undefined, knownSize: query.known_size });
      assert.ok(claim.positions().every((seq) => proven.has(seq)), 'a missing leaf must not be why a case is refused');
      return [claim.positions(), claim.records(proven).map(({ seq }) => seq)];
    };
    if (refused) assert.throws(check, VerificationError, name);
    else assert.deepEqual(check(), [positions, records], name);
  }
});
