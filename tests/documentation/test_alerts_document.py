"""Tests the commands in docs/operate/monitoring.md against a server with API keys.

``timedatectl`` is tested in ``tests/installed/test_systemd.py``.
"""

import os
from pathlib import Path
from typing import Final

import pytest

from kotoba_server.daemon.dev_cluster import free_ports
from tests.documents import COMMAND_S, ROOT, Shell, typed_in
from tests.process.test_traces import TRACE, Collector, collector
from tests.waiting import eventually

__all__ = ["collector"]

pytestmark = [pytest.mark.process, pytest.mark.slow]

DOCUMENT: Final = ROOT / "docs/operate/monitoring.md"
OPTIONS: Final = "--address=127.0.0.1:8080 --admin-key-file=admin.key --backup-targets=$PWD/backups"
SCRAPE: Final = 'curl -sf -H "Authorization: Bearer $(cat metrics.key)" 127.0.0.1:8080'


def test_every_command_works(collector: type[Collector], tmp_path: Path) -> None:
    (make_key,) = typed_in(DOCUMENT, under="Set up Prometheus")
    *exports, start = typed_in(DOCUMENT, under="Traces")
    *looks, events = typed_in(DOCUMENT, under="Diagnose a problem")
    ready, _ = typed_in(DOCUMENT, under="Alerts")
    assert len(typed_in(DOCUMENT)) == len(exports) + len(looks) + 5, "one is not run here"
    endpoint = os.environ.pop("OTEL_EXPORTER_OTLP_ENDPOINT")
    (tmp_path / "admin.key").write_text("0123456789abcdef" * 4)
    (tmp_path / "backups").mkdir()
    (port,) = free_ports(1)
    with Shell(tmp_path, {8080: port}, partition_count=4, disk_reserve_bytes=0) as shell:
        for command in exports:
            shell.do(command.replace("http://collector:4318", endpoint))
        shell.run(start.replace("...", f"{OPTIONS} &"))
        shell.do_until(ready, '"is_ready":true')
        shell.do("export KOTOBA_KEY_FILE=admin.key")

        shell.do(make_key)
        assert "kotoba_ready 1" in shell.do(f"{SCRAPE}/metrics")
        shell.do(f"{SCRAPE}/v1/status -H 'traceparent: 00-{TRACE}-b7ad6b7169203331-01'")
        eventually(lambda: collector.spans, COMMAND_S, "a span arrives")

        for command in looks:
            shell.do(command)
        shell.run(f"{{ {events}\n}} &")
        shell.do_until("kotoba backup $PWD/backups && cat background.log", "BackupFinished")
