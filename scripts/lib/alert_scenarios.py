"""The scenarios of scripts/alerts. Each starts nodes, causes a fault and mends it; its alerts then have to clear."""

from __future__ import annotations

import json
import resource
import shutil
import socket
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from alert_nodes import CLOSED, Node, Site, faketime, flip_bit, mount_disk
from alert_replay import Watch
from journeys.machine import fill_disk
from journeys.promises import with_notice
from local_nodes import BIN, free_port, scribe, wait_until
from local_servers import Handler, Server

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
    watch.quiet()
    node.process.kill()
    watch.fires()
    node.restart()


@causes("ScribeRestartsOften")
def restarts(site: Site, watch: Watch) -> None:
    node = site.single()
    watch.quiet()
    for _ in range(4):
        node.restart()
        watch.note()
        time.sleep(2)
        watch.note()
    watch.fires()


@causes("ScribeStartTakesLong")
def founder_missing(site: Site, watch: Watch) -> None:
    first, second = site.plan(2)
    watch.quiet()
    first.launch()
    watch.fires()
    second.launch()
    first.wait_ready()


@causes("ScribeWritesRefused", "ScribeNoLeader")
def no_quorum(site: Site, watch: Watch) -> None:
    _, *followers = site.cluster()
    watch.quiet()
    for node in followers:
        node.process.kill()
    watch.fires()
    for node in followers:
        node.restart()


@causes("ScribeMemberUnhealthy", "ScribeMemberLags")
def member_away(site: Site, watch: Watch) -> None:
    leader, follower, _ = site.cluster()
    watch.quiet()
    follower.stop()
    leader.put()
    watch.fires()
    follower.restart()


@causes("ScribeMemberUnhealthy")
def member_taken_back(site: Site, watch: Watch) -> None:
    leader, follower, _ = site.cluster()
    follower.stop()
    shutil.copytree(follower.data, site.dir / "old")
    follower.restart()
    for _ in range(10):
        leader.put()
    watch.quiet()
    follower.stop()
    follower.data.rename(site.dir / "new")
    (site.dir / "old").rename(follower.data)
    follower.launch()
    time.sleep(5)
    watch.fires()
    follower.stop()
    shutil.rmtree(follower.data)
    (site.dir / "new").rename(follower.data)
    follower.restart()


@causes("ScribeLeaderChangesOften")
def leader_changes(site: Site, watch: Watch) -> None:
    nodes = site.cluster()
    watch.quiet()
    for turn in range(1, 8):
        nodes[0].scribe("member", "transfer", nodes[turn % 3].id)
    watch.fires()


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
    watch.quiet()
    save("common")
    for name in ("one", "other"):
        start_from("common", "common")
        first.put(name)
        save(name)
    start_from("one", "other")
    for _ in range(300):
        first.put()
    first.call("GET", "/api/v1/checkpoint")
    watch.fires()
    save("diverged")
    start_from("one", "one")


# Clocks


@causes("ScribeClockWrong")
def member_clock(site: Site, watch: Watch) -> None:
    _, follower, _ = site.cluster()
    watch.quiet()
    follower.restart("+1h")
    watch.fires()
    follower.restart()


@causes("ScribeClockWrong")
def start_a_year_ahead(site: Site, watch: Watch) -> None:
    node = site.single()
    node.put()
    watch.quiet()
    node.restart("+365d")
    watch.fires()
    node.restart()


@causes("ScribeLedgerTimeWrong")
def ledger_behind(site: Site, watch: Watch) -> None:
    node = site.single()
    node.restart("+0d")
    node.put()
    watch.quiet()
    node.set_clock("+365d")
    watch.fires()
    node.restart("+365d")


@causes("ScribeLedgerTimeWrong")
def ledger_ahead(site: Site, watch: Watch) -> None:
    node = site.single()
    node.put()
    watch.quiet()
    node.restart("-2d")
    watch.fires()
    node.restart()


# Disks


