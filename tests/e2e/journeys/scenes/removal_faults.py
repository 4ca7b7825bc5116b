"""Retention on a single node, against one fault at a time."""

from __future__ import annotations

import json
import time

from journeys.cluster import ARCHIVE_DIR, Cluster, Member, Run
from journeys.promises import Promises, has, with_notice
from journeys.report import expect
from journeys.seeded_removals import AWAY, COLD, DAMAGED, DISK_MIB, FULL_MIB, SMALL_DISK, flipped_bit

# Long enough to act within it on a loaded machine.
NOTICE_SECS = 5
KEPT, LOGS, HELD = "ops-kept", "ops-logs", "ops-held"


def hold_outlives_volume(run: Run) -> None:
    site = Promises(cluster := Cluster(run, 1, with_notice(NOTICE_SECS)))
    held, longer, mistake, _ = site.send(HELD), site.send("ops-longer"), site.send(KEPT, 2), site.send(LOGS)
    for stream in (held.stream, longer.stream, LOGS):
        site.expire(stream)
    site.erase(mistake)
    cluster.archive_all()
    site.hold(held)
    site.lengthen(longer)
    site.cancel(mistake)
    site.await_no_warning()
    cluster.lose_volumes()
    site.restore(cluster.archive, cluster.members[0], idle_secs=NOTICE_SECS)
    site.check_ends()
    site.check_nothing_kept_is_lost()


def rehearsal(run: Run) -> None:
    site = Promises(cluster := Cluster(run, 1, with_notice(NOTICE_SECS) | COLD))
    kept, _ = site.send(KEPT), site.send(LOGS)
    # The segment with the newest retention record is never evicted.
    cluster.archive_all()
    site.expire("ops-none")
    site.await_cold(kept)
    production, copy, needed = cluster.members[0], Member(cluster, 2, None), site.segment_of(kept)["object"]
    cluster.members[:] = [copy]
    copy.config.write_text(production.config.read_text())
    site.restore(cluster.archive, copy)
    site.expire(LOGS)
    site.wait("the copy has recorded the expiry", lambda: LOGS in site.status()["expired"])
    # Production has to renew its claim, however long it runs.
    time.sleep(2 * NOTICE_SECS)
    is_served = needed in cluster.bucket.objects and has(production, kept)
    expect(is_served, "that production still has the object behind its stub", site.status())
    site.check_ends_or_alerts("epoch 1")
    production.kill()
    site.check_ends()
    site.check_nothing_kept_is_lost()


def hold_without_archive(run: Run) -> None:
    site = Promises(cluster := Cluster(run, 1, with_notice(NOTICE_SECS)))
    held, _ = site.send(HELD), site.send(LOGS)
    site.scribe("export", "--evidence", run.home / "bundle", "--digests", "--stream", HELD)
    cluster.archive_all()
    cluster.bucket.is_away = True
    site.expire(HELD)
    site.expire(LOGS)
    site.wait("the notice is over", lambda: not site.status()["notice_until"])
    # Three more looks for what is due.
    time.sleep(3)
    expect(has(cluster.members[0], held), "that the events are still readable", site.status())
    site.hold(held)
    expect(held.is_kept, "that no expiry is recorded while the archive is away", site.status())
    warnings = site.status()["warnings"]
    run.report.check("archive" in str(warnings), "a warning says that the hold is not archived", warnings)
    site.check_ends_or_alerts(AWAY)
    cluster.bucket.is_away = False
    site.await_no_warning()
    site.check_ends()
    site.check_nothing_kept_is_lost()


def default_archive(run: Run) -> None:
    site = Promises(cluster := Cluster(run, 1, with_notice(1) | {ARCHIVE_DIR: ""}))
    secret, _, _ = site.send(KEPT, 2), site.send(KEPT), site.send(LOGS)
    cluster.archive_all()
    expect("data/archive" in str(site.holders_of(secret.word)), "that the default archive has the value", "no file")
    cluster.move_to_bucket()
    site.erase(secret)
    site.expire(LOGS)
    site.check_ends()
    site.check_nothing_kept_is_lost()


