"""The entry point of administration commands; implements ``reports.deployment.Administration``."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from cluster_core.common.reports.activity import ClientInfo
from cluster_core.common.reports.deployment import Notice
from cluster_core.coordinator.administration.commands import execute
from cluster_core.coordinator.administration.context import Catalog, Request, Row
from cluster_core.coordinator.administration.listings import LISTINGS
from cluster_core.coordinator.administration.transactions import StagedAdministration

__all__ = ["CatalogAdministration"]


class CatalogAdministration:
    def __init__(self, catalog: Catalog) -> None:
        self._catalog = catalog

    def begin(self) -> StagedAdministration:
        return StagedAdministration(self._catalog)

    async def execute(
        self,
        command: str,
        arguments: Mapping[str, Any],
        client: ClientInfo,
        deadline: float,
        notify: Callable[[Notice, str], None],
    ) -> bool:
        return await execute(command, arguments, Request(self._catalog, client, deadline, notify))

    async def show(
        self, subject: str, arguments: Sequence[Any], client: ClientInfo, deadline: float
    ) -> list[Row]:
        return await LISTINGS[subject](Request(self._catalog, client, deadline), *arguments)