@causes("ScribeWritesRefused", "ScribeDiskFills")
def disk_full(site: Site, watch: Watch) -> None:
    (node,) = site.plan()
    mount_disk(node.data, 96)
    site.start()
    site.repeat(lambda: node.put(size=10_000))
    watch.quiet()
    filler = fill_disk(node.data)
    watch.fires()
    filler.unlink()


@causes("ScribeInodesLow")
def few_inodes(site: Site, watch: Watch) -> None:
    (node,) = site.plan()
    mount_disk(node.data, 96, inodes=4000)
    site.start()
    watch.quiet()
    fillers = node.data / "fillers"
    fillers.mkdir()
    for number in range(3600):
        (fillers / str(number)).touch()
    watch.fires()
    shutil.rmtree(fillers)


@causes("ScribeStorageStalled")
def disk_hangs(site: Site, watch: Watch) -> None:
    node = site.single()
    site.repeat(node.put)
    watch.quiet()
    node.hang.symlink_to(node.data)
    watch.fires()
    node.hang.unlink()


@causes("ScribeSyncsSlow", "ScribeWritesSlow")
def log_slow(site: Site, watch: Watch) -> None:
    node = site.single()
    site.repeat(node.put)
    watch.quiet()
    node.slow.symlink_to(node.data / "wal")
    watch.fires(pause_secs=2)
    node.slow.unlink()


@causes("ScribeWritesWait")
def sealing_slow(site: Site, watch: Watch) -> None:
    node = site.single({"storage.unsealed_bytes_max": "4MiB"})
    watch.quiet()
    node.slow.symlink_to(node.data / "segments")
    load = site.repeat(lambda: node.put(size=500_000), 0)
    watch.fires()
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
    watch.quiet()
    damage_first_segment(node)
    node.call("GET", "/0")
    watch.fires()


@causes("ScribeSegmentDamaged", "ScribeErrors")
def file_damaged_without_copy(site: Site, watch: Watch) -> None:
    node = site.single()
    node.archive_segments(3)
    watch.quiet()
    site.archive.rename(site.dir / "away")
    damage_first_segment(node)
    site.repeat(lambda: node.call("GET", "/0"), 0.01)
    watch.fires()
    shutil.rmtree(site.archive, ignore_errors=True)
    (site.dir / "away").rename(site.archive)


@causes("ScribeHighWaterMarkFails")
def mark_not_written(site: Site, watch: Watch) -> None:
    node = site.single()
    site.repeat(node.put)
    watch.quiet()
    mark = node.data / "proven"
    mark.unlink()
    mark.mkdir()
    watch.fires(pause_secs=2)
    mark.rmdir()


@causes("ScribeIndexBroken")
def index_without_room(site: Site, watch: Watch) -> None:
    node = site.single()
    node.archive_segments(1)
    watch.quiet()
    # The index's own directory is replaced when it is rebuilt, so no disk can be mounted on it beforehand.
    index = node.data / "index"
    mount_disk(index, 1)
    fill_disk(index)
    site.repeat(lambda: node.put(str(time.time()), 200_000))
    watch.fires()
    subprocess.run(["umount", "--lazy", index], check=True)


@causes("ScribeKeyMapStuck")
def key_proofs_off_at_leader(site: Site, watch: Watch) -> None:
    nodes = site.cluster(3, {"ledger.key_proofs": True})
    watch.quiet()
    odd = nodes[1]
    odd.settings["ledger.key_proofs"] = False
    odd.restart()
    odd.scribe("member", "transfer", odd.id)
    for _ in range(600):
        odd.put()
    watch.fires()
    odd.settings["ledger.key_proofs"] = True
    odd.restart()
    site.repeat(odd.put, 0.01)


# The archive and backups

TIERED: dict[str, object] = {"storage.tiering.local_bytes_max": "1KiB", "storage.tiering.audit_interval_secs": 2}


def first_object(site: Site) -> Path:
    return min(path for path in site.archive.rglob("*") if path.is_file() and path.stat().st_size > 100_000)


def evicted(site: Site) -> Node:
    node = site.single(TIERED)
    node.archive_segments(3)
    wait_until("files have left", lambda: node.status()["archive"]["cold_segments"] >= 2)
    return node


