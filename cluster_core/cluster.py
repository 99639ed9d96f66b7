"""KotobaCluster: one node of the database, for people who embed it in their own asyncio program.

    from cluster_core import CreateNode, KotobaCluster

    cluster = KotobaCluster("node-1", data_dir=Path("data"), transport=transport)
    await cluster.start("127.0.0.1:8080")
    await cluster.ready()
    result = await cluster.execute_operation(CreateNode(labels=("Person",), properties={...}))
    await cluster.stop()

Without a transport it is a database of one node, in this process only.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from pathlib import Path

from cluster_core.common.config import ClusterConfig
from cluster_core.common.ports import Clock, Engine, OtherCluster, Random, Target, Transport, Volume
from cluster_core.common.types import (
    NODE_ID_PATTERN,
    NodeName,
)
from cluster_core.errors import (
    InvalidRequest,
)
from cluster_core.facade.api_keys import ApiKeyApi
from cluster_core.facade.backup import BackupApi
from cluster_core.facade.cypher import CypherApi
from cluster_core.facade.data import DataApi
from cluster_core.facade.indexes import IndexApi
from cluster_core.facade.standby import StandbyApi
from cluster_core.facade.status import StatusApi
from cluster_core.facade.topology import TopologyApi, check_zone
from cluster_core.server.diagnostics import Surroundings
from cluster_core.server.lifecycle import Lifecycle

__all__ = ["KotobaCluster"]


class KotobaCluster(
    DataApi, CypherApi, IndexApi, ApiKeyApi, TopologyApi, BackupApi, StandbyApi, StatusApi
):
    """See the module.

    ``data_dir`` holds the node's RocksDB; without it (and without ``open_engine``) everything is in
    memory and gone with the process. ``peers`` are the addresses of the others with whom it
    founds a cluster, or of any members of the one that it is to join.
    ``advertise`` is where others reach this node, when that is not the address it listens at;
    ``peer_address`` is where its peers do, when they have a way of their own, and
    ``bolt_address`` where drivers of Bolt do, when your program serves them.
    ``surroundings`` is asked by :meth:`issues` for what only your program knows of this node.
    The remaining arguments replace the ports of :mod:`cluster_core.common.ports`; ``open_engine`` is
    called at the start, and again after a write that found no space, once there is room
    (then all Raft state is rebuilt from the disk). After any other failure of the disk the node
    stays without replicas until the process starts again: it passes on what clients ask.
    ``volume`` replaces ``data_dir``; only with one of the two is a damaged store repaired.
    """

    def __init__(
        self,
        node_id: NodeName,
        config: ClusterConfig | None = None,
        *,
        data_dir: Path | None = None,
        peers: Sequence[str] = (),
        advertise: str | None = None,
        peer_address: str | None = None,
        bolt_address: str | None = None,
        transport: Transport | None = None,
        clock: Clock | None = None,
        open_engine: Callable[[], Engine] | None = None,
        volume: Volume | None = None,
        random: Random | None = None,
        open_target: Callable[[str], Target] | None = None,
        other_cluster: OtherCluster | None = None,
        surroundings: Callable[[], Surroundings] = Surroundings,
    ) -> None:
        if not re.match(NODE_ID_PATTERN, node_id):
            raise InvalidRequest(f"{node_id!r} is no name for a node")
        self.node_id = node_id
        self.config = config or ClusterConfig()
        check_zone(self.config.zone)
        self.lifecycle = Lifecycle(
            node_id,
            self.config,
            data_dir=data_dir,
            peers=peers,
            advertise=advertise,
            peer_address=peer_address,
            bolt_address=bolt_address,
            transport=transport,
            clock=clock,
            open_engine=open_engine,
            volume=volume,
            random=random,
            open_target=open_target,
            other_cluster=other_cluster,
            surroundings=surroundings,
        )

    async def start(self, address: str) -> None:
        """Open the store, listen at ``address`` (``host:port``) and begin to form or to recover.

        Returns when this node listens; :meth:`ready` waits for the cluster. With a full disk it
        listens, says so in its status, and goes on when there is room. Raises StorageFailed,
        InvalidRequest, or what the transport raises when it cannot listen.
        """
        await self.lifecycle.start(address)

    async def stop(self) -> None:
        """Hand leaderships over, finish what is in flight, close the store."""
        await self.lifecycle.stop()
