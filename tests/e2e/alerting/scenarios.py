"""The scenarios of scripts/alerts. Each starts nodes, causes a fault and mends it; its alerts then have to clear."""

from __future__ import annotations

import json
import resource
import shutil
import socket
import subprocess
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from journeys.machine import fill_disk, mount_disk
from journeys.promises import with_notice
from local_nodes import BIN, free_port, scribe, spawn, wait_until
from local_servers import Handler, Server

from alerting.nodes import CLOSED, Node, Site, faketime, flip_bit
from alerting.replay import Watch

Scenario = Callable[[Site, Watch], None]
SCENARIOS: dict[str, tuple[tuple[str, ...], Scenario]] = {}

NOT_CAUSED = {
    "ScribeVersionsDiffer": "it takes programs with two version numbers",
    "ScribeReplicationStalled": "it takes a link between members; the journey's scene wrong-mtu sets its metric",
    "ScribeStreamSilent": "tests/e2e/event_alerts.py causes it, under a real Prometheus",
    "ScribeStreamsNotScraped": "tests/e2e/event_alerts.py causes it, under a real Prometheus",
    "ScribeEventRulesFail": "tests/e2e/event_alerts.py causes it, with a real vmalert",
}


def causes(*alerts: str) -> Callable[[Scenario], None]:
    def register(scenario: Scenario) -> None:
        SCENARIOS[scenario.__name__.replace("_", "-")] = (alerts, scenario)

    return register


# Processes and members


@causes("ScribeDown", "ScribeNodeDown")
def killed(site: Site, watch: Watch) -> None:
    node = site.single()
    with watch.fault():
        node.process.kill()
    node.restart()


@causes("ScribeRestartsOften")
def restarts(site: Site, watch: Watch) -> None:
    node = site.single()
    with watch.fault():
        for _ in range(4):
            node.restart()
            watch.note()
            time.sleep(2)
            watch.note()


@causes("ScribeStartTakesLong")
def founder_missing(site: Site, watch: Watch) -> None:
    first, second = site.plan(2)
    with watch.fault():
        first.launch()
    second.launch()
    first.wait_ready()


@causes("ScribeWritesRefused", "ScribeNoLeader")
def no_quorum(site: Site, watch: Watch) -> None:
    _, *followers = site.cluster()
    with watch.fault():
        for node in followers:
            node.process.kill()
    for node in followers:
        node.restart()


@causes("ScribeMemberUnhealthy", "ScribeMemberLags")
def member_away(site: Site, watch: Watch) -> None:
    leader, follower, _ = site.cluster()
    with watch.fault():
        follower.stop()
        leader.put()
    follower.restart()


@causes("ScribeMemberUnhealthy")
def member_taken_back(site: Site, watch: Watch) -> None:
    leader, follower, _ = site.cluster()
    old = follower.copy_data("old")
    for _ in range(10):
        leader.put()
    with watch.fault():
        follower.stop()
        follower.data.rename(site.dir / "new")
        old.rename(follower.data)
        follower.launch()
        time.sleep(5)
    follower.restart(data=site.dir / "new")


@causes("ScribeLeaderChangesOften")
def leader_changes(site: Site, watch: Watch) -> None:
    nodes = site.cluster()
    with watch.fault():
        for turn in range(1, 8):
            nodes[0].scribe("member", "transfer", nodes[turn % 3].id)


@causes("ScribeCopyDiverged", "ScribeKeyMapDisputes")
def members_of_two_histories(site: Site, watch: Watch) -> None:
    """Write two histories in the same term, and give each member one of them."""
    first, second = nodes = site.plan(2, {"ledger.key_proofs": True})
    # So the first member wins every election.
    second.settings["consensus.election_timeout_ms"] = 10_000

    def save(name: str) -> None:
        for node in nodes:
            node.process.kill()
        for node in nodes:
            node.process.wait()
            node.data.rename(node.dir / name)

    def start_from(*names: str) -> None:
        for node, name in zip(nodes, names):
            shutil.copytree(node.dir / name, node.data)
        site.start()

    site.start()
    with watch.fault():
        save("common")
        for name in ("one", "other"):
            start_from("common", "common")
            first.put(name)
            save(name)
        start_from("one", "other")
        for _ in range(300):
            first.put()
        first.call("GET", "/api/v1/checkpoint")
    save("diverged")
    start_from("one", "one")


# Clocks


