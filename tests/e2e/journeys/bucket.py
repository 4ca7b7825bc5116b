"""An S3 server with one versioned bucket, which can be slow or absent, and counts requests. It checks no signatures."""

from __future__ import annotations

import hashlib
import socket
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack
from typing import NamedTuple
from urllib.parse import parse_qsl, unquote, urlsplit
from xml.sax.saxutils import escape

from local_servers import Handler, Server

Reply = tuple[int, dict[str, str], bytes]


class Object(NamedTuple):
    """What is stored under a name."""

    content: bytes
    etag: str


def error(status: int, code: str) -> Reply:
    return status, {}, f"<Error><Code>{code}</Code><Message>{code}</Message></Error>".encode()


class Bucket(Server):
    """Faults set `delay`, `is_away`, `is_locked`, `is_write_once` and `refuse`, or change `objects`."""

    def __init__(self, stack: ExitStack, host: str) -> None:
        super().__init__(stack, BucketHandler, host)
        self.objects: dict[str, Object] = {}
        # Earlier versions, by name and id. A version's id is its ETag.
        self.versions: dict[tuple[str, str], bytes] = {}
        self.is_locked, self.is_write_once = False, False
        self.delay, self.is_away = 0.0, False
        # Of each connection.
        self.bytes_per_sec = float("inf")
        # Gives the reply to a request for this name, if that is not to be served. A listing has no name.
        self.refuse: Callable[[str], Reply | None] = lambda _: None
        self.requests, self.at_once, self.most_at_once = 0, 0, 0
        self.last_request = time.monotonic()
        self.lock = threading.Lock()
        account = {"access_key_id": "journey", "secret_access_key": "for this bucket only"}
        place = {"bucket": "ledger", "path_style": True, "endpoint": self.url}
        self.settings: dict[str, object] = {f"storage.s3.{name}": value for name, value in (account | place).items()}

    def put(self, name: str, content: bytes, if_match: str | None, if_none_match: str | None) -> Reply:
        old = self.objects.get(name)
        if if_match and not old:
            return error(404, "NoSuchKey")
        if old and (if_none_match or if_match not in (None, old.etag)):
            return error(412, "PreconditionFailed")
        self.objects[name] = new = Object(content, f'"{hashlib.md5(content).hexdigest()}"')
        if old and old != new:
            self.versions[name, old.etag] = old.content
        return 200, {"ETag": new.etag}, b""

    def delete(self, name: str, version: str | None) -> Reply:
        """Without a version, the object is only hidden."""
        if version and self.is_locked:
            return error(403, "AccessDenied")
        if name in self.objects and version in (None, self.objects[name].etag):
            content, etag = self.objects.pop(name)
            self.versions[name, etag] = content
        self.versions.pop((name, version or ""), None)
        return 204, {}, b""

    def all_versions(self) -> dict[tuple[str, str], bytes]:
        return self.versions | {(name, etag): content for name, (content, etag) in self.objects.items()}

    def version_listing(self, prefix: str) -> Reply:
        found = sorted(version for version in self.all_versions() if version[0].startswith(prefix))
        rows = "".join(f"<Version><Key>{name}</Key><VersionId>{etag}</VersionId></Version>" for name, etag in found)
        return 200, {}, f"<ListVersionsResult><IsTruncated>false</IsTruncated>{rows}</ListVersionsResult>".encode()

    def get(self, name: str, byte_range: str | None, version: str | None) -> Reply:
        if version and (name, version) in self.versions:
            content, etag = self.versions[name, version], version
        elif name in self.objects and version in (None, self.objects[name].etag):
            content, etag = self.objects[name]
        else:
            return error(404, "NoSuchVersion" if version else "NoSuchKey")
        headers = {"ETag": etag, "x-amz-version-id": etag}
        if not byte_range:
            return 200, headers, content
        first, last = map(int, byte_range.removeprefix("bytes=").split("-"))
        if not (part := content[first : last + 1]):
            return error(416, "InvalidRange")
        return 206, headers | {"Content-Range": f"bytes {first}-{first + len(part) - 1}/{len(content)}"}, part

    def listing(self, query: dict[str, str]) -> Reply:
        prefix, most = query.get("prefix", ""), int(query.get("max-keys", 1000))
        after = query.get("continuation-token", query.get("start-after", ""))
        below = (name.removeprefix(prefix).partition("/") for name in self.objects if name.startswith(prefix))
        names = sorted(name for name in {prefix + first + slash for first, slash, _ in below} if name > after)
        parts = [f"<IsTruncated>{str(len(names) > most).lower()}</IsTruncated>"]
        if len(names) > most:
            parts.append(f"<NextContinuationToken>{escape(names[most - 1])}</NextContinuationToken>")
        for name in names[:most]:
            if name in self.objects:
                size = len(self.objects[name].content)
                parts.append(f"<Contents><Key>{escape(name)}</Key><Size>{size}</Size></Contents>")
            else:
                parts.append(f"<CommonPrefixes><Prefix>{escape(name)}</Prefix></CommonPrefixes>")
        return 200, {}, f"<ListBucketResult>{''.join(parts)}</ListBucketResult>".encode()


class BucketHandler(Handler):
    """One connection."""

    server: Bucket

    def serve(self) -> None:
        bucket, length = self.server, int(self.headers.get("Content-Length", 0))
        body = self.rfile.read(length)
        if bucket.is_away or len(body) < length:
            self.close_connection = True
            self.connection.shutdown(socket.SHUT_RDWR)
            return
        with bucket.lock:
            bucket.requests += 1
            bucket.at_once += 1
            bucket.most_at_once = max(bucket.most_at_once, bucket.at_once)
        time.sleep(bucket.delay)
        with bucket.lock:
            bucket.at_once -= 1
            bucket.last_request = time.monotonic()
            status, headers, content = self.reply(body)
        time.sleep((len(body) + len(content) * (self.command != "HEAD")) / bucket.bytes_per_sec)
        self.answer(status, headers, content)

    def reply(self, body: bytes) -> Reply:
        url = urlsplit(self.path)
        name = unquote(url.path).removeprefix("/ledger").removeprefix("/")
        if refusal := self.server.refuse(name):
            return refusal
        if self.server.is_write_once and self.command in ("PUT", "DELETE") and name in self.server.objects:
            return error(409, "ObjectLockedByBucketPolicy")
        if self.command == "PUT":
            return self.server.put(name, body, self.headers["If-Match"], self.headers["If-None-Match"])
        query = dict(parse_qsl(url.query, keep_blank_values=True))
        if self.command == "DELETE":
            return self.server.delete(name, query.get("versionId"))
        if "versions" in query:
            return self.server.version_listing(query["prefix"])
        if not name:
            return self.server.listing(query)
        return self.server.get(name, self.headers["Range"], query.get("versionId"))

    do_GET = do_HEAD = do_PUT = do_DELETE = serve
