"""A certificate revocation list whose server hides an entry, and is caught.

    SCRIBE_LEDGER_KEY_PROOFS=true scribe-node --data-dir /tmp/revocations &
    python3 revocation_list.py http://127.0.0.1:8001

Writes 1,000 records under ``revoked/``. A relay in this process plays the dishonest server.
"""

import json
import sys
import threading
from base64 import b64decode, b64encode
from contextlib import closing
from hashlib import sha256
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Tuple
from urllib.parse import unquote, urlsplit

from scribe_ledger import Client, VerificationError

LEDGER = sys.argv[1] if len(sys.argv) > 1 else "http://127.0.0.1:8001"
STOLEN, GOOD = "serial-0042", "serial-7777"


def status(ledger: Client, serial: str) -> str:
    """What a relying party concludes about a certificate."""
    try:
        record = ledger.get(f"revoked/{serial}")
    except VerificationError:
        # The error says which check failed, and names a file with the evidence. A client that requires witnesses
        # also gets it when they are down.
        return "the server is caught: its proof is false"
    return f"revoked ({record.text})" if record else "not revoked"


def hide(key: str, path: str, code: int, body: bytes) -> Tuple[int, bytes]:
    """Changes the ledger's response so that the key seems never to have been written."""
    if unquote(path) == f"/api/v1/kv/{key}":
        return 404, b'{"type":"not-found"}'
    if path.startswith("/api/v1/proofs/key/") and code == 200:
        # The key's row in the proof begins with these 10 bytes. Make it the row of another key.
        row, proof = sha256(key.encode()).digest()[:10], json.loads(body)
        for page in (page for run in proof["runs"] for page in run.get("pages", [])):
            page["rows"] = b64encode(b64decode(page["rows"]).replace(row, row[:9] + bytes([row[9] ^ 1]))).decode()
        return code, json.dumps(proof).encode()
    return code, body


class DishonestServer(BaseHTTPRequestHandler):
    """Passes every read on to the ledger, and hides that one certificate is revoked."""

    def do_GET(self) -> None:
        """Answers one read."""
        with closing(HTTPConnection(urlsplit(LEDGER).netloc)) as connection:
            connection.request("GET", self.path)
            response = connection.getresponse()
            code, body = hide(f"revoked/{STOLEN}", self.path, response.status, response.read())
        self.send_response(code)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        """Logs nothing."""


def main() -> None:
    """Revokes certificates, and asks the honest and the dishonest server about them."""
    with Client(LEDGER) as authority:
        authority.batch([(f"revoked/serial-{number:04}", "key compromise") for number in range(1000)])

    with ThreadingHTTPServer(("127.0.0.1", 0), DishonestServer) as relay, TemporaryDirectory() as directory:
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        dishonest, state = f"http://127.0.0.1:{relay.server_port}", Path(directory) / "checkpoint.json"

        print("The honest server, with complete=True:")
        with Client(LEDGER, verify=True, complete=True, state=state) as ledger:
            print(f"  {STOLEN}: {status(ledger, STOLEN)}")
            print(f"  {GOOD}: {status(ledger, GOOD)}")

        # An inclusion proof covers a record that is returned. A 404 has none.
        print("The dishonest server, with verify=True alone:")
        with Client(dishonest, verify=True, state=state) as ledger:
            print(f"  {STOLEN}: {status(ledger, STOLEN)}")

        print("The dishonest server, with complete=True:")
        with Client(dishonest, verify=True, complete=True, state=state) as ledger:
            print(f"  {STOLEN}: {status(ledger, STOLEN)}")
        relay.shutdown()


if __name__ == "__main__":
    main()
