"""Restore planning: checks a request against the backups, and builds the job that executes it."""

import asyncio
from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from msgspec.structs import replace

from cluster_core.catalog.access.credential_table import ASK_TIMEOUT_S, CredentialTable
from cluster_core.catalog.access.denials import (
    Denial,
    denials_for_copy,
    denials_for_past,
    denials_in,
    joined,
    lost_memberships,
    missing_in,
    united,
)
from cluster_core.catalog.access.stored_credentials import ACCOUNTS_BYTES_MAX, size_of
from cluster_core.catalog.credentials import Accounts, Alias, Credentials
from cluster_core.catalog.database_table import DEFAULT_NAME
from cluster_core.catalog.schema.indexes import path_of, require_room_for
from cluster_core.common.config import ClusterConfig
from cluster_core.common.hlc import AHEAD_MS_MAX, HybridClock, first_of_ms, rfc3339
from cluster_core.common.reports.status import RestoreNote
from cluster_core.common.scheduling.deadlines import now, within
from cluster_core.common.types import Timestamp
from cluster_core.common.versioning.versions import V0_10_SECURED_OPENING, require_version
from cluster_core.errors import AlreadyExists, BackupDamaged, InvalidRequest, TooLarge, Unavailable
from cluster_core.graph.indexes.definitions import (
    IndexDefinition,
    IndexState,
    is_extended_constraint,
    name_of,
    target_of,
)
from cluster_core.graph.model.value_gate import ValueGate
from cluster_core.jobs.archive.chains import Chain
from cluster_core.jobs.archive.manifests import Manifest
from cluster_core.jobs.archive.repository import BackupRepository
from cluster_core.jobs.archive.targets import Targets, canonical
from cluster_core.jobs.ingest import notes
from cluster_core.jobs.ingest.job import IngestJob, OtherDatabases, encode_job
from cluster_core.jobs.ingest.point_in_time import (
    building_at,
    credentials_at,
    history_at,
    indexes_at,
)
from cluster_core.jobs.ingest.revocations import may_have_dropped, revoked, with_drops_undone
from cluster_core.replication.clock_skew import VerifiedWallClock
from cluster_core.replication.evaluation import Draft, Evaluation
from cluster_core.storage.keys import TIMESTAMP_MAX

__all__ = ["RestorePlanner", "RestoreRequest", "begun", "is_repeated"]

JOB_BYTES_MAX: Final = 1 << 20
"""The job is written to the meta log every second. A thousand API keys take a sixth of this."""

INDEX_BYTES_MAX: Final = 256
"""The job may be larger by this much for each index, which typically takes 60 bytes."""

_DERIVED_BYTES: Final = 50
"""The stored size of a row's adjacency and label entries, which a backup omits."""

_CLOCK_WAIT_S: Final = 2.0
_CLOCK_POLL_S: Final = 0.05


class RestoreRequest(NamedTuple):
    """An administrator's request; see :meth:`~cluster_core.cluster.KotobaCluster.restore`."""

    target: str
    cluster: str | None
    as_of: Timestamp | None
    forget_keys: bool
    without_keys: bool


class _Newest(NamedTuple):
    """The newest readable backup of the restored cluster."""

    backup: Manifest
    is_damaged: bool
    """True if a later one is damaged."""


