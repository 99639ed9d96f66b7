"""Generated cluster secret: replaces the public key among servers that were given no secret.

Such servers begin with a publicly known key, which lets anybody join an open cluster. They leave it
in three steps, so that no member is ever locked out:

1. The leader of the meta group draws a secret and commits it, also while the cluster is open.
2. Each member saves it in its data folder, and is then recorded as a *holder*.
3. Once the cluster has credentials and every member is a holder, the leader *seals* the cluster.
   From then on, no member accepts the public key.

A member that is down when the cluster gets its first credential is usually a holder already, so it
delays nothing. Steps 2 and 3 wait for the cluster version, because the previous release knows only
the public key. Joins do not: a secured cluster admits no server by that key, sealed or not.
"""

import asyncio
import logging
from typing import Final

import msgspec
from msgspec.structs import replace

from cluster_core.catalog.access.credential_table import CredentialTable
from cluster_core.catalog.meta_group import MetaGroup
from cluster_core.catalog.servers.members import Members
from cluster_core.common.ports import Keyring
from cluster_core.common.scheduling.deadlines import within
from cluster_core.common.types import NodeId
from cluster_core.common.versioning.versions import V0_10_GENERATED_SECRET, require_version
from cluster_core.errors import KotobaError, Unavailable
from cluster_core.replication.messaging.methods import EMPTY, TEXT, Method
from cluster_core.replication.replica import Replica

__all__ = ["GeneratedSecret"]

log = logging.getLogger("kotoba.members")

RETRY_S: Final = 0.2
ASK_TIMEOUT_S: Final = 2.0

_STATE: Final = b"cluster-secret"


class _State(msgspec.Struct, array_like=True, frozen=True):
    secret: str
    holders: tuple[str, ...] = ()
    """Store ids, which remain valid after a disaster recovery."""
    is_sealed: bool = False


_decode: Final = msgspec.msgpack.Decoder(_State).decode

_HOLD: Final = Method("secret.hold", TEXT, EMPTY)


class GeneratedSecret:
    """Takes this server's part in the three steps, and passes their outcome to ``keyring``."""

    def __init__(
        self,
        meta: MetaGroup,
        members: Members,
        credentials: CredentialTable,
        keyring: Keyring,
        store_id: str,
    ) -> None:
        self._meta = meta
        self._members = members
        self._credentials = credentials
        self._keyring = keyring
        self._store_id = store_id
        meta.serve(_HOLD, self._serve_hold)

    def refresh(self) -> _State | None:
        """Update the keyring from the local meta replica, and return the state there."""
        state = _state_in(self._meta.state(_STATE))
        if state is not None:
            self._keyring.learn(state.secret, is_sealed=state.is_sealed)
        return state

    async def run(self) -> None:
        """Return once the cluster is sealed, and this server has saved the secret.

        That may never happen, so it looks only after a new entry or role of the meta replica.
        """
        while True:
            try:
                if (replica := self._meta.replica) is None:
                    raise Unavailable("this server has no replica of the catalog")
                applied = replica.applied
                if await self._advance(is_leader=replica.is_leader):
                    return
                await _change_of(replica, applied)
            except KotobaError as error:
                log.debug("the cluster secret is not shared yet: %s", error.detail)
                await asyncio.sleep(RETRY_S)

    async def _advance(self, *, is_leader: bool) -> bool:
        """Take the next step that is due here. Returns True if none is left."""
        if (state := self.refresh()) is None:
            if is_leader:
                await self._generate()
            return False
        self._keyring.save()
        if state.is_sealed:
            return True
        require_version(self._meta.cluster_version(), V0_10_GENERATED_SECRET, "sealing")
        if self._store_id not in state.holders:
            await self._meta.ask(_HOLD, self._store_id, within(ASK_TIMEOUT_S))
        elif is_leader and self._has_credentials():
            await self._seal()
        return False

    def _has_credentials(self) -> bool:
        """The key of a folder's owner does not count, since the cluster does not store it."""
        return not self._credentials.principals(may_be_old=True).credentials.is_open

    # At the meta leader.

    async def _generate(self) -> None:
        if self._newest()[0] is None and (secret := self._keyring.draw()) is not None:
            await self._commit(_State(secret))

    async def _serve_hold(self, peer: NodeId, store_id: str) -> None:
        state, stores = self._newest()
        assert state is not None, "a member has applied it"
        holders = stores & {*state.holders, store_id}
        await self._commit(replace(state, holders=tuple(sorted(holders))))

    async def _seal(self) -> None:
        state, stores = self._newest()
        if state is not None and stores.issubset(state.holders):
            await self._commit(replace(state, is_sealed=True))

    def _newest(self) -> tuple[_State | None, set[str]]:
        """Return the state and the members' store ids, including uncommitted changes."""
        _, evaluation = self._meta.leading()
        stores = {member.store_id for member in self._members.newest(evaluation)}
        return _state_in(evaluation.plain(self._meta.key(_STATE))), stores

    async def _commit(self, state: _State) -> None:
        replica, _ = self._meta.leading()
        draft = self._meta.draft(replica)
        draft.put(self._meta.key(_STATE), msgspec.msgpack.encode(state))
        await self._meta.propose(replica, draft)


def _state_in(value: bytes | None) -> _State | None:
    return None if value is None else _decode(value)


async def _change_of(replica: Replica, applied: int) -> None:
    """Wait until ``replica`` has another role, or has applied an entry after ``applied``."""
    changes = (replica.reached(applied + 1), replica.changed_role())
    try:
        done, _ = await asyncio.wait(changes, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for change in changes:
            change.cancel()
    for change in done:
        change.result()
