"""Partition endpoints: replicas and leaders, lookup by CID, and leader transfer."""

from typing import Annotated, Any, Final

import msgspec
from fastapi import Body, Depends, Path, Query, Response
from pydantic import BaseModel, ConfigDict

from cluster_core.graph.model.cid import parse_cid
from kotoba_server.gateway.problems import invalid
from kotoba_server.gateway.rendering.responses import json_response, to_fastapi
from kotoba_server.gateway.routes.dependencies import ServedDatabase, given_once, no_parameters
from kotoba_server.gateway.routes.route_classes import json_route, new_router
from kotoba_server.gateway.schemas import status as schemas
from kotoba_server.gateway.schemas.problems import BAD_BODY, NOT_SERVING, UNAVAILABLE, problems
from kotoba_server.gateway.schemas.values import CidText

__all__ = ["router"]

BODY_BYTES_MAX: Final = 1 << 10

router: Final = new_router(route_class=json_route(BODY_BYTES_MAX), tags=["cluster"])

_PROBLEMS: Final = problems("invalid_request", "not_found", *NOT_SERVING)


class KeyParameters(BaseModel):
    model_config = ConfigDict(extra="forbid")

    key: CidText


@router.get(
    "/v1/partitions",
    summary="List partitions",
    response_model=schemas.PartitionsAnswer,
    responses=_PROBLEMS,
    dependencies=[Depends(no_parameters)],
)
async def get_partitions(database: ServedDatabase) -> Response:
    partitions = await database.partitions()
    return to_fastapi(json_response({"partitions": msgspec.to_builtins(partitions)}))


@router.get(
    "/v1/partitions/of",
    summary="Find the partition of a CID",
    response_model=schemas.PartitionOfKey,
    responses=_PROBLEMS,
    dependencies=[Depends(given_once)],
)
async def get_partition_of(
    parameters: Annotated[KeyParameters, Query()], database: ServedDatabase
) -> Response:
    """Returns the partition that stores the node with this CID. An edge is stored with its source
    node.
    """
    partition = await database.partition_of(parse_cid(parameters.key, "query.key"))
    document: dict[str, Any] = {
        "key": parameters.key,
        **msgspec.to_builtins(partition),
        "nodes": [replica.node_id for replica in partition.replicas],
    }
    return to_fastapi(json_response(document))


@router.get(
    "/v1/partitions/{partition}",
    summary="Get a partition",
    response_model=schemas.Partition,
    responses=_PROBLEMS,
    dependencies=[Depends(no_parameters)],
)
async def get_partition(
    partition: Annotated[str, Path(pattern="^[0-9]{1,4}$", examples=["17"])],
    database: ServedDatabase,
) -> Response:
    status = await database.partition(int(partition))
    return to_fastapi(json_response(msgspec.to_builtins(status)))


@router.post(
    "/v1/partitions/{partition}/leader",
    summary="Transfer the leadership of a partition",
    response_model=schemas.Partition,
    response_description="The server is now the leader.",
    responses=problems(*BAD_BODY, "not_found", *UNAVAILABLE, "storage_full"),
)
async def transfer_leadership(
    partition: Annotated[str, Path(json_schema_extra={"pattern": "^[0-9]{1,4}$"}, examples=["17"])],
    request: Annotated[schemas.LeaderRequest, Body()],
    database: ServedDatabase,
) -> Response:
    """Makes a voter of the partition its leader, and its preferred leader from now on. No write in
    progress is lost.
    """
    if not schemas.PARTITION_NUMBER.fullmatch(partition):
        raise invalid("path.partition", "is not a partition number")
    status = await database.transfer_leadership(int(partition), request.node_id)
    return to_fastapi(json_response(msgspec.to_builtins(status)))
