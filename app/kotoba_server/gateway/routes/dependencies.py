"""FastAPI dependencies of the endpoints.

Every dependency is a coroutine, because FastAPI would run a plain function in a thread.
"""

from typing import Annotated

from fastapi import Depends, Header, Request

from cluster_core.common.hlc import parse_timestamp
from cluster_core.common.scheduling.time_slice import TimeSlice
from cluster_core.common.types import Timestamp
from kotoba_server.gateway.data_handlers import DataHandlers
from kotoba_server.gateway.databases import served_by
from kotoba_server.gateway.metrics import Metrics
from kotoba_server.gateway.parsing.bodies import Bodies
from kotoba_server.gateway.parsing.requests import given_in, headers_of, parameters_of
from kotoba_server.gateway.ports import Database, Graph
from kotoba_server.gateway.schemas.reads import NoParameters
from kotoba_server.gateway.schemas.values import Omissible, TimestampText
from kotoba_server.gateway.status_handlers import as_seen

__all__ = [
    "RequestTimeSlice",
    "ServedBodies",
    "ServedCluster",
    "ServedDatabase",
    "ServedMetrics",
    "Session",
    "given_once",
    "handlers_of",
    "no_parameters",
]


async def _cluster(request: Request) -> Database:
    cluster: Database = request.app.state.database
    return as_seen(cluster, request.scope)


async def _database(request: Request) -> Graph:
    return as_seen(served_by(request.scope, request.app.state.database), request.scope)


async def _metrics(request: Request) -> Metrics:
    metrics: Metrics = request.app.state.metrics
    return metrics


async def _bodies(request: Request) -> Bodies:
    bodies: Bodies = request.app.state.bodies
    return bodies


def handlers_of(request: Request) -> DataHandlers:
    handlers: DataHandlers = request.app.state.handlers
    return handlers


async def _time_slice(request: Request) -> TimeSlice:
    return (await _bodies(request)).time_slice()


async def _session(
    kotoba_session: Annotated[
        Omissible[TimestampText],
        Header(
            alias="Kotoba-Session", description="The read sees all writes up to this timestamp."
        ),
    ] = None,
) -> Timestamp | None:
    if kotoba_session is None:
        return None
    return parse_timestamp(kotoba_session, where="header.kotoba-session")


async def given_once(request: Request) -> None:
    """Reject repeated parameters and headers; FastAPI would silently use the last one."""
    headers_of(request.scope)
    given_in(request.scope["query_string"])


async def no_parameters(request: Request) -> None:
    """Reject any query parameter."""
    if request.scope["query_string"]:
        parameters_of(request.scope["query_string"], NoParameters)


ServedCluster = Annotated[Database, Depends(_cluster)]
ServedDatabase = Annotated[Graph, Depends(_database)]
"""The database that the path names, or else ``neo4j``."""
RequestTimeSlice = Annotated[TimeSlice, Depends(_time_slice)]
ServedBodies = Annotated[Bodies, Depends(_bodies)]
ServedMetrics = Annotated[Metrics, Depends(_metrics)]
Session = Annotated[Timestamp | None, Depends(_session)]
