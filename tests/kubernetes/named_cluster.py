"""A temporary namespace in the cluster that ``KOTOBA_TEST_KUBE_CONTEXT`` names.

Commands get a kubeconfig with only that context, so none can reach the user's current one.
"""

import json
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final
from uuid import uuid4

from tests.kubernetes.shell import Shell
from tests.prerequisites import missing, require

__all__ = ["WITHIN_S", "private_kubeconfig", "required_variable", "temporary_namespace"]

WITHIN_S: Final = 600.0


def required_variable(name: str) -> str:
    return os.environ.get(name) or missing("pods", f"{name} is not set")


def private_kubeconfig(folder: Path, namespace: str) -> Path:
    context = required_variable("KOTOBA_TEST_KUBE_CONTEXT")
    require("pods", "helm", "kubectl")
    options = (f"--context={context}", "--minify", "--flatten", "--output=json")
    config = json.loads(subprocess.check_output(["kubectl", "config", "view", *options]))
    (entry,) = config["contexts"]
    entry["context"]["namespace"] = namespace
    path = folder / "kubeconfig"
    path.touch(0o600)
    path.write_text(json.dumps(config))
    return path


@contextmanager
def temporary_namespace(folder: Path) -> Iterator[Shell]:
    """Yield a shell in a new namespace, which enforces the restricted Pod Security profile."""
    name = f"kotoba-test-{uuid4().hex[:8]}"
    shell = Shell(folder, private_kubeconfig(folder, name), WITHIN_S)
    shell.do(f"kubectl create namespace {name}")
    try:
        shell.do(f"kubectl label namespace {name} pod-security.kubernetes.io/enforce=restricted")
        yield shell
    finally:
        shell.do(f"kubectl delete namespace {name}")