@causes("ScribeClockWrong")
def member_clock(site: Site, watch: Watch) -> None:
    _, follower, _ = site.cluster()
    with watch.fault():
        follower.restart("+1h")
    follower.restart()


@causes("ScribeClockWrong")
def start_a_year_ahead(site: Site, watch: Watch) -> None:
    node = site.single()
    node.put()
    with watch.fault():
        node.restart("+365d")
    node.restart()


@causes("ScribeLedgerTimeWrong")
def ledger_behind(site: Site, watch: Watch) -> None:
    node = site.single()
    node.restart("+0d")
    node.put()
    with watch.fault():
        node.set_clock("+365d")
    node.restart("+365d")


@causes("ScribeLedgerTimeWrong")
def ledger_ahead(site: Site, watch: Watch) -> None:
    node = site.single()
    node.put()
    with watch.fault():
        node.restart("-2d")
    node.restart()


# Disks


@causes("ScribeWritesRefused", "ScribeDiskFills")
def disk_full(site: Site, watch: Watch) -> None:
    (node,) = site.plan()
    mount_disk(site.stack, node.data, 96)
    site.start()
    site.repeat(lambda: node.put(size=10_000))
    with watch.fault():
        filler = fill_disk(node.data)
    filler.unlink()


@causes("ScribeInodesLow")
def few_inodes(site: Site, watch: Watch) -> None:
    (node,) = site.plan()
    mount_disk(site.stack, node.data, 96, inodes=4000)
    site.start()
    with watch.fault():
        fillers = node.data / "fillers"
        fillers.mkdir()
        for number in range(3600):
            (fillers / str(number)).touch()
    shutil.rmtree(fillers)


@causes("ScribeStorageStalled")
def disk_hangs(site: Site, watch: Watch) -> None:
    node = site.single()
    site.repeat(node.put)
    with watch.fault():
        node.hang.symlink_to(node.data)
    node.hang.unlink()


@causes("ScribeSyncsSlow", "ScribeWritesSlow")
def log_slow(site: Site, watch: Watch) -> None:
    node = site.single()
    site.repeat(node.put)
    with watch.fault(pause_secs=2):
        node.slow.symlink_to(node.data / "wal")
    node.slow.unlink()


@causes("ScribeWritesWait")
def sealing_slow(site: Site, watch: Watch) -> None:
    node = site.single({"storage.unsealed_bytes_max": "4MiB"})
    with watch.fault():
        node.slow.symlink_to(node.data / "segments")
        load = site.repeat(lambda: node.put(size=500_000), 0)
    load.set()
    node.slow.unlink()


def damage_first_segment(node: Node) -> None:
    node.stop()
    flip_bit(min((node.data / "segments").glob("*.seg")))
    node.restart()


@causes("ScribeSegmentRepaired")
def file_damaged(site: Site, watch: Watch) -> None:
    node = site.single()
    node.archive_segments(3)
    with watch.fault():
        damage_first_segment(node)
        node.call("GET", "/0")


@causes("ScribeSegmentDamaged", "ScribeErrors")
def file_damaged_without_copy(site: Site, watch: Watch) -> None:
    node = site.single()
    node.archive_segments(3)
    with watch.fault():
        site.archive.rename(site.dir / "away")
        damage_first_segment(node)
        site.repeat(lambda: node.call("GET", "/0"), 0.01)
    shutil.rmtree(site.archive, ignore_errors=True)
    (site.dir / "away").rename(site.archive)


@causes("ScribeHighWaterMarkFails")
def mark_not_written(site: Site, watch: Watch) -> None:
    node = site.single()
    site.repeat(node.put)
    with watch.fault(pause_secs=2):
        mark = node.data / "proven"
        mark.unlink()
        mark.mkdir()
    mark.rmdir()


@causes("ScribeIndexBroken")
def index_without_room(site: Site, watch: Watch) -> None:
    node = site.single()
    node.archive_segments(1)
    with watch.fault():
        # The index's own directory is replaced when it is rebuilt, so no disk can be mounted on it beforehand.
        index = node.data / "index"
        mount_disk(site.stack, index, 1)
        fill_disk(index)
        site.repeat(lambda: node.put(str(time.time()), 200_000))
    subprocess.run(["umount", "--lazy", index], check=True)


