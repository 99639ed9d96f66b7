"""Restore and bulk load requests: start, show status, force past an obstacle, and give up.

The client of a bulk load also sends the segments and signals the end. Every request is safe to
retry after a lost response.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from typing import Final, Literal

import msgspec
from msgspec.structs import replace

from cluster_core.catalog.credential_table import CredentialTable
from cluster_core.catalog.credentials import NO_ACCOUNTS, ApiKey, id_of
from cluster_core.catalog.indexes import path_of, require_kinds, require_room_for
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.common.config import ClusterConfig
from cluster_core.common.hlc import AHEAD_MS_MAX, HybridClock, first_of_ms, parse_timestamp, rfc3339
from cluster_core.common.ports import Engine
from cluster_core.common.status import Obstacle, RestoreStatus
from cluster_core.common.types import Digest, NodeId, Timestamp
from cluster_core.errors import (
    AlreadyExists,
    BackupDamaged,
    InvalidRequest,
    KotobaError,
    NotFound,
    Unavailable,
)
from cluster_core.graph.indexes.definitions import (
    IndexDefinition,
    IndexState,
    is_extended_constraint,
    target_of,
)
from cluster_core.graph.model.values import invalid
from cluster_core.jobs.archive.chains import Chain
from cluster_core.jobs.archive.manifests import ArchivedKey
from cluster_core.jobs.archive.targets import Targets, canonical
from cluster_core.jobs.ingest.driver import IngestDriver, chain_in, give_up
from cluster_core.jobs.ingest.job import JOB, IngestJob, decode_job, encode_job, sum_bytes
from cluster_core.jobs.ingest.partitions import IngestPartitions
from cluster_core.jobs.ingest.segment_loader import SegmentLoader
from cluster_core.jobs.ingest.verifier import IngestVerifier
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.replication.methods import EMPTY, Method
from cluster_core.replication.router import Router, confirm

__all__ = ["INITIAL_PATTERN", "Restores", "begun", "given_up", "newest_job"]

INITIAL_PATTERN: Final = r"^[A-Za-z0-9._-]{1,64}$"

JOB_BYTES_MAX: Final = 1 << 20
"""The job is written to the meta log every second. A thousand API keys take a sixth of this."""

INDEX_BYTES_MAX: Final = 256
"""The job may be larger by this much for each index, which typically takes 60 bytes."""

_NEVER: Final = "this cluster was never restored"


class _RestoreCommand(msgspec.Struct, array_like=True, frozen=True):
    """A change to the current job: give up, finish (with ``initial`` and ``total``) or force."""

    what: Literal["give_up", "finish", "damaged", "differs", "waiting"]
    initial: str = ""
    total: Digest = b""


_BEGIN: Final = Method("restore.begin", IngestJob, IngestJob)
_JOB: Final = Method("restore.job", EMPTY, IngestJob)
_CHANGE: Final = Method("restore.change", _RestoreCommand, IngestJob)


class Restores:
    """The restore and bulk load service of a server. Composes the parts of this package."""

    def __init__(
        self,
        meta: MetaGroup,
        router: Router,
        engine: Engine,
        clock: HybridClock,
        config: ClusterConfig,
        *,
        targets: Targets,
        credentials: CredentialTable,
        on_change: Callable[[IngestJob], None],
    ) -> None:
        self._meta = meta
        self._cluster_version = router.cluster_version
        self._partition_count = router.partitions.count
        self._clock = clock
        self._config = config
        self._targets = targets
        self._credentials = credentials
        self.partitions = IngestPartitions(router, clock)
        self.pages = SegmentLoader(self.partitions, router.rpc, targets, config)
        self.driver = IngestDriver(
            meta,
            self.partitions,
            self.pages,
            IngestVerifier(self.partitions, engine),
            targets=targets,
            credentials=credentials,
            clock=clock,
            on_change=on_change,
        )
        meta.serve(_BEGIN, self._serve_begin)
        meta.serve(_JOB, self._serve_job)
        meta.serve(_CHANGE, self._serve_change)

    # Beginning.

    async def restore(
        self,
        target: str,
        *,
        cluster: str | None,
        as_of: Timestamp | None,
        with_keys: bool,
        forget_keys: bool,
        deadline: Callable[[], float],
    ) -> RestoreStatus:
        """Start a restore. ``deadline`` is called after the target, which may be slow, responds."""
        chain = await chain_in(self._targets, target, cluster, as_of)
        self._require_fit(chain)
        last = chain.backups[-1]
        if with_keys and last.accounts != NO_ACCOUNTS:
            self._credentials.require_accounts()
        is_alike = last.partition_count == self._partition_count
        is_open = self._credentials.principals(may_be_old=True).is_open
        are_found = is_alike and (with_keys if last.api_keys or last.accounts.users else is_open)
        expire = chain.as_of + first_of_ms(self._config.replication.dedupe_retention_ms)
        job = IngestJob(
            as_of=chain.as_of,
            target=canonical(target),
            cluster=last.span.cluster,
            indexes=tuple(
                IndexDefinition(
                    0,
                    one.label,
                    one.property,
                    IndexState.BUILDING,
                    0,
                    one.unique,
                    one.name,
                    one.for_relationships,
                    kind=one.kind,
                    composite=one.composite,
                    property_type=one.property_type,
                    search=one.search,
                )
                for one in last.indexes
            ),
            api_keys=tuple(map(_api_key, last.api_keys)) if with_keys else (),
            accounts=last.accounts if with_keys else NO_ACCOUNTS,
            keeps_keys=is_alike and not forget_keys,
            wait_until=0 if are_found or forget_keys else expire,
        )
        for_indexes = INDEX_BYTES_MAX * min(len(job.indexes), self._config.limits.indexes_max)
        if len(encode_job(job)) > JOB_BYTES_MAX + for_indexes:
            raise BackupDamaged(
                "backup.json names more indexes or API keys than a cluster can have"
            )
        return await self._begin(job, deadline())

    def _require_fit(self, chain: Chain) -> None:
        had, has = chain.backups[-1].partition_count, self._partition_count
        if has % had:
            raise InvalidRequest(
                f"the backup has {had} partitions and this cluster has {has}: create a cluster "
                f"with --partition-count {had}, or a multiple of it"
            )
        if self._clock.ahead(chain.as_of) > first_of_ms(AHEAD_MS_MAX):
            raise InvalidRequest(
                f"the backup is from {rfc3339(chain.as_of)}, which is in the future: correct the "
                "clocks of this cluster"
            )

    async def load(self, initial: str, deadline: float) -> RestoreStatus:
        """Start a bulk load."""
        if not re.fullmatch(INITIAL_PATTERN, initial):
            why = "must be 1 to 64 letters, digits, dots, hyphens or underscores"
            raise invalid([{"where": "initial", "why": why}])
        return await self._begin(IngestJob(as_of=0, initial=initial), deadline)

    async def _begin(self, job: IngestJob, deadline: float) -> RestoreStatus:
        return (await self._meta.ask(_BEGIN, job, deadline)).status()

    async def _serve_begin(self, peer: NodeId, request: IngestJob) -> IngestJob:
        """Check emptiness first, so that a cluster in use never starts refusing writes."""
        if request.indexes:
            indexes = (*self._meta.leading()[1].definitions.values(), *request.indexes)
            count = len(set(map(target_of, indexes)))
            require_kinds(request.indexes, self._cluster_version())
            require_room_for(count, self._config.limits, self._cluster_version())
        before = newest_job(self._meta.leading()[1])
        if before is None or before.is_over:
            await self.partitions.require_empty()
        return await self._change(lambda *seen: begun(request, *seen))

    # While it is under way.

    def known(self) -> RestoreStatus | None:
        """Return the locally applied status, which may be stale."""
        job = self.driver.applied()
        return None if job is None else job.status()

    async def status(self, deadline: float) -> RestoreStatus:
        return (await self._meta.ask(_JOB, None, deadline)).status()

    async def insist(self, state: Obstacle, deadline: float) -> RestoreStatus:
        return (await self._meta.ask(_CHANGE, _RestoreCommand(state), deadline)).status()

    async def give_up(self, deadline: float) -> RestoreStatus:
        return (await self._meta.ask(_CHANGE, _RestoreCommand("give_up"), deadline)).status()

    async def add_page(self, initial: str, packed: bytes, deadline: float) -> int:
        """Load one segment and return its row count once the partitions have it."""
        job = await self._meta.ask(_JOB, None, deadline)
        _require_loading(job, initial)
        return await self.pages.load_firsts(packed, job.turn, job.as_of)

    async def finish(self, initial: str, total: int, deadline: float) -> RestoreStatus:
        command = _RestoreCommand("finish", initial, sum_bytes(total))
        return (await self._meta.ask(_CHANGE, command, deadline)).status()

    async def _serve_job(self, peer: NodeId, request: None) -> IngestJob:
        replica, evaluation = self._meta.leading()
        job = newest_job(evaluation)
        await confirm(replica)
        if job is None:
            raise NotFound(_NEVER)
        return job

    async def _serve_change(self, peer: NodeId, request: _RestoreCommand) -> IngestJob:

        def changed(job: IngestJob | None, evaluation: Evaluation, draft: Draft) -> IngestJob:
            if job is None:
                raise NotFound(_NEVER)
            match request.what:
                case "give_up":
                    return given_up(job, evaluation, draft)
                case "finish":
                    return _finished(job, request, self._partition_count)
                case obstacle:
                    return _forced(job, obstacle)

        return await self._change(changed)

    async def _change(
        self, change: Callable[[IngestJob | None, Evaluation, Draft], IngestJob]
    ) -> IngestJob:
        """Commit a job change. ``change`` may write to the draft only if it changes the job."""
        replica, evaluation = self._meta.leading()
        before, draft = newest_job(evaluation), self._meta.draft(replica)
        try:
            job = change(before, evaluation, draft)
        except KotobaError:
            await confirm(replica)
            raise
        if job == before:
            await confirm(replica)
        else:
            draft.put(evaluation.state_key(JOB), encode_job(job))
            await self._meta.propose(replica, draft)
        return job


def newest_job(evaluation: Evaluation) -> IngestJob | None:
    value = evaluation.plain(evaluation.state_key(JOB))
    return None if value is None else decode_job(value)


def begun(
    asked: IngestJob, before: IngestJob | None, evaluation: Evaluation, draft: Draft
) -> IngestJob:
    if before is not None and not before.is_over:
        is_same = (before.target, before.initial) == (asked.target, asked.initial)
        if is_same and asked.as_of in (0, before.as_of) and before.state != "emptying":
            return before
        raise AlreadyExists(
            "another restore is under way: kotoba restore --watch shows it, --give-up ends it"
        )
    if evaluation.mode.name != "open":
        raise evaluation.mode.refusal()
    alive = [one for one in evaluation.definitions.values() if one.state < IndexState.DROPPING]
    _require_compatible(alive, asked.indexes)
    if asked.initial and any(map(is_extended_constraint, alive)):
        raise InvalidRequest(
            "a bulk load enforces no constraint but the uniqueness of nodes: create the other "
            "constraints after the load, or import without --bulk"
        )
    mode, now = evaluation.mode.next("restoring"), draft.timestamp
    draft.enter(mode)
    return replace(asked, turn=mode.turn, began=now, as_of=asked.as_of or now)


def _require_compatible(
    existing: Iterable[IndexDefinition], restored: Iterable[IndexDefinition]
) -> None:
    """Refuse a restore in which an existing constraint would displace a different one."""
    rules = {target_of(one): (one.kind, one.property_type) for one in restored}
    for one in existing:
        rule = one.kind, one.property_type
        if rules.get(target_of(one), rule) != rule:
            raise InvalidRequest(
                f"the backup has a different constraint on {path_of(one)}: drop the one of this "
                "cluster, and restore again"
            )


def _forced(job: IngestJob, seen: Obstacle) -> IngestJob:
    """Force the job past the obstacle that the operator has seen, and no other."""
    if job.state != seen:
        raise InvalidRequest(f"the state of the restore is {job.state}, not {seen}")
    match seen:
        case "damaged":
            return replace(job, state="loading", passes_over=True, problem="")
        case "differs":
            return replace(job, state="waiting")
        case "waiting":
            return replace(job, wait_until=0)


def given_up(job: IngestJob, evaluation: Evaluation, draft: Draft) -> IngestJob:
    if job.state in ("opening", "done"):
        raise InvalidRequest("the cluster is open by now, and clients may have written to it")
    return job if job.state in ("emptying", "given_up") else give_up(job, evaluation, draft)


def _finished(job: IngestJob, asked: _RestoreCommand, partition_count: int) -> IngestJob:
    if (job.initial, job.total) == (asked.initial, asked.total) and job.initial:
        return job
    _require_loading(job, asked.initial)
    return replace(job, state="checking", total=asked.total, count=partition_count)


def _require_loading(job: IngestJob, initial: str) -> None:
    if not initial or job.initial != initial:
        raise NotFound("no such bulk load is under way")
    if job.state in ("preparing", "indexing"):
        raise Unavailable("the cluster is preparing for the bulk load")
    if job.state != "loading":
        raise InvalidRequest(f"this bulk load accepts no more data: it is {job.state}")


def _api_key(key: ArchivedKey) -> ApiKey:
    digest, expires = bytes.fromhex(key.sha256), key.expires_at
    until = None if expires is None else parse_timestamp(expires)
    return ApiKey(id_of(digest), key.name, key.role, digest, parse_timestamp(key.created_at), until)
