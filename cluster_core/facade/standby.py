"""Standby API: replication from a primary cluster, switchover and promotion."""

from cluster_core.common.reports.status import (
    FollowStatus,
)
from cluster_core.facade.base import FacadeBase

__all__ = ["StandbyApi"]


class StandbyApi(FacadeBase):
    """Controls replication between a primary and a standby cluster."""

    async def follow(self, source: str) -> FollowStatus:
        """Make this empty cluster a standby of the primary at ``source``.

        ``source`` is an address of the ``other_cluster`` port. The standby copies the primary and
        then applies its changes. It refuses writes and accepts the primary's API keys. Raises
        AlreadyExists or InvalidRequest.
        """
        return await self.node.following.follow(source, lambda: self._deadline(None))

    async def following(self) -> FollowStatus:
        """Return the state of standby replication. Raises NotFound."""
        return await self.node.following.wish("show", self._deadline(None))

    async def switch(self) -> FollowStatus:
        """Switch roles with the primary, without data loss.

        Returns once the request is committed; the switchover is complete when :meth:`following`
        reports ``open``. Raises InvalidRequest.
        """
        return await self.node.following.wish("switch", self._deadline(None))

    async def promote(self) -> FollowStatus:
        """Promote this standby without the primary's help, with the data as of ``applied``.

        The old primary is fenced as soon as it is reachable, unless replication was stopped before.
        Raises InvalidRequest.
        """
        return await self.node.following.wish("promote", self._deadline(None))

    async def stop_following(self, *, empty: bool = False) -> FollowStatus:
        """Stop replication: a standby stays read-only, and a primary cancels a switchover.

        With ``empty``, a standby or a fenced cluster deletes its data and opens. Raises
        InvalidRequest.
        """
        return await self.node.following.wish("empty" if empty else "stop", self._deadline(None))

    async def answer_follower(self, question: bytes) -> bytes:
        """Serve a request that a standby sent through its ``other_cluster`` port."""
        return await self.node.following.source.answer(question)