@causes("ScribeKeyMapStuck")
def key_proofs_off_at_leader(site: Site, watch: Watch) -> None:
    nodes = site.cluster(3, {"ledger.key_proofs": True})
    with watch.fault():
        odd = nodes[1]
        odd.restart(settings={"ledger.key_proofs": False})
        odd.scribe("member", "transfer", odd.id)
        for _ in range(600):
            odd.put()
    odd.restart(settings={"ledger.key_proofs": True})
    site.repeat(odd.put, 0.01)


# The archive and backups

TIERED: dict[str, object] = {"storage.tiering.local_bytes_max": "1KiB", "storage.tiering.audit_interval_secs": 2}


def first_object(site: Site) -> Path:
    return min(path for path in site.archive.rglob("*") if path.is_file() and path.stat().st_size > 100_000)


def evicted(site: Site, has_event: bool = False) -> Node:
    node = site.single(TIERED)
    if has_event:
        node.call("POST", "/api/v1/events/audit", b"an event")
    node.archive_segments(3)
    wait_until("files have left", lambda: node.status()["archive"]["cold_segments"] >= 2)
    return node


def bucket_at(port: int) -> dict[str, object]:
    return {"storage.archive_dir": "", "storage.s3.bucket": "ledger", "storage.s3.endpoint": f"http://127.0.0.1:{port}"}


@causes("ScribeArchiveDamaged")
def object_deleted(site: Site, watch: Watch) -> None:
    node = evicted(site)
    with watch.fault():
        path = first_object(site)
        path.rename(site.dir / "copy")
    # Neither a restart nor a good read may clear it.
    node.restart()
    node.call("GET", "/1")
    watch.record("fires")
    (site.dir / "copy").rename(path)


@causes("ScribeArchiveDamaged")
def object_damaged(site: Site, watch: Watch) -> None:
    node = evicted(site)
    with watch.fault():
        path = first_object(site)
        flip_bit(path)
        # Or the read would be answered from memory.
        node.restart()
        node.call("GET", "/0")
        node.call("GET", "/1")
        # An audit, which finds the object in its place, must not clear it.
        time.sleep(5)
    flip_bit(path)


@causes("ScribeScrubOverdue")
def scrub_without_archive(site: Site, watch: Watch) -> None:
    node = site.single({"storage.scrub_secs": 2})
    node.archive_segments(2)
    with watch.fault():
        site.archive.rename(site.dir / "away")
        site.archive.touch()
    site.archive.unlink()
    (site.dir / "away").rename(site.archive)


@causes("ScribeDigestsFail")
def round_needs_archive_that_is_away(site: Site, watch: Watch) -> None:
    node = evicted(site, has_event=True)
    with watch.fault():
        node.stop()
        site.archive.rename(site.dir / "away")
        site.archive.touch()
        node.settings["ledger.digest_secs"] = 1
        node.launch()
    site.archive.unlink()
    (site.dir / "away").rename(site.archive)


@causes("ScribeArchiveFails")
def archive_full(site: Site, watch: Watch) -> None:
    mount_disk(site.stack, site.archive, 16)
    node = site.single()
    node.archive_segments(1)
    with watch.fault():
        filler = fill_disk(site.archive)
        node.put()
        node.scribe("seal")
    filler.unlink()


@causes("ScribeArchiveFails", "ScribeArchiveBehind")
def bucket_without_key(site: Site, watch: Watch) -> None:
    node = site.single()
    node.put()
    with watch.fault():
        good, node.settings = node.settings, node.settings | bucket_at(free_port())
        node.restart("+3h")
    node.settings = good
    node.restart("+3h")
    node.scribe("seal")


@causes("ScribeArchiveFails")
def bucket_silent(site: Site, watch: Watch) -> None:
    node = site.single()
    node.put()
    with watch.fault():
        silent = site.stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        key = {
            "storage.s3.access_key_id": "id",
            "storage.s3.secret_access_key": "secret",
            "storage.s3.path_style": True,
        }
        good, node.settings = node.settings, node.settings | bucket_at(silent.getsockname()[1]) | key
        node.restart()
    node.settings = good
    node.restart()


@causes("ScribeArchiveBehind")
def nothing_sealed(site: Site, watch: Watch) -> None:
    node = site.single()
    node.put()
    with watch.fault():
        node.restart("+3h", {"storage.segment_age_max": "24h", "storage.tiering.max_lag_secs": 86_400})
    node.scribe("seal")


@causes("ScribeArchiveHangs")
def archive_hangs(site: Site, watch: Watch) -> None:
    node = site.single()
    node.archive_segments(1)
    with watch.fault():
        node.hang.symlink_to(site.archive)
        node.put()
        node.scribe("seal")
    node.hang.unlink()


