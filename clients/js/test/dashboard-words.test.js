// How the dashboard says numbers and troubles.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { stuckWarnings } from '../dashboard/pipeline.js';
import { faultTolerance } from '../dashboard/quorum.js';
import { bytes, counted, duration, rate } from '../dashboard/units.js';
import { warnings } from '../dashboard/warnings.js';

test('numbers have their units, and no more digits than one reads', () => {
  const times = [0, 0.4, 3, 999, 1_250, 59_000, 90_000, 7_200_000, 400 * 86_400_000];
  assert.deepEqual(times.map(duration), ['0 ms', '400 µs', '3 ms', '999 ms', '1.3 s', '59 s', '1.5 min', '2 h', '400 d']);
  assert.deepEqual([0, 999, 1024, 1.5 * 2 ** 30, 2 ** 40].map(bytes), ['0 B', '999 B', '1 KiB', '1.5 GiB', '1 TiB']);
  assert.deepEqual([0, 0.25, 1_234.4].map(rate), ['0/s', '0.3/s', '1,234/s']);
  assert.deepEqual([counted(1, 'entry'), counted(1_000, 'entry'), counted(2, 'segment')], ['1 entry', '1,000 entries', '2 segments']);
});

const member = { node_id: 1, role: 'leader', http_addr: '', raft_addr: '', healthy: true, lag: 0, catching_up: null, clock_ahead_ms: 0, disk_free_bytes: 2 ** 40 };
const well = {
  node_id: 1,
  writes: { accepted: true, reason: null, detail: null },
  archive: { state: 'ok', error: null, unarchived_ms: 0, damaged_segments: [], eviction_error: null, busy_ms: 0 },
  clock: { warning: null },
  index: { error: null },
  security: { warning: null },
  stages: { ingest: { depth: 0, oldest_ms: 0 }, archive: { depth: 0, oldest_ms: 0 } },
  members: [member, { ...member, node_id: 2, role: 'follower' }],
};

test('each trouble is told once, the gravest first, and nothing else is', () => {
  const of = (change) => warnings({ ...well, ...change }).map(({ what }) => what);
  assert.deepEqual(of({}), []);
  const others = (change) => ({ members: [member, { ...member, node_id: 2, ...change }] });
  assert.match(of(others({ healthy: false, lag: 20_000 })).join(), /^Node 2 is down or unhealthy$/);
  assert.deepEqual(of(others({ healthy: null, lag: null, disk_free_bytes: null })), []);
  assert.deepEqual(of(others({ lag: 20_000 })), ['Node 2 is 20,000 log entries behind']);
  assert.match(of(others({ healthy: false, lag: 9, lag_ms: 40_000, last_contact_ms: 100 })).join(), /Node 2 is 40 s\w* behind/);
  assert.deepEqual(of(others({ disk_free_bytes: 2 ** 30 })), ['The disk of node 2 has 1 GiB left']);
  const refused = { writes: { accepted: false, reason: 'no-quorum', detail: 'no leader is known' }, archive: { ...well.archive, state: 'away', error: 'no answer' } };
  assert.deepEqual(of(refused), ['This node is rejecting writes', 'Archiving is failing']);
  const [grave] = warnings({ ...well, ...refused });
  assert.ok(grave.isGrave && grave.why === 'no leader is known' && /Start the members/.test(grave.todo));
});

test('an archive that is damaged, hangs, is behind or takes no files is told', () => {
  const of = (change) => warnings({ ...well, archive: { ...well.archive, ...change } }).map(({ what, isGrave }) => [what, isGrave]);
  assert.deepEqual(of({ state: 'broken', damaged_segments: [3, 7] }), [['The archive has 2 damaged or missing objects', true]]);
  assert.deepEqual(of({ busy_ms: 7_200_000 }), [['The archive has not answered for 2 h', false]]);
  assert.deepEqual(of({ unarchived_ms: 10_800_000 }), [['The archive is 3 h behind', false]]);
  assert.deepEqual(of({ eviction_error: 'member 2 has no mark' }), [['Cannot evict local files to the archive', false]]);
});

test('a stalled node is told from one that is down', () => {
  const todo = (change) => warnings({ ...well, ...change })[0].todo;
  const silentFor = (ms) => ({ members: [member, { ...member, node_id: 2, healthy: false, last_contact_ms: ms }] });
  assert.match(todo({ writes: { accepted: false, reason: 'stalled' } }), /Check the disk/);
  assert.match(todo(silentFor(400)), /quorum.*stalled/);
  for (const ms of [9_000, null]) assert.match(todo(silentFor(ms)), /Start the node/);
});

test('fault tolerance counts healthy voters only', () => {
  const of = (...health) => faultTolerance([...health.map((healthy) => ({ ...member, healthy })), { ...member, role: 'learner' }]);
  assert.deepEqual(of(true, true, true), { state: 'well', text: '3 of 3 voters healthy: 1 may fail' });
  assert.deepEqual(of(true, true, true, true, false), { state: 'warned', text: '4 of 5 voters healthy: 1 more may fail' });
  assert.deepEqual(of(true, true, false, false), { state: 'bad', text: '2 of 4 voters healthy: no quorum, 3 needed' });
  assert.deepEqual([of(true), of(true, true, false), of(true, null, null)].map(({ state }) => state), ['well', 'bad', 'unknown']);
});

test('a stage is stuck when its queue is old and nothing passes', () => {
  const look = (at, passed) => ({ at, status: { stages: { replicate: { depth: 3, oldest_ms: at, passed } } } });
  assert.equal(stuckWarnings([look(0, 7), look(6_000, 7)])[0].what, 'The replicate stage is stuck');
  assert.deepEqual(stuckWarnings([look(0, 7), look(6_000, 8)]), []);
  assert.deepEqual(stuckWarnings([look(0, 7), look(2_000, 7)]), []);
});

test('a witness that does not cosign is a warning, and a grave one if it has seen another history', () => {
  const witnesses = ['ok', 'standby', 'away', 'disputed'].map((state) => ({ name: state, state, error: null }));
  const found = warnings({ ...well, witnesses }).map(({ what, isGrave }) => [what, isGrave]);
  assert.deepEqual(found, [['Witness disputed is not cosigning', true], ['Witness away is not cosigning', false]]);
});
