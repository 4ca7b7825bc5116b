"""The data of the tenant `bob`, and for each route that his key may use, the calls with which he floods it."""

from __future__ import annotations

import base64
import random
import time
from collections.abc import Callable, Mapping, Sequence
from functools import cache, partial
from typing import NamedTuple
from urllib.parse import urlencode

from journeys import protocols
from journeys.costly import REWRITING_STAGES, STAGES, noise
from journeys.events import Event
from journeys.protocols import GRPC_PATH, JSON, NDJSON, Protocol, Request, compact, nested, varint
from journeys.routes import LIST_SERVICES, REFLECTION
from journeys.web import LOKI, RECORDS, UPGRADE, url
from journeys.wires import GRPC, Call, grpc

GRANTS = "read-write@bob-+delete@bob-+evidence@bob-"
TIERS = ["cold", "sealed", "unsealed"]
LARGE_KEYS = [f"bob-kv-large-{tier}" for tier in TIERS]
SMALL_KEY, VERSIONS, KEYS, KEYS_END = "bob-small", "bob-versions", "bob-kv-", "bob-kv."
NOISE, PODS, APP = '{stream="bob-noise"}', '{stream="bob-pods"}', '{stream="bob-app"}'
# Those of all tiers are just under 8 MiB, the largest answer of Loki's routes.
NOISE_EVENTS = 545
GRPC_UNKNOWN = 2
LEASE, ELECTION = 7, "bob-election"
EVENTS = "/api/v1/events"
FORM = {"Content-Type": "application/x-www-form-urlencoded"}

Parameters = Mapping[str, object]


class Case(NamedTuple):
    """The calls for one route."""

    cheap: Call
    # Much work for a small answer.
    costly: Sequence[Call] = ()
    # Answers that do not fit into the buffers of a socket.
    large: Sequence[Call] = ()
    # Gives a write of about so many bytes, or of the most that the route takes.
    upload: Callable[[int], Call] | None = None
    # The status of the cheap call.
    status: int = 200
    # An answer of HTTP/1.1 that has no end takes its connection.
    is_endless: bool = False


def number(field: int, value: int) -> bytes:
    return varint(field << 3) + varint(value)


def b64(text: str | bytes) -> str:
    return base64.b64encode(text.encode() if isinstance(text, str) else text).decode()


def get(path: str, **parameters: object) -> Call:
    return Call("GET", url(path, **parameters).removesuffix("?"))


def send(method: str, path: str, document: object) -> Call:
    return Call(method, path, compact(document).encode(), JSON)


def puts(rows: Sequence[tuple[str, str]]) -> Call:
    body = "".join(f'{{"key":"{key}","value":"{value}"}}\n' for key, value in rows)
    return Call("POST", "/api/v1/batch", body.encode(), NDJSON)


def data_of(tier: str) -> list[Call]:
    """Return writes that together fit into one segment. The first has the tier's large value."""
    draw = random.Random(tier)
    fields = compact({f"field{n}": n for n in range(100)})
    pods = [{"stream": {"pod": f"{tier}-{n}-{'p' * 200}"}, "values": [["1", fields]]} for n in range(500)]
    return [
        Call("PUT", f"/bob-kv-large-{tier}", b"v" * 6_000_000),
        Call("POST", f"{EVENTS}/bob-noise", protocols.lines([noise(draw, 5_000) for _ in range(NOISE_EVENTS)])),
        send("POST", f"{EVENTS}/bob-pods/loki/api/v1/push", {"streams": pods}),
        Call("POST", f"{EVENTS}/bob-app", b"a line\n"),
        puts([(f"bob-kv-{tier}-{n}", "v" * 1_000) for n in range(2_000)]),
        puts([(VERSIONS, "v" * 100_000)] * 20 + [(SMALL_KEY, "v")]),
    ]


def leadership() -> list[Call]:
    return [
        send("POST", "/v3/lease/grant", {"ID": LEASE, "TTL": 3_600}),
        send("POST", "/v3/election/campaign", {"name": b64(ELECTION), "lease": LEASE, "value": b64("v" * 40_000)}),
    ]