@causes("ScribeEvictionStalled")
def tiering_on_one_member(site: Site, watch: Watch) -> None:
    leader, *followers = site.cluster()
    leader.archive_segments(3)
    with watch.fault():
        followers[0].restart(settings=TIERED)
    for node in (followers[1], leader):
        node.restart(settings=TIERED)


@causes("ScribeArchiveDiffers")
def archive_setting_missing(site: Site, watch: Watch) -> None:
    leader, follower, _ = site.cluster()
    leader.archive_segments(1)
    with watch.fault():
        follower.restart(settings={"storage.archive_dir": ""})
    follower.restart(settings={"storage.archive_dir": str(site.archive)})


@causes("ScribeArchiveHoldsOtherLedger")
def volume_lost(site: Site, watch: Watch) -> None:
    node = site.single()
    node.archive_segments(2)
    with watch.fault():
        node.stop()
        shutil.rmtree(node.data)
        node.restart()
    node.stop()
    shutil.rmtree(node.data)
    scribe("restore", "--from", site.archive, "--data-dir", node.data)
    node.restart()


@causes("ScribeRestoreBehindArchive")
def older_backup_restored(site: Site, watch: Watch) -> None:
    node = site.single()
    node.archive_segments(1)
    node.scribe("backup", "--to", site.dir / "backup")
    node.archive_segments(2)

    def restore(source: Path) -> None:
        node.stop()
        shutil.rmtree(node.data)
        scribe("restore", "--from", source, "--data-dir", node.data)
        node.restart()

    with watch.fault():
        restore(site.dir / "backup")
    restore(site.archive)


@causes("ScribeBackupOld")
def no_backup(site: Site, watch: Watch) -> None:
    node = site.single()
    node.put()
    node.scribe("backup", "--to", site.dir / "backup")
    with watch.fault():
        node.restart("+3d")
    node.scribe("backup", "--to", site.dir / "backup")


# Retention


@causes("ScribeRetentionNotice")
def erasure_in_notice(site: Site, watch: Watch) -> None:
    node = site.single({"ledger.retention": True})
    node.call("POST", "/api/v1/events/audit", b"an event")
    with watch.fault():
        request = json.loads(node.scribe("--format", "json", "erase", 0, "--reason", "a mistake"))
    node.scribe("erase", "--cancel", request["id"])


@causes("ScribeRetentionOverdue")
def expiry_without_digests(site: Site, watch: Watch) -> None:
    node = site.single(with_notice(0))
    node.scribe("retention", "set", "logs", "1h", "--reason", "a short age")
    node.call("POST", "/api/v1/events/logs", b"an event")
    node.scribe("seal")
    with watch.fault():
        node.restart("+5h", {"ledger.digest_secs": 0})
    node.restart("+5h", {"ledger.digest_secs": None})


@causes("ScribeRetentionPending")
def erasure_without_member(site: Site, watch: Watch) -> None:
    leader, follower, away = site.cluster(3, with_notice(0))
    leader.call("POST", "/api/v1/events/audit", b"an event")
    with watch.fault():
        away.stop()
        leader.scribe("erase", 0, "--reason", "a secret")
        wait_until("the erasure is pending", lambda: b'"state":"pending"' in leader.call("GET", "/api/v1/retention")[1])
        for node in (leader, follower):
            node.stop()
        for node in (leader, follower):
            node.launch("+4h")
    away.launch("+4h")


# Witnesses


def witnessed(site: Site) -> tuple[Node, Callable[[], subprocess.Popen[bytes]]]:
    """Start a node, and return it with what starts its witness."""
    address, place = f"127.0.0.1:{free_port()}", site.dir / "witness"
    key = scribe("witness", "--dir", place, "--name", "example.com/w1", "--print-key")
    node = site.single({"ledger.witnesses": [f"{key} http://{address}"]})

    command = [BIN / "scribe", "witness", "--dir", place, "--listen", address, "--log", node.url]
    return node, partial(spawn, site.stack, command, stderr=subprocess.DEVNULL)


def write_cosigned(node: Node) -> None:
    node.put()
    size = node.status()["records"]["applied"]
    wait_until("the witness cosigns", lambda: node.status()["witnesses"][0]["cosigned"] == size)


@causes("ScribeWitnessFails")
def witness_away(site: Site, watch: Watch) -> None:
    node, start_witness = witnessed(site)
    witness = start_witness()
    write_cosigned(node)
    with watch.fault():
        witness.kill()
        node.put()
    start_witness()


