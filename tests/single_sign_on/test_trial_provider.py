"""Tests the manual's command that starts a provider for a trial."""

import os
import subprocess
import sys

import httpx
import pytest

from kotoba_server.daemon.dev_cluster import free_run
from kotoba_server.settings.oidc import read_oidc_file
from tests.documents import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.full, pytest.mark.process, pytest.mark.timeout(900)]


def test_the_command_writes_the_settings_of_a_running_provider(tmp_path):
    file = tmp_path / "oidc.conf"
    command = [sys.executable, "-m", "tests.single_sign_on.provider", file, f"--port={free_run(1)}"]
    environment = os.environ | {"TMPDIR": str(tmp_path)}
    with subprocess.Popen(
        command, cwd=ROOT, env=environment, stdout=subprocess.PIPE, text=True
    ) as trial:
        try:
            assert any(line.startswith("Accounts: ada (admin)") for line in trial.stdout)
            [settings] = read_oidc_file(file)
            metadata = httpx.get(settings.well_known_discovery_uri, timeout=60).json()
            assert metadata["code_challenge_methods_supported"] == ["S256"]
        finally:
            trial.terminate()