class RestorePlanner:
    """Builds restore jobs. Every method may raise BackupDamaged, NotFound and InvalidRequest."""

    def __init__(
        self,
        cluster_id: str,
        targets: Targets,
        credentials: CredentialTable,
        clock: HybridClock,
        wall: VerifiedWallClock,
        config: ClusterConfig,
        cluster_version: Callable[[], int],
        value_gate: ValueGate,
    ) -> None:
        self._value_gate = value_gate
        self._cluster_version = cluster_version
        self._cluster_id = cluster_id
        self._targets = targets
        self._credentials = credentials
        self._clock = clock
        self._wall = wall
        self._config = config

    async def of_cluster(
        self, request: RestoreRequest, partition_count: int, *, with_keys: bool
    ) -> IngestJob:
        """Return the job of ``neo4j``, which has ``partition_count``, to restore every database."""
        chain = await self._chain(request, None)
        last = chain.backups[-1]
        parts = {name: chain.of(name).backups[-1] for name in chain.databases()}
        own = parts.pop(DEFAULT_NAME, None)
        newest = await self._newest(request, chain)
        is_exposed = await self._would_expose(chain, newest.backup)
        with_keys |= is_exposed and not request.without_keys
        if is_exposed and with_keys:
            feature = "restoring secured data into an open cluster"
            require_version(self._cluster_version(), V0_10_SECURED_OPENING, feature)
        credentials, remarks = Credentials(), list[RestoreNote]()
        if with_keys:
            credentials, remarks = await self._credentials_of(request, chain, newest)
            self._require_no_escape(credentials.accounts)
        elif is_exposed:
            remarks.append(notes.UNPROTECTED)
        elif _has_credentials(last):
            remarks.append(notes.NO_CREDENTIALS)
        sources = self._accounts_around(chain)
        denials, of_denials = self._denials_to_add(sources, denials_in, credentials)
        remarks += of_denials
        for name in chain.databases():
            remarks += _schema_notes(chain.of(name), name)
        knows_clients = with_keys if _has_credentials(last) else self._is_open()
        job = self._job(request, chain, own, partition_count, knows_clients=knows_clients)
        job = replace(
            job,
            estimated_bytes=_store_bytes(chain),
            api_keys=credentials.keys,
            accounts=replace(credentials.accounts, aliases=_aliases_in(chain)),
            denials=denials,
            is_unprotected=is_exposed and not with_keys,
        )
        if parts:
            wait_until = 0 if knows_clients or request.forget_keys else self._expiry(chain)
            others = OtherDatabases(tuple(parts), not request.forget_keys, wait_until)
            job = replace(job, others=others, base=chain.backups[0].span.upto)
        for part in parts.values():
            self.of_part(job, part)  # refuse now what would block the restore later
        if newest.is_damaged or chain.as_of < newest.backup.span.upto:
            job, remarks[:0] = self._of_past(job, DEFAULT_NAME)
        return replace(self._bounded(job), notes=notes.bounded([*notes.of_level(last), *remarks]))

    async def _newest(self, request: RestoreRequest, chain: Chain) -> _Newest:
        repository = BackupRepository(self._targets.open(request.target))
        return _Newest(*await repository.newest(chain.backups[-1]))

    async def _would_expose(self, chain: Chain, newest: Manifest) -> bool:
        """True if the data needed credentials then or later, and this cluster stores none.

        The local key of an opened folder does not count, since a server of that folder ignores it.
        """
        own = await self._credentials.read(within(ASK_TIMEOUT_S))
        return own.is_open and any(map(_has_credentials, (chain.backups[-1], newest)))

    async def _credentials_of(
        self, request: RestoreRequest, chain: Chain, newest: _Newest
    ) -> tuple[Credentials, list[RestoreNote]]:
        """Return the credentials to restore, and notes.

        An open cluster also gets the later administrators, if they have replaced all others.
        """
        last, databases = chain.backups[-1], chain.databases()
        # The old cluster may have had single sign-on, which an open one cannot have yet.
        original, later = (
            self._credentials.converted(credentials_at(backup, moment), has_tokens=True)
            for backup, moment in ((last, chain.as_of), (newest.backup, TIMESTAMP_MAX))
        )
        if may_have_dropped(original.accounts, later.accounts, databases):
            backups = await BackupRepository(self._targets.open(request.target)).since(last)
            accounts = with_drops_undone(later.accounts, backups, databases, chain.as_of)
            later = Credentials(later.keys, accounts)
        result = revoked(original, later, chain.as_of)
        credentials = result.credentials
        remarks = list(notes.of_revocations(original.accounts, result, later.accounts))
        if enclosing := _enclosing(chain):
            before, after = (self._credentials_at(one, one.span.upto) for one in enclosing)
            remarks += notes.of_credentials(before, after, last.span)
        if newest.is_damaged:
            remarks.insert(0, notes.of_damage(newest.backup.span))
        if self._own_credentials().is_open and not credentials.has_administrator:
            credentials = _with_administrators(credentials, later.administrators())
            remarks[:0] = notes.of_administrators(later.administrators())
        return credentials, remarks

    def _require_no_escape(self, restored: Accounts) -> None:
        """An existing user displaces its namesake in the backup, and must not shed its denials."""
        own = self._own_credentials().accounts
        for user, role in lost_memberships(restored, own, denials_in(restored)):
            raise InvalidRequest(
                f"the user {user} of this cluster lacks the role {role}, whose denials "
                "restrict it in the backup: drop the user, or grant it a role of that name"
            )

    def _denials_to_add(
        self,
        sources: list[Accounts],
        select: Callable[[Accounts], set[Denial]],
        restored: Credentials,
    ) -> tuple[tuple[Denial, ...], list[RestoreNote]]:
        """Return the denials of ``sources`` that neither this cluster nor ``restored`` supplies."""
        needed = {denial for source in sources for denial in select(source)}
        if not needed:
            return (), []
        accounts = joined(own := self._own_credentials(), restored).accounts
        missing = missing_in(restored.overlaid(own).accounts, needed)
        _require_room(accounts, missing)
        lost = {pair for source in sources for pair in lost_memberships(source, accounts, needed)}
        return tuple(missing), list(notes.of_denials(missing, sorted(lost), accounts))

    def _of_past(self, job: IngestJob, name: str) -> tuple[IngestJob, list[RestoreNote]]:
        """Make ``job`` keep the roles with a rule on a label out of its databases.

        The driver applies the rules of the opening. Those of now are in the job, so that its first
        status has their notes, and a leader of 0.9.0 adds them too.
        """
        accounts = united(joined(self._own_credentials(), job.credentials).accounts, job.denials)
        barred = denials_for_past(accounts, job.sources(name))
        _require_room(accounts, barred)
        job = replace(job, denials=(*job.denials, *barred), is_past=True)
        return job, list(notes.of_old_labels(barred))

    def of_part(self, whole: IngestJob, part: Manifest) -> IngestJob:
        """Return the job for one of ``whole.others``, whose chain ends with ``part``."""
        job = IngestJob(
            as_of=whole.as_of,
            target=whole.target,
            cluster=whole.cluster,
            indexes=indexes_at(part, whole.as_of),
            keeps_keys=whole.others.keeps_keys,
            passes_over=whole.passes_over,
            base=whole.base,
            archived=part.database,
            owns_database=True,
            part_of=whole.turn,
        )
        require_room_for(len(job.indexes), self._config.limits)
        return self._bounded(job)

    async def of_database(
        self, request: RestoreRequest, archived: str, name: str, partition_count: int | None
    ) -> tuple[IngestJob, int]:
        """Return the job that restores ``archived`` as ``name``, and the partition count to use.

        Any count works. With fewer partitions, two edges whose ids are equal may meet in one. That
        is improbable, and the verification would report it.
        """
        chain = await self._chain(request, archived)
        last = chain.backups[-1]
        is_exposed = await self._would_expose(chain, (await self._newest(request, chain)).backup)
        if is_exposed and not request.without_keys:
            raise InvalidRequest(
                f"`{archived}` needed a password or an API key, and this cluster is open to every "
                "client: create a user or key first, restore the whole cluster, or give "
                "--without-keys"
            )
        count = partition_count or last.partition_count
        knows_clients = last.span.cluster == self._cluster_id or (
            self._is_open() and not _has_credentials(last)
        )
        job = self._job(request, chain, last, count, knows_clients=knows_clients)
        job = replace(job, archived=archived, is_unprotected=is_exposed)
        sources = self._accounts_around(chain)
        if name != archived:  # retries go to the original
            job = replace(job, is_copy=True, wait_until=0)
            sources.append(self._own_credentials().accounts)
        denials, remarks = self._denials_to_add(
            sources, lambda accounts: denials_for_copy(accounts, archived, name), Credentials()
        )
        job = replace(job, denials=denials, estimated_bytes=_store_bytes(chain))
        job, remarks[:0] = self._of_past(job, name)
        remarks += _schema_notes(chain, name)
        if is_exposed:
            remarks.insert(0, notes.UNPROTECTED)
        require_room_for(len(job.indexes), self._config.limits)
        if name == DEFAULT_NAME:
            remarks[:0] = notes.of_level(last)
        return replace(self._bounded(job), notes=notes.bounded(remarks)), count

    def of_clone(
        self, snapshot: Manifest, name: str, current: Iterable[IndexDefinition], *, is_past: bool
    ) -> IngestJob:
        """Return the job that copies a live database, with the indexes ``current``, as ``name``."""
        as_of, source = snapshot.span.upto, snapshot.database
        chain, indexes = Chain((snapshot,), as_of), indexes_at(snapshot, as_of)
        denials, remarks = self._denials_to_add(
            [*self._accounts_around(chain), self._credentials_at(snapshot, TIMESTAMP_MAX).accounts],
            lambda accounts: denials_for_copy(accounts, source, name),
            Credentials(),
        )
        names = set(map(name_of, indexes))
        remarks += notes.of_expiry(
            (policy for policy in snapshot.expiry if policy[0] in names), name
        )
        live = (it for it in current if it.state < IndexState.DROPPING and not it.builder)
        remarks += notes.of_later((index for index in live if name_of(index) not in names), name)
        remarks += notes.of_searches(indexes, name)
        if is_past and history_at(snapshot, as_of) is None:
            remarks.append(notes.NO_JOURNAL)
        require_room_for(len(indexes), self._config.limits)
        job = IngestJob(
            as_of=as_of,
            cluster=self._cluster_id,
            indexes=indexes,
            archived=source,
            is_copy=True,
            owns_database=True,
            denials=denials,
        )
        if is_past:
            job, remarks[:0] = self._of_past(job, name)
        return replace(job, notes=notes.bounded(remarks))

    async def _chain(self, request: RestoreRequest, database: str | None) -> Chain:
        repository = BackupRepository(self._targets.open(request.target))
        chain = await repository.chain(request.cluster, request.as_of, database=database)
        await self._until_time_is_known()
        if self._clock.ahead(chain.as_of) > first_of_ms(AHEAD_MS_MAX):
            raise InvalidRequest(
                f"the backup is from {rfc3339(chain.as_of)}, which is in the future: correct the "
                "clocks of this cluster"
            )
        return chain

    async def _until_time_is_known(self) -> None:
        """A new cluster may be ready before its servers have compared their clocks."""
        deadline = within(_CLOCK_WAIT_S)
        while not self._wall.is_trusted:
            if now() > deadline:
                raise Unavailable("this server has not yet compared its clock with the others'")
            await asyncio.sleep(_CLOCK_POLL_S)

    def _job(
        self,
        request: RestoreRequest,
        chain: Chain,
        last: Manifest | None,
        partition_count: int,
        *,
        knows_clients: bool,
    ) -> IngestJob:
        """A retry finds its idempotency record only in the same partition, as the same client."""
        is_alike = last is None or last.partition_count == partition_count
        are_found = is_alike and knows_clients
        return IngestJob(
            as_of=chain.as_of,
            target=canonical(request.target),
            cluster=chain.backups[-1].span.cluster,
            indexes=() if last is None else indexes_at(last, chain.as_of),
            keeps_keys=is_alike and not request.forget_keys,
            wait_until=0 if are_found or request.forget_keys else self._expiry(chain),
        )

    def _expiry(self, chain: Chain) -> Timestamp:
        return chain.as_of + first_of_ms(self._config.replication.dedupe_retention_ms)

    def _credentials_at(self, backup: Manifest, moment: Timestamp) -> Credentials:
        return self._credentials.converted(credentials_at(backup, moment))

    def _accounts_around(self, chain: Chain) -> list[Accounts]:
        """Return the accounts of the restored moment or, if unknown, those on both sides."""
        backups = _enclosing(chain) or chain.backups[-1:]
        return [self._credentials_at(backup, chain.as_of).accounts for backup in backups]

    def _own_credentials(self) -> Credentials:
        return self._credentials.principals(may_be_old=True).credentials

    def _is_open(self) -> bool:
        return self._credentials.principals(may_be_old=True).is_open

    def _bounded(self, job: IngestJob) -> IngestJob:
        for index in job.indexes:
            self._value_gate.check_type(index.property_type)
        for_indexes = INDEX_BYTES_MAX * min(len(job.indexes), self._config.limits.indexes_max)
        if len(encode_job(job)) > JOB_BYTES_MAX + for_indexes:
            raise BackupDamaged(
                "backup.json names more indexes or API keys than a cluster can have"
            )
        return job