@causes("ScribeDigestsNotWitnessed")
def rounds_without_witness(site: Site, watch: Watch) -> None:
    node, start_witness = witnessed(site)
    node.restart(settings={"ledger.digest_secs": 1})
    witness = start_witness()
    node.call("POST", "/api/v1/events/audit", b"an event")
    with watch.fault():
        witness.kill()
    start_witness()


@causes("ScribeWitnessDisputes")
def two_histories(site: Site, watch: Watch) -> None:
    node, start_witness = witnessed(site)
    start_witness()
    write_cosigned(node)
    earlier = node.copy_data("earlier")
    write_cosigned(node)
    with watch.fault():
        true = node.copy_data("true")
        node.restart(data=earlier)
        node.put()
    node.restart(data=true)


# Clients


def connect(site: Site, node: Node, count: int) -> list[socket.socket]:
    return [site.stack.enter_context(socket.create_connection(("127.0.0.1", node.port))) for _ in range(count)]


@causes("ScribeConnectionsRefused")
def too_many_connections(site: Site, watch: Watch) -> None:
    node = site.single({"limits.max_connections": 8})
    with watch.fault():

        def crowd() -> None:
            connections = connect(site, node, 20)
            time.sleep(0.02)
            for connection in connections:
                connection.close()

        load = site.repeat(crowd, 0.3)
    load.set()


@causes("ScribeFewDescriptorsLeft")
def few_descriptors(site: Site, watch: Watch) -> None:
    node = site.single()
    resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, (500, 500))
    with watch.fault():
        connections = connect(site, node, 400)
    for connection in connections:
        connection.close()


@causes("ScribeRetryTableFilling")
def retry_table_full(site: Site, watch: Watch) -> None:
    node = site.single({"limits.idempotency_keys_max": 4})
    with watch.fault():
        for key in ("a", "b", f"scribe-writer/{1:032x}/1", f"scribe-writer/{2:032x}/1/keep"):
            node.scribe("put", "--idempotency-key", key, "key", "value")
    node.restart(settings={"limits.idempotency_keys_max": 100})


@causes("ScribeEventsRefused")
def sender_key_expired(site: Site, watch: Watch) -> None:
    node = site.single(CLOSED)
    node.scribe("access", "create", "sender", "append", "--expires-in", "1s", "--key-file", site.dir / "key")
    key = (site.dir / "key").read_text().strip()
    with watch.fault():
        sender = site.repeat(lambda: node.call("POST", "/api/v1/events/app", b"{}", key))
    sender.set()


# Security and configuration


@causes("ScribeApiKeyExpires")
def api_key_expires(site: Site, watch: Watch) -> None:
    node = site.single(CLOSED)
    node.scribe("access", "create", "later", "append", "--expires-in", "15d")
    with watch.fault():
        node.scribe("access", "create", "sender", "append", "--expires-in", "13d")
    node.scribe("access", "create", "sender", "append", "--expires-in", "90d")


def with_tls(site: Site) -> None:
    """Start a node with the files in certs, of which good has a copy."""
    certs = site.dir / "certs"
    scribe("certs", "init", certs)
    shutil.copytree(certs, site.dir / "good")
    files = {"cert": "node.pem", "key": "node.key", "ca_cert": "ca.pem", "crl": "crl.pem"}
    paths = {f"security.tls.{name}_path": str(certs / file) for name, file in files.items()}
    site.single({"security.tls.enabled": True, "security.tls.plain": "allow", **paths})


def replace_tls(site: Site, source: str) -> None:
    shutil.copytree(site.dir / source, site.dir / "certs", dirs_exist_ok=True)


@causes("ScribeCertificateExpires")
def certificate_expires(site: Site, watch: Watch) -> None:
    with_tls(site)
    with watch.fault():
        scribe("certs", "init", site.dir / "old", env=faketime() | {"FAKETIME": "-390d"})
        replace_tls(site, "old")
    replace_tls(site, "good")


@causes("ScribeRevocationListOverdue")
def revocation_list_overdue(site: Site, watch: Watch) -> None:
    with_tls(site)
    with watch.fault():
        (site.dir / "issued").touch()
        (site.dir / "ca.cnf").write_text("[ca]\ndefault_ca=own\n[own]\ndatabase=issued\ncrlnumber=number\n")
        (site.dir / "number").write_text("09\n")
        command = "openssl ca -config ca.cnf -gencrl -crlsec 1 -md sha256 -cert certs/ca.pem -keyfile certs/ca.key"
        subprocess.run([*command.split(), "-out", "certs/crl.pem"], cwd=site.dir, check=True)
    replace_tls(site, "good")


