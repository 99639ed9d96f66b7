"""Tests the commands in docs/operate/tls.md at the documented addresses."""

import json
import re
from pathlib import Path
from typing import Final

import pytest

from tests.documents import ROOT, typed_in
from tests.machine import HOSTS, connect_driver, machine, wait_until_ready

pytestmark = [pytest.mark.process, pytest.mark.slow]

DOCUMENT: Final = ROOT / "docs/operate/tls.md"
PRINTED_COMMAND: Final = re.compile(r"^kotoba(?:.*\\\n)*.*", re.MULTILINE)
SHOWN_CERTIFICATE: Final = "openssl s_client -connect 10.0.0.1:8080 </dev/null"


def test_servers_start_as_documented_serve_requests_and_reload_a_certificate(
    tmp_path: Path,
) -> None:
    make_key, certs, start, status, create_key, curl, renew = typed_in(DOCUMENT)
    with machine(tmp_path, partition_count=4) as shell:
        shell.do(make_key)
        printed = shell.do(certs)
        *starts, printed_status = PRINTED_COMMAND.findall(printed)
        assert (starts[0], printed_status) == (start, status)
        assert make_key in printed
        for command in starts:
            shell.run(f"{command} &")
        wait_until_ready(shell, *(f"{host}:8080" for host in HOSTS))
        shell.do_until(f"{status} | grep ^healthy")
        assert shell.do(create_key).count("kotoba_") == 1
        assert "key" in shell.do(f"! {status.replace('--key-file=admin.key ', '')}")
        assert json.loads(shell.do(curl))["node_id"] == "node1"
        connect_driver(shell, HOSTS[0])

        certificate = tmp_path / "certs/node1.crt"
        before = certificate.read_text()
        shell.do(renew)
        assert certificate.read_text() != before
        shell.do_until(SHOWN_CERTIFICATE, certificate.read_text())
        shell.do(status)
