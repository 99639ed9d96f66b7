"""``cypher.store.Services``: files, administration, named graphs and transaction commands."""

from collections.abc import AsyncGenerator, AsyncIterable, Callable, Mapping, Sequence

from cluster_core.common.reports.activity import ClientInfo, RunningTransaction, Termination
from cluster_core.common.reports.deployment import AdministrationCommands, Deployment, Notice
from cluster_core.common.reports.statement_statistics import StatementStatistics
from cluster_core.common.reports.statement_usage import Usage
from cluster_core.common.scheduling.deadlines import in_ms
from cluster_core.coordinator.statements.activity.registry import Activity
from cluster_core.coordinator.statements.execution.services.change_log import SnapshotChangeLog
from cluster_core.coordinator.statements.execution.services.graph_catalog import AttemptCatalog
from cluster_core.coordinator.statements.execution.store.base import StoreBase
from cluster_core.cypher.notifications import Notification, of_command, unreachable_servers
from cluster_core.cypher.requirements import Requirements
from cluster_core.cypher.values import Datum
from cluster_core.errors import InvalidRequest
from cluster_core.files.files import CsvChunk, CsvFormat

__all__ = ["StoreServices"]


class StoreServices(StoreBase):
    def steady_s(self) -> float:
        return self._context.reads.steady_s()

    def read_csv(self, url: str, format: CsvFormat) -> AsyncGenerator[CsvChunk]:
        self._begin_unrepeatable()
        return self._context.csv_files.read(url, format)

    def read_text(self, url: str) -> AsyncGenerator[str]:
        self._begin_unrepeatable()
        return self._context.csv_files.read_text(url)

    async def write_file(self, name: str, chunks: AsyncIterable[str]) -> None:
        self._begin_side_effect()
        nonce = self._context.random.randbytes(8).hex()
        await self._context.csv_files.write(name, chunks, nonce)

    def warn(self, warning: Notification) -> None:
        self.warning = warning

    def deployment(self) -> Deployment:
        return self._context.deployment

    @property
    def _administration(self) -> AdministrationCommands:
        commands = self.commands
        return self.deployment().administration if commands is None else commands.administration

    async def administer(
        self, command: str, arguments: Mapping[str, Datum], notify: Callable[[Notification], None]
    ) -> bool:
        administration, deadline = self._administration, self.snapshot_reader.deadline

        def report(notice: Notice, description: str) -> None:
            notify(of_command(notice, description))

        return await administration.execute(command, arguments, self.client(), deadline, report)

    async def listing(self, subject: str, arguments: Sequence[Datum]) -> list[dict[str, Datum]]:
        self._begin_unrepeatable()  # a replay has no client
        deadline = min(self.snapshot_reader.deadline, in_ms(self._context.limits.timeout_ms))
        return await self._administration.show(subject, arguments, self.client(), deadline)

    def graph_catalog(self) -> AttemptCatalog:
        self._begin_unrepeatable()
        if (activity := self.activity) is None:
            raise InvalidRequest("a use of a named graph cannot be replayed")
        catalog, number = self._graph_catalog, activity.statement_number
        if catalog is None or catalog.statement_number != number:
            catalog = AttemptCatalog(self._context.named_graphs, activity, 0, number)
        self._graph_catalog, catalog.deadline = catalog, self.snapshot_reader.deadline
        return catalog

    def change_log(self) -> SnapshotChangeLog:
        self._begin_unrepeatable()  # garbage collection moves the start of the log
        return SnapshotChangeLog(self._context, self.snapshot_reader)

    async def running_transactions(self, ids: Sequence[str] | None) -> list[RunningTransaction]:
        return (await self._context.activity.running(self.client(), ids)).transactions

    async def terminate_transactions(self, ids: Sequence[str]) -> list[Termination]:
        return await self._context.activity.terminate(self.client(), ids)

    @property
    def usage(self) -> Usage | None:
        return self.snapshot_reader.usage

    async def statement_statistics(self) -> StatementStatistics:
        self._begin_unrepeatable()
        context = self._context
        report = await context.reports.report(self.client(), context.database, context.indexes)
        self.warning = unreachable_servers(report.unreachable) if report.unreachable else None
        return report

    async def reset_statement_statistics(self) -> list[str]:
        self._begin_unrepeatable()
        return await self._context.reports.reset(self.client(), self._context.database)

    def client(self) -> ClientInfo:
        return self._require_activity().client

    def authorize(self, requirements: Requirements, *, may_be_replayed: bool = False) -> None:
        if self.activity is not None or not may_be_replayed:
            self._require_activity().authorize(requirements)

    def _require_activity(self) -> Activity:
        if self.activity is None:
            raise InvalidRequest("a transaction command cannot be replayed")
        return self.activity