def bucket_at(port: int) -> dict[str, object]:
    return {"storage.archive_dir": "", "storage.s3.bucket": "ledger", "storage.s3.endpoint": f"http://127.0.0.1:{port}"}


@causes("ScribeArchiveDamaged")
def object_deleted(site: Site, watch: Watch) -> None:
    node = evicted(site)
    watch.quiet()
    path = first_object(site)
    path.rename(site.dir / "copy")
    watch.fires()
    # Neither a restart nor a good read may clear it.
    node.restart()
    node.call("GET", "/1")
    watch.fires()
    (site.dir / "copy").rename(path)


@causes("ScribeArchiveDamaged")
def object_damaged(site: Site, watch: Watch) -> None:
    node = evicted(site)
    watch.quiet()
    path = first_object(site)
    flip_bit(path)
    # Or the read would be answered from memory.
    node.restart()
    node.call("GET", "/0")
    node.call("GET", "/1")
    # An audit, which finds the object in its place, must not clear it.
    time.sleep(5)
    watch.fires()
    flip_bit(path)


@causes("ScribeScrubOverdue")
def scrub_without_archive(site: Site, watch: Watch) -> None:
    node = site.single({"storage.scrub_secs": 2})
    node.archive_segments(2)
    watch.quiet()
    site.archive.rename(site.dir / "away")
    site.archive.touch()
    watch.fires()
    site.archive.unlink()
    (site.dir / "away").rename(site.archive)


@causes("ScribeDigestsFail")
def round_needs_archive_that_is_away(site: Site, watch: Watch) -> None:
    node = site.single(TIERED)
    node.call("POST", "/api/v1/events/audit", b"an event")
    node.archive_segments(3)
    wait_until("files have left", lambda: node.status()["archive"]["cold_segments"] >= 2)
    watch.quiet()
    node.stop()
    site.archive.rename(site.dir / "away")
    site.archive.touch()
    node.settings["ledger.digest_secs"] = 1
    node.launch()
    watch.fires()
    site.archive.unlink()
    (site.dir / "away").rename(site.archive)


@causes("ScribeArchiveFails")
def archive_full(site: Site, watch: Watch) -> None:
    mount_disk(site.archive, 16)
    node = site.single()
    node.archive_segments(1)
    watch.quiet()
    filler = fill_disk(site.archive)
    node.put()
    node.scribe("seal")
    watch.fires()
    filler.unlink()


@causes("ScribeArchiveFails", "ScribeArchiveBehind")
def bucket_without_key(site: Site, watch: Watch) -> None:
    node = site.single()
    node.put()
    watch.quiet()
    good, node.settings = node.settings, node.settings | bucket_at(free_port())
    node.restart("+3h")
    watch.fires()
    node.settings = good
    node.restart("+3h")
    node.scribe("seal")


@causes("ScribeArchiveFails")
def bucket_silent(site: Site, watch: Watch) -> None:
    node = site.single()
    node.put()
    watch.quiet()
    silent = site.stack.enter_context(socket.create_server(("127.0.0.1", 0)))
    key = {"storage.s3.access_key_id": "id", "storage.s3.secret_access_key": "secret", "storage.s3.path_style": True}
    good, node.settings = node.settings, node.settings | bucket_at(silent.getsockname()[1]) | key
    node.restart()
    watch.fires()
    node.settings = good
    node.restart()


@causes("ScribeArchiveBehind")
def nothing_sealed(site: Site, watch: Watch) -> None:
    node = site.single()
    node.put()
    watch.quiet()
    node.settings |= {"storage.segment_age_max": "24h", "storage.tiering.max_lag_secs": 86_400}
    node.restart("+3h")
    watch.fires()
    node.scribe("seal")


@causes("ScribeArchiveHangs")
def archive_hangs(site: Site, watch: Watch) -> None:
    node = site.single()
    node.archive_segments(1)
    watch.quiet()
    node.hang.symlink_to(site.archive)
    node.put()
    node.scribe("seal")
    watch.fires()
    node.hang.unlink()


