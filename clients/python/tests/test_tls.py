"""Clients of a node that requires mutual TLS."""

import ssl
import subprocess
from pathlib import Path

import pytest
from conftest import Connect
from nodes import PROGRAM, Node

from scribe_ledger import NoAnswer


def test_a_ca_and_a_client_certificate_are_used(connect: Connect, tmp_path: Path) -> None:
    settings = subprocess.check_output([PROGRAM.with_name("scribe"), "certs", "init", tmp_path], text=True)
    (tmp_path / "node.toml").write_text(settings + "require_client_cert = true\n")
    node = Node(tmp_path, "--config", str(tmp_path / "node.toml"))
    try:
        url = node.ready().url.replace("http:", "https:")
        identity = {"cert": tmp_path / "client.pem", "cert_key": tmp_path / "client.key"}
        with pytest.raises(NoAnswer, match="CERTIFICATE_VERIFY_FAILED"):
            connect(url, **identity).put("k", "untrusted server")
        with pytest.raises(NoAnswer):
            connect(url, cacert=tmp_path / "ca.pem", timeout=0.5).put("k", "no certificate")
        assert connect(url, cacert=tmp_path / "ca.pem", verify=True, **identity).put("k", "v").seq == 0
    finally:
        node.stop()


def test_wrong_tls_options_are_refused_at_once(connect: Connect, tmp_path: Path) -> None:
    with pytest.raises(ValueError, match="absent"):
        connect(cacert=tmp_path / "absent")
    with pytest.raises(ValueError, match="needs cert"):
        connect(cert_key="key")
    with pytest.raises(ValueError, match="not both"):
        connect(cacert="ca", ssl_context=ssl.create_default_context())
