"""Quorum-loss recovery command, ``kotoba-cluster recover``.

:mod:`cluster_core.jobs.disaster_recovery` explains why the procedure is safe. This module shows the
consequences and asks for confirmation before anything changes.
"""

import asyncio
import sys
import time
from collections.abc import AsyncIterator, Coroutine, Iterable, Iterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import msgspec
from rich.table import Table
from rich.text import Text

from cluster_core.common.hlc import first_of_ms, rfc3339
from cluster_core.common.ports import Engine
from cluster_core.common.types import Timestamp
from cluster_core.common.versioning.data_format import has_data
from cluster_core.common.wire import UNREADABLE
from cluster_core.errors import FolderInUse, KotobaError, StorageFailed
from cluster_core.jobs.disaster_recovery import (
    FORMAT,
    PartitionPlan,
    RecoveryPlan,
    StoreInspection,
    inspect,
    plan,
    rewrite,
)
from cluster_core.migrations import needs_migration
from cluster_core.storage.sidecar import IDENTITY_COPY
from kotoba_server.cli.commands.client import console, print_json
from kotoba_server.cli.commands.salvage import recoverable_store
from kotoba_server.command_errors import CommandFailed, warn
from kotoba_server.connection.single_request import listens_at
from kotoba_server.private_files import give_to_owner, write_privately

__all__ = ["apply_plan", "inspect_node", "make_plan", "recover"]


def recover(data_dir: Path, *, yes: bool, as_json: bool) -> None:
    """Inspect, plan and apply in one step, for a single surviving server."""
    _run(_recover(data_dir, yes=yes, as_json=as_json))


async def _recover(data_dir: Path, *, yes: bool, as_json: bool) -> None:
    async with _store(data_dir) as engine:
        recovery_plan = await _planned([await inspect(engine, _now())])
        _show(recovery_plan, as_json=as_json)
        if _confirm(yes=yes, as_json=as_json):
            await rewrite(engine, recovery_plan)
            if not as_json:
                _print_next_steps(recovery_plan)


def inspect_node(data_dir: Path) -> None:
    """Print the inspection that :func:`make_plan` reads."""

    async def look() -> StoreInspection:
        async with _store(data_dir) as engine:
            return await inspect(engine, _now())

    print(msgspec.json.encode(_run(look())).decode())


def make_plan(files: Sequence[Path], out: Path, *, yes: bool, as_json: bool) -> None:
    """Write the plan that :func:`apply_plan` reads."""
    recovery_plan = _run(_planned([_read(file, StoreInspection) for file in files]))
    _show(recovery_plan, as_json=as_json)
    if not _confirm(yes=yes, as_json=as_json):
        return
    write_privately()
    try:
        out.write_bytes(msgspec.json.encode(recovery_plan))
    except OSError as error:
        raise CommandFailed(f"--out: cannot write {out}: {error.strerror}", exit_code=2) from None
    if not as_json:
        names = ", ".join(member.node_id for member in recovery_plan.initial_cluster.members)
        console().print(f"\nnothing has changed yet: apply {out} at each of {names}")


def apply_plan(file: Path, data_dir: Path) -> None:
    """Apply a plan to one server's data folder."""
    recovery_plan = _read(file, RecoveryPlan)

    async def carry_out() -> bool:
        async with _store(data_dir) as engine:
            return await rewrite(engine, recovery_plan)

    if _run(carry_out()):
        _print_next_steps(recovery_plan)
    else:
        console().print("this was done before: start the server as usual")


# Stores and files


def _run[T](work: Coroutine[Any, Any, T]) -> T:
    try:
        return asyncio.run(work)
    except KotobaError as error:
        raise CommandFailed(str(error)) from None


@asynccontextmanager
async def _store(data_dir: Path) -> AsyncIterator[Engine]:
    """Open a store. Raises CommandFailed if there is none, or if a server is using it."""
    if not has_data(data_dir) and not (data_dir / IDENTITY_COPY).exists():
        raise CommandFailed(f"--data-dir: there is no data of a server in {data_dir}", exit_code=2)
    write_privately()
    try:
        if needs_migration(data_dir):
            raise CommandFailed(
                f"the data folder {data_dir} has format 1: start the server on it once, which "
                "migrates it even without its peers, stop it, and run this command again"
            )
        async with recoverable_store(data_dir) as engine:
            yield engine
    except StorageFailed as error:
        runs = isinstance(error, FolderInUse)
        raise CommandFailed(f"{error}{'; stop the server first' if runs else ''}") from None
    finally:
        give_to_owner(data_dir)  # a failed open also creates files


def _now() -> Timestamp:
    return first_of_ms(int(time.time() * 1000))


class _Versioned(msgspec.Struct):
    format: int


def _read[T](file: Path, kind: type[T]) -> T:
    """Read an inspection or a plan. Raises CommandFailed."""
    try:
        data = file.read_bytes()
        found = msgspec.json.decode(data, type=_Versioned).format
        if found == FORMAT:
            return msgspec.json.decode(data, type=kind)
    except OSError as error:
        raise CommandFailed(f"cannot read {file}: {error.strerror}", exit_code=2) from None
    except UNREADABLE:
        wanted = "plan prints to --out" if kind is RecoveryPlan else "inspect prints"
        raise CommandFailed(f"{file} is not what recover {wanted}", exit_code=2) from None
    raise CommandFailed(
        f"{file} has format {found}, and this program reads format {FORMAT}: use the same version "
        "for all steps",
        exit_code=2,
    )


# Planning