@causes("ScribeReloadFailed")
def certificate_unusable(site: Site, watch: Watch) -> None:
    with_tls(site)
    with watch.fault():
        (site.dir / "certs/node.pem").write_text("no certificate")
    replace_tls(site, "good")


@causes("ScribeReloadFailed")
def configuration_mistyped(site: Site, watch: Watch) -> None:
    node = site.single()
    with watch.fault():
        config = node.dir / "node.toml"
        good = config.read_text()
        config.write_text(good + "no.such_setting = 1\n")
        node.call("POST", "/api/v1/config/reload")
    config.write_text(good)
    node.scribe("reload")


@causes("ScribeReloadFailed")
def key_file_mistyped(site: Site, watch: Watch) -> None:
    keys = site.dir / "keys"
    keys.touch()
    site.single(CLOSED | {"security.auth.api_keys_path": str(keys)})
    with watch.fault():
        keys.write_text("half a line")
    keys.write_text("")


@causes("ScribeOpenToStrangers")
def open_to_strangers(site: Site, watch: Watch) -> None:
    node = site.single()
    with watch.fault():
        # The scenario's network has nothing but loopback.
        node.restart(settings={"network.listen_addr": "0.0.0.0"})
    node.restart(settings=CLOSED | {"security.tls.plain": "allow"})


@causes("ScribeMemberWithoutAuthentication")
def one_member_open(site: Site, watch: Watch) -> None:
    node, _, _ = site.cluster(3, CLOSED)
    with watch.fault():
        node.restart(settings={"security.auth.enabled": False})
    node.restart(settings=CLOSED)


# Logs and traces


@causes("ScribeLogLinesLost")
def log_without_room(site: Site, watch: Watch) -> None:
    (node,) = site.plan(1, {"logging.level": "debug"})
    mount_disk(site.stack, site.dir / "logs", 4)
    (node.dir / "log").symlink_to(site.dir / "logs/log")
    site.start()
    with watch.fault():
        filler = fill_disk(site.dir / "logs")
        site.repeat(node.put)
    filler.unlink()


class Collector(Handler):
    """Takes traces or forwarded events, or refuses them."""

    status = 200

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        self.answer(413 if b"too large" in body else self.status, {})


@causes("ScribeTracesDropped")
def collector_refuses(site: Site, watch: Watch) -> None:
    node = site.single({"tracing.endpoint": Server(site.stack, Collector).url, "tracing.sample_one_in": 1})
    site.repeat(node.put)
    with watch.fault(pause_secs=2):
        Collector.status = 401
    Collector.status = 200


# Forwarders


@causes("ScribeForwardDown")
def forwarder_killed(site: Site, watch: Watch) -> None:
    site.single()
    forwarder = site.forward(Server(site.stack, Collector).url)
    with watch.fault():
        forwarder.kill()
    site.forward(Server(site.stack, Collector).url)


@causes("ScribeForwardBehind")
def receiver_fails(site: Site, watch: Watch) -> None:
    node = site.single()
    site.forward(Server(site.stack, Collector).url)
    with watch.fault(pause_secs=2):
        Collector.status = 503
        node.call("POST", "/api/v1/events/logs", b"an event")
    Collector.status = 200


@causes("ScribeForwardRefused")
def receiver_refuses_event(site: Site, watch: Watch) -> None:
    node = site.single()
    site.forward(Server(site.stack, Collector).url)
    with watch.fault():
        node.call("POST", "/api/v1/events/logs", b"an event that is too large")


@causes("ScribeForwardGap")
def expiry_before_forwarding(site: Site, watch: Watch) -> None:
    node = site.single(with_notice(0))
    node.scribe("retention", "set", "logs", "1h", "--reason", "a short age")
    forwarder = site.forward(Server(site.stack, Collector).url)
    with watch.fault():
        forwarder.kill()
        node.call("POST", "/api/v1/events/logs", b"an event")
        node.scribe("seal")
        node.restart("+5h")
        wait_until(
            "the event expires", lambda: json.loads(node.ask("/api/v1/events")[1])["streams"][0]["expired_before"]
        )
        site.forward(Server(site.stack, Collector).url)