def is_repeated(request: IngestJob, running: IngestJob) -> bool:
    """True if ``request`` repeats the one that began the unfinished job ``running``."""
    is_same = (running.target, running.initial) == (request.target, request.initial)
    is_same &= running.archived == request.archived and request.as_of in (0, running.as_of)
    is_same &= running.is_unprotected == request.is_unprotected
    return is_same and running.state != "emptying"


def begun(
    asked: IngestJob, before: IngestJob | None, evaluation: Evaluation, draft: Draft
) -> IngestJob:
    if before is not None and not before.is_over:
        if is_repeated(asked, before):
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


def _require_room(accounts: Accounts, added: list[Denial]) -> None:
    if added and size_of(united(accounts, added)) > ACCOUNTS_BYTES_MAX:
        raise TooLarge(
            "with the denials on the restored data, users and roles would exceed "
            f"{ACCOUNTS_BYTES_MAX} bytes: revoke some, such as those on dropped databases",
            limit=ACCOUNTS_BYTES_MAX,
        )


def _with_administrators(credentials: Credentials, later: Credentials) -> Credentials:
    """Add the administrators ``later``, each in place of its earlier self."""
    accounts, uids = credentials.accounts, later.accounts.user_names()
    users = tuple(user for user in accounts.users if user.effective_uid not in uids)
    result = Credentials(credentials.keys, replace(accounts, users=users)).overlaid(later)
    if not (result.has_administrator or result.is_open):
        raise BackupDamaged("backup.json has users or API keys, but no administrator")
    return result