@causes("ScribeEvictionStalled")
def tiering_on_one_member(site: Site, watch: Watch) -> None:
    leader, *followers = site.cluster()
    leader.archive_segments(3)
    watch.quiet()
    followers[0].settings |= TIERED
    followers[0].restart()
    watch.fires()
    for node in (followers[1], leader):
        node.settings |= TIERED
        node.restart()


@causes("ScribeArchiveHoldsOtherLedger")
def volume_lost(site: Site, watch: Watch) -> None:
    node = site.single()
    node.archive_segments(2)
    watch.quiet()
    node.stop()
    shutil.rmtree(node.data)
    node.restart()
    watch.fires()
    node.stop()
    shutil.rmtree(node.data)
    scribe("restore", "--from", site.archive, "--data-dir", node.data)
    node.restart()


@causes("ScribeBackupOld")
def no_backup(site: Site, watch: Watch) -> None:
    node = site.single()
    node.put()
    node.scribe("backup", "--to", site.dir / "backup")
    watch.quiet()
    node.restart("+3d")
    watch.fires()
    node.scribe("backup", "--to", site.dir / "backup")


# Retention


@causes("ScribeRetentionNotice")
def erasure_in_notice(site: Site, watch: Watch) -> None:
    node = site.single({"ledger.retention": True})
    node.call("POST", "/api/v1/events/audit", b"an event")
    watch.quiet()
    request = json.loads(node.scribe("--format", "json", "erase", 0, "--reason", "a mistake"))
    watch.fires()
    node.scribe("erase", "--cancel", request["id"])


@causes("ScribeRetentionOverdue")
def expiry_without_digests(site: Site, watch: Watch) -> None:
    node = site.single(with_notice(0))
    node.scribe("retention", "set", "logs", "1h", "--reason", "a short age")
    node.call("POST", "/api/v1/events/logs", b"an event")
    node.scribe("seal")
    watch.quiet()
    good, node.settings = node.settings, node.settings | {"ledger.digest_secs": 0}
    node.restart("+5h")
    watch.fires()
    node.settings = good
    node.restart("+5h")


@causes("ScribeRetentionPending")
def erasure_without_member(site: Site, watch: Watch) -> None:
    leader, follower, away = site.cluster(3, with_notice(0))
    leader.call("POST", "/api/v1/events/audit", b"an event")
    watch.quiet()
    away.stop()
    leader.scribe("erase", 0, "--reason", "a secret")
    wait_until("the erasure is pending", lambda: b'"state":"pending"' in leader.call("GET", "/api/v1/retention")[1])
    for node in (leader, follower):
        node.stop()
    for node in (leader, follower):
        node.launch("+4h")
    watch.fires()
    away.launch("+4h")


# Witnesses


def witnessed(site: Site) -> tuple[Node, Callable[[], subprocess.Popen[bytes]]]:
    """Start a node, and return it with what starts its witness."""
    address, place = f"127.0.0.1:{free_port()}", site.dir / "witness"
    key = scribe("witness", "--dir", place, "--name", "example.com/w1", "--print-key")
    node = site.single({"ledger.witnesses": [f"{key} http://{address}"]})

    def start_witness() -> subprocess.Popen[bytes]:
        command = [str(BIN / "scribe"), "witness", "--dir", str(place), "--listen", address, "--log", node.url]
        witness = site.stack.enter_context(subprocess.Popen(command, stderr=subprocess.DEVNULL))
        site.stack.callback(witness.kill)
        return witness

    return node, start_witness


def write_cosigned(node: Node) -> None:
    node.put()
    size = node.status()["records"]["applied"]
    wait_until("the witness cosigns", lambda: node.status()["witnesses"][0]["cosigned"] == size)


@causes("ScribeWitnessFails")
def witness_away(site: Site, watch: Watch) -> None:
    node, start_witness = witnessed(site)
    witness = start_witness()
    write_cosigned(node)
    watch.quiet()
    witness.kill()
    node.put()
    watch.fires()
    start_witness()


