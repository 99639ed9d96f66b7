"""Test server, ``kotoba-cluster test``: one server in this process, with a temporary folder."""

import os
from tempfile import TemporaryDirectory
from typing import Final

from kotoba_server.client_settings import variable_of
from kotoba_server.daemon.serve import serve

__all__ = ["serve_for_tests"]

_DEFAULTS: Final = {
    "partition_count": 1,
    "replication_factor": 1,
    "disk_reserve_bytes": 0,
    "stay_open": True,
    "row_order": "created",
}
"""A ``KOTOBA_*`` variable overrides each of these."""


def serve_for_tests(address: str | None, bolt_address: str, *, insecure: bool) -> None:
    """Serve until Ctrl-C or SIGTERM. No variable can lead it to real data, or into a cluster."""
    defaults = {
        name: value for name, value in _DEFAULTS.items() if not os.environ.get(variable_of(name))
    }
    network = {"address": address, "bolt_address": bolt_address, "insecure": insecure or None}
    with TemporaryDirectory(prefix="kotoba-test-") as folder:
        serve({**defaults, **network, "data_dir": folder, "peers": ()}, is_standalone=True)