def _store_bytes(chain: Chain) -> int:
    """The result is bounded, since a manifest may state any numbers."""
    size = sum(backup.size + _DERIVED_BYTES * backup.rows for backup in chain.backups)
    return min(max(size, 0), 1 << 53)


def _has_credentials(backup: Manifest) -> bool:
    return bool(backup.api_keys or backup.accounts.users)


def _aliases_in(chain: Chain) -> tuple[Alias, ...]:
    """Return the aliases of the restored databases. They return also without the credentials."""
    aliases = credentials_at(chain.backups[-1], chain.as_of).accounts.aliases
    restored = set(chain.databases())
    return tuple(alias for alias in aliases if alias.target in restored)


def _schema_notes(chain: Chain, name: str) -> list[RestoreNote]:
    """``chain`` has the parts of one database, which is restored as ``name``."""
    last = chain.backups[-1]
    indexes = indexes_at(last, chain.as_of)
    restored = set(map(name_of, indexes))
    of_expiry = notes.of_expiry((policy for policy in last.expiry if policy[0] in restored), name)
    remarks = [*of_expiry, *notes.of_searches(indexes, name)]
    if (enclosing := _enclosing(chain)) is None:
        return [*remarks, *notes.of_building(building_at(last, chain.as_of), name)]
    before, after = (indexes_at(part, part.span.upto) for part in enclosing)
    return [*remarks, *notes.of_indexes(before, after, name, enclosing[1].span)]


def _enclosing(chain: Chain) -> tuple[Manifest, Manifest] | None:
    """Return the backups around the restored moment, if its definitions are not known."""
    last = chain.backups[-1]
    if chain.as_of == last.span.upto or history_at(last, chain.as_of) is not None:
        return None
    return chain.backups[-2], last
