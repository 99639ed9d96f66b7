"""Membership and rebalancing endpoints: list, change and remove members; control replica moves."""

from typing import Annotated, Final

import msgspec
from fastapi import Body, Depends, Path, Query, Response

from kotoba_server.gateway.problems import invalid
from kotoba_server.gateway.rendering.responses import json_response, to_fastapi
from kotoba_server.gateway.routes.dependencies import ServedCluster, given_once, no_parameters
from kotoba_server.gateway.routes.route_classes import json_route, new_router
from kotoba_server.gateway.schemas import members as schemas
from kotoba_server.gateway.schemas.problems import BAD_BODY, NOT_SERVING, UNAVAILABLE, problems

__all__ = ["router"]

BODY_BYTES_MAX: Final = 1 << 10

router: Final = new_router(route_class=json_route(BODY_BYTES_MAX), tags=["cluster"])


_Name = Annotated[str, Path(examples=["node3"], description="Its name, or its `member_id`.")]


@router.get(
    "/v1/members",
    summary="List members",
    response_model=schemas.MembersAnswer,
    responses=problems("invalid_request", *NOT_SERVING),
    dependencies=[Depends(given_once)],
)
async def get_members(
    parameters: Annotated[schemas.MembersParameters, Query()], database: ServedCluster
) -> Response:
    """Lists the members known to this server. Works even without a leader."""
    members = await database.members(removed=parameters.removed)
    return to_fastapi(json_response(msgspec.to_builtins(members)))


@router.delete(
    "/v1/members/{node_id}",
    summary="Remove a member",
    response_model=schemas.ListedMember,
    status_code=202,
    response_description="Accepted. The member leaves the list when its removal is complete.",
    responses=problems("invalid_request", "not_found", "storage_full", *UNAVAILABLE),
    dependencies=[Depends(given_once)],
)
async def remove_member(
    node_id: _Name,
    parameters: Annotated[schemas.RemovalParameters, Query()],
    database: ServedCluster,
) -> Response:
    """The member's replicas move to other servers. It is then removed and stops serving.

    With `force=true` its replicas are rebuilt without it, and its name becomes free. Started with
    an empty data folder and `--peers` of any member, it joins as a new member. A cluster with users
    or keys also requires its secret or a certificate.
    """
    member = await database.remove_member(node_id, force=parameters.force)
    return to_fastapi(json_response(msgspec.to_builtins(member), status=202))


@router.patch(
    "/v1/members/{node_id}",
    summary="Change a member, or cancel its removal",
    response_model=schemas.ListedMember,
    responses=problems(*BAD_BODY, "not_found", "already_exists", "storage_full", *UNAVAILABLE),
)
async def change_member(
    node_id: _Name,
    change: Annotated[schemas.MemberChange, Body(openapi_examples=schemas.CHANGES)],
    database: ServedCluster,
) -> Response:
    """`state` cancels an unfinished removal. After a change to the other fields, replicas and
    leaders are rebalanced.
    """
    if change.state is None:
        member = await database.change_member(
            node_id,
            zone=change.zone,
            role=change.role,
            virtual_nodes=change.virtual_nodes,
            given_up=change.given_up,
        )
    elif change == schemas.MemberChange(state=change.state):
        member = await database.keep_member(node_id)
    else:
        raise invalid("state", "cannot be combined with other fields")
    return to_fastapi(json_response(msgspec.to_builtins(member)))


@router.get(
    "/v1/rebalance",
    summary="Get the rebalancing status",
    response_model=schemas.Rebalancing,
    responses=problems("invalid_request", *UNAVAILABLE),
    dependencies=[Depends(no_parameters)],
)
async def get_rebalancing(database: ServedCluster) -> Response:
    """Shows the replica moves in progress, their sources and targets, and the remaining work."""
    return to_fastapi(json_response(msgspec.to_builtins(await database.rebalancing())))


@router.post(
    "/v1/rebalance",
    summary="Pause rebalancing, or set the leader zones",
    response_model=schemas.Rebalancing,
    responses=problems(*BAD_BODY, "storage_full", *UNAVAILABLE),
)
async def change_rebalancing(
    change: Annotated[schemas.RebalancingChange, Body()], database: ServedCluster
) -> Response:
    """Unless rebalancing is paused, replicas move to their assigned servers automatically, a few at
    a time.
    """
    status = await database.change_rebalancing(
        paused=change.paused, leader_zones=change.leader_zones
    )
    return to_fastapi(json_response(msgspec.to_builtins(status)))
