"""KotobaCluster: the public facade of one database server, embeddable in an asyncio program.

    from cluster_core import CreateNode, KotobaCluster

    cluster = KotobaCluster("node-1", data_dir=Path("data"), transport=transport)
    await cluster.start("127.0.0.1:8080")
    await cluster.ready()
    result = await cluster.execute_operation(CreateNode(labels=("Person",), properties={...}))
    await cluster.stop()

Without a transport it is a single-server database within this process. The methods are in
:mod:`cluster_core.facade`, grouped by subsystem. They serve the database ``neo4j``;
``cluster.database(name)`` has them for another.
"""

import re
from collections.abc import Callable, Sequence
from pathlib import Path

from cluster_core.common.config import ClusterConfig
from cluster_core.common.ports import (
    Clock,
    Engine,
    HttpGet,
    OtherCluster,
    Random,
    Target,
    Transport,
    Volume,
)
from cluster_core.common.reports.deployment import Setting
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
from cluster_core.facade.databases import DatabaseApi
from cluster_core.facade.indexes import IndexApi
from cluster_core.facade.restore import RestoreApi
from cluster_core.facade.search import SearchApi
from cluster_core.facade.standby import StandbyApi
from cluster_core.facade.status import StatusApi
from cluster_core.facade.topology import TopologyApi, check_zone
from cluster_core.server.diagnostics import Surroundings
from cluster_core.server.lifecycle import Lifecycle

__all__ = ["KotobaCluster"]


class KotobaCluster(
    DataApi,
    SearchApi,
    CypherApi,
    IndexApi,
    DatabaseApi,
    ApiKeyApi,
    TopologyApi,
    BackupApi,
    RestoreApi,
    StandbyApi,
    StatusApi,
):
    """One server of a cluster, and the entry point for all requests to it.

    - ``data_dir`` holds the RocksDB store. Without it and without ``open_engine``, all data is in
      memory and is lost when the process ends.
    - ``peers`` are the addresses of the servers to bootstrap a cluster with, or of any members of
      the cluster to join.
    - ``advertise`` is the address at which others reach this server, if it differs from the listen
      address. ``peer_address`` is a separate address for peers, and ``bolt_address`` the address
      for Bolt drivers, if your program serves them.
    - ``surroundings`` gives :meth:`issues` the host facts that only your program knows.
    - ``refusals`` names the causes for which your program turns clients away at present
      (``server/refusals.py``). It is called five times a second.
    - ``settings`` gives ``SHOW SETTINGS`` your program's settings.
    - ``open_engine`` is called at startup, and again when a full disk has room; all Raft state is
      then rebuilt from disk. After any other disk failure the server has no replicas until the
      process restarts, and only forwards client requests.
    - ``volume`` replaces ``data_dir``. A damaged store is repaired only if one of the two is given.

    The remaining arguments replace the ports of :mod:`cluster_core.common.ports`.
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
        refusals: Callable[[], Sequence[str]] = tuple,
        http_get: HttpGet | None = None,
        settings: Callable[[], Sequence[Setting]] = tuple,
    ) -> None:
        if not re.match(NODE_ID_PATTERN, node_id):
            raise InvalidRequest(f"{node_id!r} is not a valid server name")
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
            refusals=refusals,
            http_get=http_get,
            settings=settings,
        )

    async def start(self, address: str) -> None:
        """Open the store, listen at ``address`` (``host:port``), and begin to bootstrap or recover.

        Returns once this server listens; :meth:`ready` waits for the cluster. With a full disk it
        listens, reports that in its status, and continues when there is room. Raises StorageFailed,
        InvalidRequest, or the transport's error if it cannot listen.
        """
        await self.lifecycle.start(address)

    async def stop(self) -> None:
        """Transfer leaderships, finish the requests in flight, and close the store."""
        await self.lifecycle.stop()
