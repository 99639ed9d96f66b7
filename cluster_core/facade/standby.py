"""Standby API: replication from a primary cluster, switchover and promotion."""

from __future__ import annotations

from cluster_core.common.status import (
    FollowStatus,
)
from cluster_core.facade.base import FacadeBase

__all__ = ["StandbyApi"]


class StandbyApi(FacadeBase):
    """Controls replication between a primary and a standby cluster."""

    async def follow(self, source: str) -> FollowStatus:
        """Let this cluster, which has no data, copy the one at ``source``, an address of the port
        ``other_cluster``, and then take its changes. From now on it takes no writes, and lets in
        who has an API key of that one. Raises AlreadyExists, InvalidRequest."""
        return await self.node.following.follow(source, lambda: self._deadline(None))

    async def following(self) -> FollowStatus:
        """How far that is, or what has become of it. Raises NotFound."""
        return await self.node.following.wish("show", self._deadline(None))

    async def switch(self) -> FollowStatus:
        """Change places with the source, and lose nothing. Returns when that is decided; it is done
        when :meth:`following` says ``open``. Raises InvalidRequest."""
        return await self.node.following.wish("switch", self._deadline(None))

    async def promote(self) -> FollowStatus:
        """Open without the source, with what it had at ``applied``; it is fenced once it is
        reached, unless the following was stopped before. Raises InvalidRequest."""
        return await self.node.following.wish("promote", self._deadline(None))

    async def stop_following(self, *, empty: bool = False) -> FollowStatus:
        """A follower stays read-only; a source takes back a switch. With ``empty`` a follower, or a
        cluster that a promotion has fenced, opens without data. Raises InvalidRequest."""
        return await self.node.following.wish("empty" if empty else "stop", self._deadline(None))

    async def answer_follower(self, question: bytes) -> bytes:
        """For the port ``other_cluster`` of a cluster that follows this one."""
        return await self.node.following.source.answer(question)
