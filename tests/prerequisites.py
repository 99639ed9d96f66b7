"""Prerequisites of tests: what a machine must offer, because make cannot install it.

A test whose prerequisite is missing fails, so that a run cannot pass by testing nothing. The
variable ``WAIVE`` lists the prerequisites that may be missing, as in ``make test-slow WAIVE=root``.
Their tests are skipped instead. Any other skip is a failure (``conftest.py``).
"""

import os
import shutil
from typing import Final, NoReturn

import pytest

__all__ = ["PREREQUISITES", "WAIVED", "missing", "require", "waived"]

PREREQUISITES: Final = {
    "actionlint": "actionlint, which checks the workflow file",
    "cgroup": "the right to create a memory cgroup inside its own",
    "chromium": "Chromium",
    "docker": "a Docker engine with Compose",
    "fish": "the fish shell",
    "git-history": "a clone with the commit of the previous release",
    "go": "Go 1.27, and Debian's golang-gopkg-validator.v2-dev",
    "grafana": "the real image of Grafana",
    "java": "JDK 25, and Debian's libjakarta-annotation-api-java",
    "kubernetes": "helm, kubectl, kube-apiserver, kube-controller-manager and etcd",
    "linux": "Linux, for /proc",
    "logrotate": "logrotate",
    "maven": "Maven 3.10 and JDK 25",
    "nginx": "nginx, with its stream module",
    "pods": "a Kubernetes cluster for tests and two images, as in tests/README.md",
    "prometheus": "Prometheus, with promtool",
    "root": "root, with mount, unshare and ip",
    "system-python": "Python 3.14 with venv, as python3.14 on the PATH of the system",
    "systemd": "systemd, with systemd-nspawn and dbus",
    "tck": "the openCypher TCK, in the folder that TCK names",
    "wrk": "the load generator wrk",
    "zsh": "the Z shell",
}
"""By the name that waives each. The Makefile checks ``tck``."""

WAIVED: Final = "waived: "
"""Starts the reason of every skip that is allowed."""


def waived() -> set[str]:
    names = set(os.environ.get("WAIVE", "").replace(",", " ").split())
    if unknown := sorted(names - PREREQUISITES.keys()):
        raise pytest.UsageError(
            f"WAIVE names {', '.join(unknown)}; the prerequisites are {', '.join(PREREQUISITES)}"
        )
    return names


def missing(name: str, cause: str = "") -> NoReturn:
    """End the test for lack of a prerequisite: skip it if that is waived, and otherwise fail."""
    needs = f"needs {PREREQUISITES[name]}" + (f" ({cause.strip()})" if cause else "")
    if name in waived():
        pytest.skip(f"{WAIVED}{needs}")
    pytest.fail(f"{needs}; to run without it, set WAIVE={name}", pytrace=False)


def require(name: str, *programs: str) -> None:
    """Require ``programs`` on the PATH; by default, the program called ``name``."""
    for program in programs or (name,):
        if shutil.which(program) is None:
            missing(name, f"{program} is not on the PATH")