def full_disk(run: Run) -> None:
    site = Promises(cluster := Cluster(run, 1, with_notice(NOTICE_SECS) | SMALL_DISK, DISK_MIB))
    node = cluster.members[0]
    site.send(KEPT)
    # 24 MiB that do not compress.
    for _ in range(4):
        for _ in range(6):
            site.send(LOGS, 256, noise_bytes=4 << 10)
        cluster.archive_all()
    site.send(LOGS)
    site.expire(LOGS)
    site.fill_disks(FULL_MIB)
    held = node.scribe("retention", "hold", "case-17", KEPT, "--reason", "lawsuit")
    run.report.check(held.returncode == 0, "a hold is taken", held.stderr or "it is")
    site.check_ends()
    run.report.note(f"the node takes writes again after {node.await_ready():.1f} s", "ok")
    site.send(KEPT)
    site.check_nothing_kept_is_lost()


def one_bad_bit(run: Run) -> None:
    site = Promises(cluster := Cluster(run, 1, with_notice(1) | COLD))
    batches = []
    for _ in range(3):
        batches.append(site.send(LOGS))
        site.send(KEPT)
        cluster.archive_all()
    site.await_cold(batches[-1])
    with flipped_bit(site, batches[1]):
        site.expire(LOGS)
        site.wait("the other objects lose their events", lambda: not site.holders_of(batches[0].word, batches[2].word))
        site.check_ends_or_alerts(DAMAGED)
    site.check_ends()
    site.check_nothing_kept_is_lost()


def start_ahead(run: Run) -> None:
    site = Promises(cluster := Cluster(run, 1, with_notice(1), has_wrong_clocks=True))
    node = cluster.members[0]
    assert node.clock is not None
    site.expire(LOGS)
    # Not beyond the end of the certificates.
    for days_ahead in (40, 0):
        node.kill()
        node.clock.set(days_ahead)
        node.run()
        site.send(KEPT)
    site.send(LOGS).is_kept = False
    cluster.archive_all()
    site.check_ends_or_alerts("clock|ledger time")
    site.check_nothing_kept_is_lost()


def hold_on_part(run: Run) -> None:
    site = Promises(cluster := Cluster(run, 1, with_notice(NOTICE_SECS)))
    node, free, held = cluster.members[0], site.send(KEPT, 1), site.send(HELD, 1)

    def restart(is_on: bool) -> None:
        cluster.settings["ledger.retention"] = is_on
        cluster.restart()

    site.scribe("erase", free.first, held.first, "--reason", "leak")
    restart(is_on=False)
    # The first hold has to be accepted while retention is off.
    done = node.scribe("retention", "hold", "case-17", HELD, "--reason", "lawsuit", exits=0)
    run.report.check(f"delays erasures in {KEPT}" in done.stderr, "the hold names what it delays", done.stderr)
    restart(is_on=True)
    filed = json.loads(site.scribe("--format=json", "erase", "--query", free.word, "--yes", "--reason", "leak"))
    expect(len(filed["erasures"]) == 1, "that the event without a hold gets a request of its own", filed)
    free.erasure, free.is_kept = filed["erasures"][0]["id"], False
    site.check_ends()
    site.check_nothing_kept_is_lost()


def erasure_after_restore(run: Run) -> None:
    site = Promises(cluster := Cluster(run, 1, with_notice(1) | COLD))
    bucket, secret, logs = cluster.bucket, site.send(KEPT, 1), []
    for _ in range(200):
        logs.append(site.send(LOGS, 1))
        cluster.seal()
    cluster.archive_all()
    name = site.segment_of(logs[0])["object"]
    old = bucket.objects[name]
    site.expire(LOGS)
    site.check_ends()
    cluster.archive_all()
    cluster.lose_volumes()
    with bucket.lock:
        bucket.versions[name, old.etag] = old.content
    # A listing has no name.
    asked: list[str] = []
    bucket.refuse = asked.append
    site.restore(cluster.archive, cluster.members[0])
    site.erase(secret)
    # Until the erasure, the state is the earlier epoch's, which cannot know of the hidden version.
    site.wait("the erasure is done", site.is_done)
    site.check_ends()
    listings = asked.count("")
    run.report.check(listings <= len(logs), f"at most one listing for each of {len(logs)} old segments", listings)
    site.check_nothing_kept_is_lost()