def many_steps(selector: str) -> dict[str, object]:
    """Return the parameters of a count with 11,000 steps, which end now."""
    end = int(time.time()) + 1
    return {"query": f"sum(count_over_time({selector}[500ms]))", "start": end - 10_999, "end": end, "step": 1}


def of_keys(read: Callable[[str], Call]) -> Case:
    return Case(read(SMALL_KEY), large=[read(key) for key in LARGE_KEYS])


def of_upload(upload: Callable[[int], Call], *costly: Call) -> Case:
    return Case(upload(1), costly, upload=upload)


def key_cases(large_seqs: Sequence[int], small_seq: int) -> dict[str, Case]:
    def batch(size: int) -> Call:
        return puts([(f"bob-new-{n}", "v" * min(size, 1_000)) for n in range(1 + size // 1_000)])

    def row(size: int) -> dict[str, str]:
        return {"key": "bob-new", "value": "v" * size}

    history = f"/api/v1/kv/{VERSIONS}/history"
    return {
        "GET /{key}": of_keys(lambda key: get(f"/{key}")),
        "HEAD /{key}": Case(Call("HEAD", f"/{SMALL_KEY}"), [Call("HEAD", f"/{key}") for key in LARGE_KEYS]),
        "GET /get/{key}": of_keys(lambda key: get(f"/get/{key}")),
        "GET /api/v1/kv/{key}": of_keys(lambda key: get(f"/api/v1/kv/{key}")),
        "GET /verify/{key}": of_keys(lambda key: get(f"/verify/{key}")),
        "POST /read": of_keys(lambda key: send("POST", "/read", {"key": key})),
        "GET /api/v1/kv": Case(
            get("/api/v1/kv", prefix=SMALL_KEY), large=[get("/api/v1/kv", prefix=KEYS, limit=10_000)]
        ),
        "GET /api/v1/kv/{key}/history": Case(get(f"/api/v1/kv/{SMALL_KEY}/history"), large=[get(history, limit=100)]),
        "GET /api/v1/records/{seq}": Case(
            get(f"{RECORDS}/{small_seq}"), large=[get(f"{RECORDS}/{seq}") for seq in large_seqs]
        ),
        "GET /api/v1/watch": Case(
            get("/api/v1/watch", prefix="bob-"),
            large=[get("/api/v1/watch", prefix="bob-", from_=seq) for seq in large_seqs],
            is_endless=True,
        ),
        "PUT /{key}": of_upload(lambda size: Call("PUT", "/bob-new", b"v" * size)),
        "PUT /api/v1/kv/{key}": of_upload(lambda size: send("PUT", "/api/v1/kv/bob-new", {"value_text": "v" * size})),
        "PUT /put": of_upload(lambda size: send("PUT", "/put", row(size))),
        "POST /write": of_upload(lambda size: send("POST", "/write", {"Set": row(size)})),
        "POST /api/v1/batch": of_upload(batch),
        "DELETE /{key}": Case(Call("DELETE", "/bob-gone")),
        "DELETE /api/v1/kv/{key}": Case(Call("DELETE", "/api/v1/kv/bob-gone")),
    }


@cache
def events_request(protocol: Protocol, size: int) -> Request:
    event = Event(compact({"text": "v" * min(size, 4_000)}))
    request = protocol([event] * (1 + size // 4_000))
    return Request(request.body, [], headers=request.headers)


def event_cases() -> dict[str, Case]:
    def upload(method: str, path: str, protocol: Protocol, size: int) -> Call:
        request = events_request(protocol, size)
        return Call(method, path, request.body, request.headers | {"Scribe-Stream": "bob-new"})

    def case(method: str, path: str, protocol: Protocol, *others: Protocol) -> Case:
        return of_upload(
            partial(upload, method, path, protocol), *(upload(method, path, other, 8 << 20) for other in others)
        )

    own = f"{EVENTS}/bob-new"
    cases: dict[str, Case] = {}
    senders: dict[str, tuple[Protocol, ...]] = {
        "/v1/logs": (protocols.otlp_protobuf, protocols.otlp_json),
        "/services/collector": (protocols.splunk,),
        "/loki/api/v1/push": (protocols.loki_json, protocols.loki_protobuf),
    }
    suffixes = senders | {
        "": (protocols.ndjson, protocols.gzipped, protocols.deflated_array),
        "/_bulk": (protocols.elasticsearch,),
    }
    for method in ("POST", "PUT"):
        cases |= {f"{method} {EVENTS}/{{stream}}{end}": case(method, own + end, *by) for end, by in suffixes.items()}
        cases[f"{method} {EVENTS}/{{stream}}/{{suffix}}"] = case(method, f"{own}/logs/_bulk", protocols.elasticsearch)
    cases |= {f"POST {path}": case("POST", path, *by) for path, by in senders.items()}
    handshake = Call("OPTIONS", own, headers={"WebHook-Request-Origin": "localhost"})
    return cases | {
        "POST /services/collector/{suffix}": case("POST", "/services/collector/event", protocols.splunk),
        "OPTIONS /services/collector": Case(Call("OPTIONS", "/services/collector")),
        "OPTIONS /services/collector/{suffix}": Case(Call("OPTIONS", "/services/collector/event")),
        "OPTIONS /api/v1/events/{stream}": Case(handshake),
        "GET /api/v1/events/{stream}": Case(get(own)),
        "GET /api/v1/events/{stream}/{suffix}": Case(get(f"{own}/_cluster/health")),
    }


def search_cases() -> dict[str, Case]:
    slow = [f"{NOISE} {stages}" for stages in STAGES + REWRITING_STAGES]
    counts = [f"rate({query} [1h])" for query in slow] + [f"count_over_time({PODS} | json [1h])"]
    searches = [{"query": query} for query in slow]
    any_pod = '{stream=~"bob-.*", pod=~".*p"}'
    # The cheap call's parameters, then those of the costly and the large ones.
    loki: dict[str, tuple[Parameters, Sequence[Parameters], Sequence[Parameters]]] = {
        "query_range": (
            {"query": APP},
            [*searches, many_steps(NOISE), many_steps(APP)],
            [{"query": NOISE, "limit": 10_000}],
        ),
        "query": ({"query": f"count_over_time({APP} [1h])"}, [{"query": query} for query in counts], []),
        "index/stats": ({"query": APP}, [{"query": any_pod}], []),
        "labels": ({"query": APP}, [{"query": any_pod, "start": 0}], []),
        "label/{name}/values": ({"query": APP}, [{"query": any_pod, "start": 0}], []),
        "series": ({"match[]": APP}, [{"match[]": any_pod, "start": 0}], []),
        "detected_fields": ({"query": APP}, [*searches, {"query": PODS, "line_limit": 1_000}], []),
    }

    def ask(method: str, name: str, parameters: Parameters) -> Call:
        path, form = f"{LOKI}/{name.format(name='pod')}", urlencode(parameters)
        return Call(method, f"{path}?{form}") if method == "GET" else Call(method, path, form.encode(), FORM)

    def tail(query: str, limit: int) -> Call:
        return Call("GET", url(f"{LOKI}/tail", query=query, limit=limit), headers=UPGRADE)

    cases = {}
    for name, (cheap, costly, large) in loki.items():
        for method in ("GET", "POST"):
            call = partial(ask, method, name)
            cases[f"{method} {LOKI}/{name}"] = Case(call(cheap), [*map(call, costly)], [*map(call, large)])
    export = get(RECORDS, prefix="bob-", format="ndjson")
    packed = [Call("GET", export.path, headers={"Accept-Encoding": coding}) for coding in ("gzip", "zstd")]
    proof = "/api/v1/proofs/streams/bob-noise"
    return cases | {
        f"GET {LOKI}/tail": Case(
            tail(APP, 1), [tail(query, 100) for query in slow], [tail(NOISE, 5_000)], status=101, is_endless=True
        ),
        f"GET {RECORDS}": Case(
            get(RECORDS, stream="bob-app"),
            [*packed, *(get(RECORDS, query=query, format=form) for query in slow for form in ("json", "ndjson"))],
            [export, *(get(RECORDS, query=NOISE, limit=10_000, by=by) for by in (None, "time"))],
        ),
        "GET /api/v1/consume": Case(
            get("/api/v1/consume", stream="bob-app"),
            [get("/api/v1/consume", stream="bob-noise", query=query[query.index("}") + 1 :]) for query in slow],
            [get("/api/v1/consume", stream="bob-noise", limit=10_000)],
        ),
        "GET /api/v1/proofs/streams/{stream}": Case(get("/api/v1/proofs/streams/bob-app"), [get(proof, every=1)]),
        "POST /api/v1/proofs/streams/{stream}": Case(Call("POST", proof)),
    }


def small_cases() -> dict[str, Case]:
    """These routes have no call that costs much more than another."""
    paths = [EVENTS, "/api/v1/streams", "/api/v1/keys", "/api/v1/access/me", "/api/v1/checkpoints/cosigned"]
    paths += ["/api/v1/health", "/health", "/livez", "/readyz", "/is-leader", "/openapi.json", "/ui"]
    return {f"GET {path}": Case(get(path)) for path in paths} | {
        "GET /ui/{path}": Case(get("/ui/dashboard/style.css")),
        "GET /api/v1/streams/{pattern}": Case(get("/api/v1/streams/bob-app"), status=404),
        "GET /api/v1/proofs/consistency": Case(get("/api/v1/proofs/consistency", from_=1, to=2), status=403),
    }


def rpc(path: str, cheap: bytes = b"", large: Sequence[bytes] = (), status: int = 200) -> dict[str, Case]:
    return {f"{GRPC} {path}": Case(grpc(path, cheap), large=[grpc(path, each) for each in large], status=status)}


def writing_rpc(path: str, message: Callable[[int], bytes], **headers: str) -> dict[str, Case]:
    return {f"{GRPC} {path}": of_upload(lambda size: grpc(path, message(size), headers=headers))}


def put_message(size: int) -> bytes:
    return nested(1, "bob-new") + nested(2, b"v" * size)


def grpc_cases(large_seqs: Sequence[int], small_seq: int) -> dict[str, Case]:
    def batch(size: int) -> bytes:
        return nested(3, nested(2, "bob-new"), nested(3, b"v" * min(size, 1_000))) * (1 + size // 1_000)

    def events(size: int) -> bytes:
        return nested(1, "bob-new") + nested(2, b"v" * min(size, 1_000)) * (1 + size // 1_000)

    def logs(size: int) -> bytes:
        return events_request(protocols.otlp_protobuf, size).body

    small, large = nested(1, SMALL_KEY), [nested(1, key) for key in LARGE_KEYS]
    starts = [number(1, seq) for seq in large_seqs]
    return {
        **rpc("/scribe.v1.Kv/Get", small, large),
        **rpc("/scribe.v1.Kv/Scan", small, [nested(1, KEYS) + number(4, 10_000), *large]),
        **rpc("/scribe.v1.Kv/History", small, [nested(1, VERSIONS), *large]),
        **rpc(
            "/scribe.v1.Kv/Watch", number(1, small_seq) + nested(2, SMALL_KEY), [s + nested(2, "bob-") for s in starts]
        ),
        **rpc("/scribe.v1.Kv/Delete", nested(1, "bob-gone")),
        **rpc("/scribe.v1.Events/Read", nested(1, "bob-app"), [nested(1, "bob-noise") + number(7, 10_000)]),
        **rpc("/scribe.v1.Events/ListStreams"),
        **rpc("/scribe.v1.Ledger/GetRecord", number(1, small_seq), starts),
        **rpc(
            "/scribe.v1.Ledger/Records",
            number(1, small_seq) + nested(3, SMALL_KEY),
            [start + nested(3, "bob-") for start in starts],
        ),
        **rpc("/scribe.v1.Ledger/Verify", small, large),
        **rpc("/scribe.v1.Access/Me"),
        **rpc("/grpc.health.v1.Health/Check"),
        **rpc("/grpc.health.v1.Health/Watch"),
        **rpc(REFLECTION, LIST_SERVICES),
        **writing_rpc("/scribe.v1.Kv/Put", put_message),
        **writing_rpc("/scribe.v1.Kv/Batch", batch),
        **writing_rpc("/scribe.v1.Kv/Append", batch),
        **writing_rpc("/scribe.v1.Events/Append", events),
        **writing_rpc(GRPC_PATH, logs, **{"scribe-stream": "bob-new"}),
    }


def etcd_cases(large_seqs: Sequence[int]) -> dict[str, Case]:
    def txn(size: int) -> bytes:
        return nested(2, nested(2, put_message(min(size, 2_000_000))))

    every_key, election = nested(1, KEYS) + nested(2, KEYS_END), nested(1, ELECTION)
    no_leader = nested(1, nested(1, ELECTION), nested(2, f"{ELECTION}/0"), number(3, 1))
    # A revision is a position plus 2.
    watches = [nested(1, every_key, number(3, seq + 2)) for seq in large_seqs]
    cases = {
        **rpc("/etcdserverpb.KV/Range", nested(1, SMALL_KEY), [every_key]),
        **writing_rpc("/etcdserverpb.KV/Put", put_message),
        **writing_rpc("/etcdserverpb.KV/Txn", txn),
        **rpc("/etcdserverpb.KV/DeleteRange", nested(1, "bob-gone") + nested(2, "bob-gonf")),
        **rpc("/etcdserverpb.KV/Compact", number(1, 2)),
        **rpc("/etcdserverpb.Watch/Watch", nested(1, nested(1, SMALL_KEY)), watches),
        **rpc("/etcdserverpb.Lease/LeaseGrant", number(1, 2)),
        **rpc("/etcdserverpb.Lease/LeaseRevoke", number(1, LEASE + 1), status=404),
        **rpc("/etcdserverpb.Lease/LeaseKeepAlive", number(1, LEASE)),
        **rpc("/etcdserverpb.Lease/LeaseTimeToLive", number(1, LEASE) + number(2, 1)),
        **rpc("/etcdserverpb.Auth/AuthStatus"),
        **rpc("/etcdserverpb.Auth/Authenticate", nested(1, "bob") + nested(2, "wrong"), status=400),
        **rpc("/v3lockpb.Lock/Lock", nested(1, "bob-lock")),
        **rpc("/v3lockpb.Lock/Unlock", nested(1, "bob-lock/0")),
        **rpc("/v3electionpb.Election/Campaign", nested(1, "bob-campaign")),
        **rpc("/v3electionpb.Election/Proclaim", no_leader, status=GRPC_UNKNOWN),
        **rpc("/v3electionpb.Election/Resign", no_leader),
        **rpc("/v3electionpb.Election/Leader", election),
        **rpc("/v3electionpb.Election/Observe", election),
    }
    path, read = "/etcdserverpb.KV/Txn", nested(2, nested(1, every_key))
    cases[f"{GRPC} {path}"] = cases[f"{GRPC} {path}"]._replace(costly=[grpc(path, read * 3)], large=[grpc(path, read)])
    return cases


def gateway_cases(large_seqs: Sequence[int]) -> dict[str, Case]:
    """No member lists the paths of etcd's JSON gateway. They run gRPC's methods, and these have the large JSON."""

    def row(size: int) -> dict[str, str]:
        return {"key": b64("bob-new"), "value": b64("v" * min(size, 1_500_000))}

    small, every_key = {"key": b64(SMALL_KEY)}, {"key": b64(KEYS), "range_end": b64(KEYS_END)}
    post, watches = partial(send, "POST"), [every_key | {"start_revision": str(seq + 2)} for seq in large_seqs]
    return {
        "POST /v3/kv/range": Case(post("/v3/kv/range", small), large=[post("/v3/kv/range", every_key)]),
        "POST /v3/kv/put": of_upload(lambda size: post("/v3/kv/put", row(size))),
        "POST /v3/kv/txn": of_upload(lambda size: post("/v3/kv/txn", {"success": [{"request_put": row(size)}]})),
        "POST /v3/watch": Case(
            post("/v3/watch", {"create_request": small}),
            large=[post("/v3/watch", {"create_request": watch}) for watch in watches],
            is_endless=True,
        ),
    }


def all_cases(large_seqs: Sequence[int], small_seq: int) -> dict[str, Case]:
    """The positions are those of `LARGE_KEYS`, and of a record of `SMALL_KEY`."""
    cases = search_cases() | key_cases(large_seqs, small_seq) | small_cases() | event_cases()
    return cases | grpc_cases(large_seqs, small_seq) | etcd_cases(large_seqs) | gateway_cases(large_seqs)