async def _planned(inspections: Sequence[StoreInspection]) -> RecoveryPlan:
    """Make the plan. Raises CommandFailed if a server that it gives up still responds."""
    recovery_plan = plan(inspections)
    alive = await asyncio.gather(
        *(asyncio.to_thread(listens_at, one.address) for one in recovery_plan.gone)
    )
    for one, answers in zip(recovery_plan.gone, alive, strict=True):
        if answers:
            raise CommandFailed(
                f"{one.name} is not lost, because a server responds at {one.address}: start this "
                f"server as usual, so that they go on together; or stop {one.name} first"
            )
    return recovery_plan


# Output and confirmation


def _confirm(*, yes: bool, as_json: bool) -> bool:
    """Ask for confirmation; with ``as_json``, return ``yes``. Raises CommandFailed on a refusal."""
    if yes or as_json:
        return yes
    if not sys.stdin.isatty():
        raise CommandFailed(
            "nothing was changed, because stdin is not a terminal: add --yes to go on"
        )
    if console().input("\ntype yes to go on: ").strip() != "yes":
        raise CommandFailed("nothing was changed")
    return True


def _show(recovery_plan: RecoveryPlan, *, as_json: bool) -> None:
    if as_json:
        print_json(_document(recovery_plan))
        for line in _warnings(recovery_plan):
            warn(line)
        return
    out = console()
    names = ", ".join(member.node_id for member in recovery_plan.initial_cluster.members)
    if recovery_plan.gone:
        out.print(f"{names} will be a new cluster, and these servers are given up permanently:\n")
        for one in recovery_plan.gone:
            out.print(f"  {one.name}  {one.address}")
        out.print(
            "\nThey must never run again on the disks that they had: together they would go on as "
            "the old cluster.\n"
        )
    else:
        out.print(f"{names} will continue as a new cluster.\n")
    out.print(_table(recovery_plan.partitions))
    for line in _warnings(recovery_plan):
        out.print(f"\n{line}")


def _warnings(recovery_plan: RecoveryPlan) -> Iterator[str]:
    if any(one.loss != "nothing" for one in recovery_plan.partitions):
        yield (
            "Part of a transaction or an edge may be lost; writes that were refused may be there."
        )
    if recovery_plan.decisions != "nothing":
        yield "API keys, users and indexes may be lost. A cluster without keys or users is open."
    if recovery_plan.orphans:
        yield (
            f"The catalog has lost the databases of {recovery_plan.orphans:,} surviving "
            "partitions. They will be deleted: restore those databases from a backup."
        )
    if recovery_plan.decisions != "nothing":
        yield (
            "API keys that were revoked lately may let people in again: look at `kotoba keys list`."
        )
        yield "So may dropped users, old passwords and revoked grants: look at SHOW USERS."


def _table(partitions: Iterable[PartitionPlan]) -> Table:
    """Build the table, with one row for partitions with the same outcome."""
    rows: dict[tuple[str, str, str, bool], list[PartitionPlan]] = {}
    for one in partitions:
        rows.setdefault((one.database, one.node, one.loss, one.differs), []).append(one)
    table = Table(box=None, header_style="bold", padding=(0, 2, 0, 0))
    for name in ("database", "partitions", "go on at", "what may be lost"):
        table.add_column(name, overflow="fold")
    for (database, node, _, _), alike in rows.items():
        table.add_row(database, _ranges([one.partition for one in alike]), node, _loss(alike))
    return table


def _loss(alike: Sequence[PartitionPlan]) -> Text:
    first = alike[0]
    if first.loss == "nothing":
        said = Text("nothing", "green")
    elif first.loss == "everything":
        said = Text("everything: nothing is left, and they begin empty", "red")
    else:
        since = min(one.written_at for one in alike)
        said = Text(f"what was written after {rfc3339(since)}" if since else "any write", "yellow")
        if first.loss == "damaged parts":
            said = Text("records in unreadable blocks, and ", "red") + said
    return said if not first.differs else said + Text("; this copy differed from others", "red")


def _ranges(numbers: Sequence[int]) -> str:
    """Format ascending numbers as ranges, such as ``0-3, 7``."""
    found: list[list[int]] = []
    for number in numbers:
        if found and found[-1][-1] == number - 1:
            found[-1][1:] = [number]
        else:
            found.append([number])
    return ", ".join("-".join(map(str, one)) for one in found)


def _document(recovery_plan: RecoveryPlan) -> dict[str, Any]:
    """Return the plan for ``--json``."""
    return {
        "cluster_id": recovery_plan.initial_cluster.cluster_id,
        "replaces": recovery_plan.replaces,
        "nodes": [member.node_id for member in recovery_plan.initial_cluster.members],
        "given_up": [{"node_id": one.name, "address": one.address} for one in recovery_plan.gone],
        "decisions_lost": recovery_plan.decisions,
        "orphans": recovery_plan.orphans,
        "partitions": [
            {
                "database": one.database,
                "partition": one.partition,
                "node_id": one.node,
                "learners": one.learners,
                "lost": one.loss,
                "written_at": rfc3339(one.written_at) if one.written_at else None,
                "differs": one.differs,
            }
            for one in recovery_plan.partitions
        ],
    }


def _print_next_steps(recovery_plan: RecoveryPlan) -> None:
    cluster = recovery_plan.initial_cluster
    (first, *_) = cluster.members
    console().print(
        f"\nthis server belongs to cluster {cluster.cluster_id[:12]} now: start it as usual. "
        "New servers join when they start with empty folders and "
        f"--peers={first.address_for_peers}"
    )
