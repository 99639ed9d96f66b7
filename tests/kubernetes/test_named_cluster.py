"""The tests in pods never get the user's current context."""

import json
import subprocess

import pytest

from tests.kubernetes.named_cluster import private_kubeconfig
from tests.prerequisites import require


@pytest.fixture(autouse=True)
def two_contexts(tmp_path, monkeypatch):
    names = ("production", "trial")
    config = {
        "clusters": [{"name": name, "cluster": {"server": f"{name}.invalid"}} for name in names],
        "contexts": [{"name": name, "context": {"cluster": name}} for name in names],
        "current-context": "production",
    }
    (tmp_path / "config").write_text(json.dumps(config))
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "config"))


def test_no_context_is_used_by_default(tmp_path, monkeypatch):
    monkeypatch.setenv("WAIVE", "")
    monkeypatch.setenv("KOTOBA_TEST_KUBE_CONTEXT", "")
    with pytest.raises(pytest.fail.Exception, match="KOTOBA_TEST_KUBE_CONTEXT is not set"):
        private_kubeconfig(tmp_path, "test")


@pytest.mark.full
def test_only_the_named_context_is_copied(tmp_path, monkeypatch):
    require("kubernetes", "helm", "kubectl")
    monkeypatch.setenv("KOTOBA_TEST_KUBE_CONTEXT", "trial")
    copied = private_kubeconfig(tmp_path, "test").read_text()
    assert json.loads(copied)["current-context"] == "trial"
    assert "production" not in copied

    monkeypatch.setenv("KOTOBA_TEST_KUBE_CONTEXT", "misspelt")
    with pytest.raises(subprocess.CalledProcessError):
        private_kubeconfig(tmp_path, "test")
