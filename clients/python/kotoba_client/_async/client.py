"""The public client, composed of its parts, and the loads of data frames that use several."""

from collections.abc import Sequence
from typing import Any

from kotoba_client._async.administration import AsyncAdministration
from kotoba_client._async.base import listed
from kotoba_client._async.loading import ensure_unique_index, find_ends, load
from kotoba_client._async.reads import AsyncReads
from kotoba_client._async.replaced_dates import warn_of_replaced_dates
from kotoba_client._async.statements import AsyncStatements
from kotoba_client._async.writes import AsyncWrites
from kotoba_client.array_values import Frame
from kotoba_client.conversions import without_metadata
from kotoba_client.load_results import LoadResult
from kotoba_client.operations import Labels
from kotoba_client.progress import Progress, reporting
from kotoba_client.row_batches import NodeKey, require_columns
from kotoba_client.row_operations import EdgeRows, NodeRows

__all__ = ["AsyncClient"]


class AsyncClient(AsyncStatements, AsyncReads, AsyncWrites, AsyncAdministration):
    """Cluster client, given some or all server addresses: ``AsyncClient("db1:8080", "db2:8080")``.

    Each call goes to a responsive server and is retried on other servers for up to ``timeout_s``.
    Writes carry an Idempotency-Key, so a retried write is applied only once. See
    :mod:`kotoba_client.errors` for the exception hierarchy.

    ``api_key``, or ``user`` and ``password``, are sent to these addresses and to the servers they
    advertise. ``tls`` is the cluster's CA certificate file or an SSL context. An ``https://``
    address needs neither if the system trusts the CA. For ``session``, see :attr:`session`.
    ``on_retry`` is called with the error before each retry.

    ``database`` is the database of every call that concerns one graph. The default is ``neo4j``.
    """

    async def load_nodes(
        self,
        data: Any,
        labels: Labels = (),
        *,
        key: str | Sequence[str] = (),
        progress: Progress = True,
        idempotency_key: str | None = None,
    ) -> LoadResult:
        """Write a node for each row of a DataFrame, an Arrow table or stream, or a list of dicts.

        With ``key`` columns, a row updates the node that has its key and the first label, and a
        missing value removes that property. A key that a dict lacks leaves it as it is. The unique
        index for this is created if necessary.

        The load is not atomic. If rows fail, the others are written and LoadIncomplete is raised.
        After any other error, repeat the call with ``idempotency_key=error.retry_with``.
        """
        frame, labels, key = Frame(data), listed(labels), listed(key)
        require_columns(frame, key)
        if key and not labels:
            raise ValueError("a key identifies a node within a label, so give a label")
        frame = without_metadata(frame, key)
        if key:
            await ensure_unique_index(self, labels[0], key, self._timeout_s)
            await warn_of_replaced_dates(self, frame, labels[0], key)
        rows = NodeRows(labels, bool(key))
        with reporting(progress, f"{':'.join(labels)} nodes".lstrip(), len(frame)) as report:
            return await load(
                self._connection, frame, rows, report, idempotency_key, self._timeout_s, key=key
            )

    async def load_edges(
        self,
        data: Any,
        label: str,
        *,
        source: str = "source",
        target: str = "target",
        source_key: NodeKey | None = None,
        target_key: NodeKey | None = None,
        upsert: bool = False,
        key: str | Sequence[str] = (),
        progress: Progress = True,
        idempotency_key: str | None = None,
    ) -> LoadResult:
        """Like :meth:`load_nodes`, for edges. The columns ``source`` and ``target`` name the ends.

        ``source_key=("Airport", "code")`` finds an end by that label and property, and is the
        default of ``target_key``. Without them, the columns hold CIDs. A row fails unless exactly
        one node matches each end.

        With ``upsert``, a row updates the edge with this label between its ends. ``key`` implies
        ``upsert``, and names the columns that distinguish parallel edges.
        """
        frame, key = Frame(data), listed(key)
        require_columns(frame, [source, target, *key])
        frame = without_metadata(frame, [source, target, *key])
        columns = [(source, _node_key(source_key)), (target, _node_key(target_key or source_key))]
        ends = await find_ends(self.using(consistency="strong"), frame, columns)
        if upsert or key:
            await warn_of_replaced_dates(self, frame, label, key, edges=True)
        rows = EdgeRows(label, is_upsert=upsert or bool(key))
        with reporting(progress, f"{label} edges", len(frame)) as report:
            return await load(
                self._connection,
                frame,
                rows,
                report,
                idempotency_key,
                self._timeout_s,
                key=key,
                ends=ends,
            )


def _node_key(key: NodeKey | None) -> NodeKey | None:
    match key:
        case None:
            return None
        case (str(label), str(name)):
            return label, name
    raise TypeError(f"expected a label and a property, such as ('Airport', 'code'), not {key!r}")
