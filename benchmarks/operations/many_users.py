"""Many-users benchmark: the CPU time of the operations that compare everybody's rights.

Each user has its own combination of roles, which is the worst case: rights are resolved once for
each combination. The larger size is the most users that a cluster may have.
"""

import tempfile
from collections.abc import Iterator
from datetime import UTC, datetime
from itertools import combinations, islice
from secrets import token_urlsafe
from typing import Annotated, Final

import typer

from benchmarks.harness import imports
from benchmarks.harness.command import print_columns, say
from cluster_core.catalog.credentials import USERS_MAX
from kotoba_client import Client
from kotoba_server.daemon.dev_cluster import LocalCluster

_ROLES: Final = [f"role{number}" for number in range(20)]
_KEY: Final = token_urlsafe(32)


def _accounts(users: int) -> Iterator[str]:
    yield from ("CREATE DATABASE blue", "CREATE DATABASE green")
    yield "CREATE ALIAS live FOR DATABASE blue"
    for role in _ROLES:
        yield f"CREATE ROLE {role} AS COPY OF editor"
        yield f"DENY READ {{{role}}} ON GRAPHS blue, green NODES Item TO {role}"
    for number, roles in enumerate(islice(combinations(_ROLES, 3), users)):
        yield f"CREATE USER user{number} SET PASSWORD 'correct-horse'"
        yield f"GRANT ROLES {', '.join(roles)} TO user{number}"


def _cpu_s_of(cluster: LocalCluster, *arguments: str) -> float:
    """Run a command of ``kotoba``, and return the server's CPU time."""
    return imports.measure(cluster, f"--key-file={cluster.folder / 'key'}", *arguments).nodes_s


def _secured(backups: str) -> LocalCluster:
    options = {"partition_count": 1, "backup_targets": backups}
    cluster = LocalCluster(1, options=options, variables={"KOTOBA_ADMIN_KEY": _KEY})
    (cluster.folder / "key").write_text(_KEY)
    return cluster


def measure(users: int, backups: str) -> Iterator[tuple[str, float]]:
    """Yield each step with the CPU seconds of its server."""
    with _secured(backups) as source:
        source.wait_ready()
        with Client(*source.urls, api_key=_KEY) as client:
            for command in _accounts(users):
                client.cypher(command)
        _cpu_s_of(source, "backup", backups)
        past = datetime.now(UTC).isoformat(timespec="milliseconds")
        for step, command in {
            "A revocation, for comparison": f"REVOKE WRITE ON GRAPH * FROM {_ROLES[0]}",
            "Switching an alias": "ALTER ALIAS live SET DATABASE TARGET green",
        }.items():
            yield step, _cpu_s_of(source, "cypher", command)
        _cpu_s_of(source, "backup", backups)
    with _secured(backups) as target:
        target.wait_ready()
        restore = "restore", backups, "--as-of", past, "--with-keys", "--forget-keys"
        yield "Restoring to before the revocation", _cpu_s_of(target, *restore)


def main(
    *,
    users: Annotated[
        int, typer.Option(min=1, max=USERS_MAX // 10, help="The larger size is ten times this.")
    ] = USERS_MAX // 10,
) -> None:
    """Measure the switch of an alias, and a restore that applies later revocations."""
    columns = {}
    for count in (users, 10 * users):
        say(f"with {count:,} users")
        with tempfile.TemporaryDirectory(prefix="kotoba-bench-") as backups:
            columns[f"{count:,} users"] = dict(measure(count, backups))
    print_columns("CPU, s", columns)