@causes("ScribeDigestsNotWitnessed")
def rounds_without_witness(site: Site, watch: Watch) -> None:
    node, start_witness = witnessed(site)
    node.stop()
    node.settings["ledger.digest_secs"] = 1
    node.restart()
    witness = start_witness()
    node.call("POST", "/api/v1/events/audit", b"an event")
    watch.quiet()
    witness.kill()
    watch.fires()
    start_witness()


@causes("ScribeWitnessDisputes")
def two_histories(site: Site, watch: Watch) -> None:
    node, start_witness = witnessed(site)
    start_witness()
    write_cosigned(node)
    node.stop()
    shutil.copytree(node.data, site.dir / "copy")
    node.restart()
    write_cosigned(node)
    watch.quiet()
    node.stop()
    node.data.rename(site.dir / "true")
    (site.dir / "copy").rename(node.data)
    node.restart()
    node.put()
    watch.fires()
    node.stop()
    shutil.rmtree(node.data)
    (site.dir / "true").rename(node.data)
    node.restart()


# Clients


def connect(site: Site, node: Node, count: int) -> list[socket.socket]:
    return [site.stack.enter_context(socket.create_connection(("127.0.0.1", node.port))) for _ in range(count)]


@causes("ScribeConnectionsRefused")
def too_many_connections(site: Site, watch: Watch) -> None:
    node = site.single({"limits.max_connections": 8})
    watch.quiet()

    def crowd() -> None:
        connections = connect(site, node, 20)
        time.sleep(0.02)
        for connection in connections:
            connection.close()

    load = site.repeat(crowd, 0.3)
    watch.fires()
    load.set()


@causes("ScribeFewDescriptorsLeft")
def few_descriptors(site: Site, watch: Watch) -> None:
    node = site.single()
    resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, (500, 500))
    watch.quiet()
    connections = connect(site, node, 400)
    watch.fires()
    for connection in connections:
        connection.close()


@causes("ScribeEventsRefused")
def sender_key_expired(site: Site, watch: Watch) -> None:
    node = site.single(CLOSED)
    node.scribe("access", "create", "sender", "append", "--expires-in", "1s", "--key-file", site.dir / "key")
    key = (site.dir / "key").read_text().strip()
    watch.quiet()
    sender = site.repeat(lambda: node.call("POST", "/api/v1/events/app", b"{}", key))
    watch.fires()
    sender.set()


# Security and configuration


@causes("ScribeApiKeyExpires")
def api_key_expires(site: Site, watch: Watch) -> None:
    node = site.single(CLOSED)
    node.scribe("access", "create", "later", "append", "--expires-in", "15d")
    watch.quiet()
    node.scribe("access", "create", "sender", "append", "--expires-in", "13d")
    watch.fires()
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
    watch.quiet()
    scribe("certs", "init", site.dir / "old", env=faketime() | {"FAKETIME": "-390d"})
    replace_tls(site, "old")
    watch.fires()
    replace_tls(site, "good")


@causes("ScribeRevocationListOverdue")
def revocation_list_overdue(site: Site, watch: Watch) -> None:
    with_tls(site)
    watch.quiet()
    (site.dir / "issued").touch()
    (site.dir / "ca.cnf").write_text("[ca]\ndefault_ca=own\n[own]\ndatabase=issued\ncrlnumber=number\n")
    (site.dir / "number").write_text("09\n")
    command = "openssl ca -config ca.cnf -gencrl -crlsec 1 -md sha256 -cert certs/ca.pem -keyfile certs/ca.key"
    subprocess.run([*command.split(), "-out", "certs/crl.pem"], cwd=site.dir, check=True)
    watch.fires()
    replace_tls(site, "good")


@causes("ScribeReloadFailed")
def certificate_unusable(site: Site, watch: Watch) -> None:
    with_tls(site)
    watch.quiet()
    (site.dir / "certs/node.pem").write_text("no certificate")
    watch.fires()
    replace_tls(site, "good")


