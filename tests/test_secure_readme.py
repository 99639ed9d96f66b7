"""Tests the README section *Secure in two minutes* on local addresses."""

from __future__ import annotations

import re
import shlex
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Final

import httpx
import pytest

from kotoba_server.daemon.dev_cluster import free_ports
from tests.documents import blocks_of
from tests.test_readme import README

pytestmark = pytest.mark.process

BIN: Final = Path(sys.executable).parent
READY_S: Final = 60.0


def run(command: str, folder: Path) -> str:
    program, *arguments = shlex.split(command)
    done = subprocess.run(
        [BIN / program, *arguments],
        cwd=folder,
        capture_output=True,
        text=True,
        timeout=60,
        check=True,
    )
    return done.stdout


def wait_until_ready(url: str, authority: Path) -> None:
    deadline = time.monotonic() + READY_S
    while True:
        try:
            if httpx.get(f"{url}/readyz", verify=str(authority), trust_env=False).is_success:
                return
        except httpx.TransportError:
            pass
        assert time.monotonic() < deadline, f"{url} is not ready"
        time.sleep(0.1)


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:`verify=<str>` is deprecated:DeprecationWarning")
def test_its_commands_make_a_cluster_that_wants_keys(tmp_path: Path) -> None:
    public, internal = free_ports(2)
    text = "".join(blocks_of(README, "sh")).replace("10.0.0.", "127.0.0.")
    make_key, certs, *asking = text.replace(":8080", f":{public}").splitlines()
    subprocess.run(make_key, cwd=tmp_path, shell=True, check=True)
    printed = run(certs, tmp_path).replace("\\\n", " ")
    printed = printed.replace(":8080", f":{public}").replace(":7080", f":{internal}")
    start = re.findall(r"^kotoba-cluster .*", printed, re.MULTILINE)
    assert len(start) == 3
    with ExitStack() as nodes:
        for command in start:
            program, *options = shlex.split(command)
            node = subprocess.Popen(
                [BIN / program, *options, "--admin-key-file=admin.key", "--partition-count=8"],
                cwd=tmp_path,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
            )
            nodes.callback(node.wait)
            nodes.callback(node.terminate)
        for number in (1, 2, 3):
            wait_until_ready(f"https://127.0.0.{number}:{public}", tmp_path / "certs" / "ca.crt")
        key, status = (run(command, tmp_path) for command in asking)
        assert key.startswith("kotoba_")
        assert status.startswith("healthy")
        with pytest.raises(subprocess.CalledProcessError):
            run(asking[1].replace("--key-file admin.key ", ""), tmp_path)
