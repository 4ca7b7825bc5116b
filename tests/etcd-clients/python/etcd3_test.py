"""The package `etcd3` against the first server in ETCD_ENDPOINTS. It makes locks of transactions and watches."""

import os
import time
import unittest
from concurrent.futures import ThreadPoolExecutor

import etcd3  # type: ignore[import-not-found]


class Etcd3Test(unittest.TestCase):
    """Each test has keys that no other test or run uses."""

    def setUp(self) -> None:
        host, port = os.environ["ETCD_ENDPOINTS"].split(",")[0].rsplit(":", 1)
        self.etcd = etcd3.client(host, port, timeout=30)
        self.key = f"python/{self._testMethodName}/{time.time_ns()}"

    def test_keys_are_replaced_sorted_and_deleted_by_prefix(self) -> None:
        for name in "abc":
            self.assertTrue(self.etcd.put_if_not_exists(self.key + name, name))
        self.assertEqual([self.etcd.replace(self.key + "a", "a", new) for new in "xy"], [True, False])
        found = self.etcd.get_prefix(self.key, sort_order="descend", sort_target="mod")
        self.assertEqual([(value, meta.version) for value, meta in found], [(b"x", 2), (b"c", 1), (b"b", 1)])
        self.assertEqual(self.etcd.delete_prefix(self.key).deleted, 3)

    def test_a_watch_sees_a_transaction_as_one_revision(self) -> None:
        events, cancel = self.etcd.watch_prefix(self.key)
        self.addCleanup(cancel)
        ops = self.etcd.transactions
        writes = [ops.put(self.key + "a", "1"), ops.put(self.key + "b", "2"), ops.get(self.key + "a")]
        succeeded, answers = self.etcd.transaction([ops.version(self.key) == 0], writes, [])
        [(value, meta)] = answers[2]
        self.assertEqual((succeeded, value), (True, b"1"))
        seen = [(event.value, event.mod_revision) for event in (next(events), next(events))]
        self.assertEqual(seen, [(b"1", meta.mod_revision), (b"2", meta.mod_revision)])

    def test_a_lease_is_refreshed_and_revoked_with_its_keys(self) -> None:
        lease = self.etcd.lease(60)
        self.etcd.put(self.key, "here", lease=lease)
        self.assertEqual([answer.TTL for answer in lease.refresh()], [60])
        self.assertEqual((lease.granted_ttl, list(lease.keys)), (60, [self.key.encode()]))
        self.assertEqual(self.etcd.get(self.key)[1].lease_id, lease.id)
        lease.revoke()
        self.assertEqual((self.etcd.get(self.key), lease.remaining_ttl), ((None, None), -1))

    def test_a_lock_passes_on_when_its_lease_expires(self) -> None:
        abandoned, waiting = self.etcd.lock(self.key, ttl=6), self.etcd.lock(self.key, ttl=60)
        self.assertTrue(abandoned.acquire())
        self.assertTrue(waiting.acquire(timeout=30))
        self.assertEqual(abandoned.lease.remaining_ttl, -1)
        self.assertEqual([abandoned.release(), waiting.release()], [False, True])

    def test_one_of_many_contenders_gets_a_lock(self) -> None:
        with ThreadPoolExecutor(8) as pool:
            won = pool.map(lambda _: self.etcd.lock(self.key).acquire(timeout=0), range(8))
            self.assertEqual(sum(won), 1)

    def test_the_leader_is_a_member(self) -> None:
        self.assertIn(self.etcd.status().leader.name, [member.name for member in self.etcd.members])


if __name__ == "__main__":
    unittest.main()