@causes("ScribeReloadFailed")
def configuration_mistyped(site: Site, watch: Watch) -> None:
    node = site.single()
    watch.quiet()
    config = node.dir / "node.toml"
    good = config.read_text()
    config.write_text(good + "no.such_setting = 1\n")
    node.call("POST", "/api/v1/config/reload")
    watch.fires()
    config.write_text(good)
    node.scribe("reload")


@causes("ScribeReloadFailed")
def key_file_mistyped(site: Site, watch: Watch) -> None:
    keys = site.dir / "keys"
    keys.touch()
    site.single(CLOSED | {"security.auth.api_keys_path": str(keys)})
    watch.quiet()
    keys.write_text("half a line")
    watch.fires()
    keys.write_text("")


@causes("ScribeOpenToStrangers")
def open_to_strangers(site: Site, watch: Watch) -> None:
    node = site.single()
    watch.quiet()
    # The scenario's network has nothing but loopback.
    node.settings |= {"network.listen_addr": "0.0.0.0"}
    node.restart()
    watch.fires()
    node.settings |= CLOSED | {"security.tls.plain": "allow"}
    node.restart()


@causes("ScribeMemberWithoutAuthentication")
def one_member_open(site: Site, watch: Watch) -> None:
    node, _, _ = site.cluster(3, CLOSED)
    watch.quiet()
    node.settings["security.auth.enabled"] = False
    node.restart()
    watch.fires()
    node.settings |= CLOSED
    node.restart()


# Logs and traces


@causes("ScribeLogLinesLost")
def log_without_room(site: Site, watch: Watch) -> None:
    (node,) = site.plan(1, {"logging.level": "debug"})
    mount_disk(site.dir / "logs", 4)
    (node.dir / "log").symlink_to(site.dir / "logs/log")
    site.start()
    watch.quiet()
    filler = fill_disk(site.dir / "logs")
    site.repeat(node.put)
    watch.fires()
    filler.unlink()


class Collector(Handler):
    """Takes traces or forwarded events, or refuses them."""

    status = 200

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        self.answer(413 if b"too large" in body else self.status, {})


def start_collector(site: Site) -> str:
    return Server(site.stack, Collector).url


@causes("ScribeTracesDropped")
def collector_refuses(site: Site, watch: Watch) -> None:
    node = site.single({"tracing.endpoint": start_collector(site), "tracing.sample_one_in": 1})
    site.repeat(node.put)
    watch.quiet()
    Collector.status = 401
    watch.fires(pause_secs=2)
    Collector.status = 200


# Forwarders


@causes("ScribeForwardDown")
def forwarder_killed(site: Site, watch: Watch) -> None:
    site.single()
    forwarder = site.forward(start_collector(site))
    watch.quiet()
    forwarder.kill()
    watch.fires()
    site.forward(start_collector(site))


@causes("ScribeForwardBehind")
def receiver_fails(site: Site, watch: Watch) -> None:
    node = site.single()
    site.forward(start_collector(site))
    watch.quiet()
    Collector.status = 503
    node.call("POST", "/api/v1/events/logs", b"an event")
    watch.fires(pause_secs=2)
    Collector.status = 200


@causes("ScribeForwardRefused")
def receiver_refuses_event(site: Site, watch: Watch) -> None:
    node = site.single()
    site.forward(start_collector(site))
    watch.quiet()
    node.call("POST", "/api/v1/events/logs", b"an event that is too large")
    watch.fires()


@causes("ScribeForwardGap")
def expiry_before_forwarding(site: Site, watch: Watch) -> None:
    node = site.single(with_notice(0))
    node.scribe("retention", "set", "logs", "1h", "--reason", "a short age")
    forwarder = site.forward(start_collector(site))
    watch.quiet()
    forwarder.kill()
    node.call("POST", "/api/v1/events/logs", b"an event")
    node.scribe("seal")
    node.restart("+5h")
    wait_until("the event expires", lambda: json.loads(node.ask("/api/v1/events")[1])["streams"][0]["expired_before"])
    site.forward(start_collector(site))
    watch.fires()
