"""What administrators ask for with a body. These routes carry no load; they go the way of those
that do (``fast_path.py``), so that every body is read, bounded and refused by the same code."""

from __future__ import annotations

from typing import Final

import msgspec
from starlette.types import Receive, Scope

from cluster_core.common.hlc import parse_timestamp
from kotoba_server.gateway.access import digest_of, new_key
from kotoba_server.gateway.bodies import Answering, Bodies
from kotoba_server.gateway.paths import (
    BACKUPS_PATH,
    FOLLOW_PATH,
    INDEXES_PATH,
    INSIST_PATH,
    KEYS_PATH,
    LEADER_PATH,
    LOAD_FINISH_PATH,
    LOAD_PAGES_PATH,
    MEMBER_PATH,
    PIN_PATH,
    PROMOTE_PATH,
    REBALANCE_PATH,
    RESTORE_PATH,
    STOP_PATH,
    SWITCH_PATH,
)
from kotoba_server.gateway.ports import Database
from kotoba_server.gateway.problems import HttpResponse, invalid
from kotoba_server.gateway.rendering import index_json, json_answer, key_json
from kotoba_server.gateway.requests import headers_of, media_type_of, parameters_of, time_of
from kotoba_server.gateway.schemas.backups import BACKUP_REQUEST, PIN_REQUEST
from kotoba_server.gateway.schemas.indexes import INDEX_REQUEST
from kotoba_server.gateway.schemas.keys import KEY_REQUEST
from kotoba_server.gateway.schemas.members import MEMBER_CHANGE, REBALANCING_CHANGE, MemberChange
from kotoba_server.gateway.schemas.reads import NoParameters
from kotoba_server.gateway.schemas.restore import INSISTENCE, LOAD_END, PAGE_TYPE, RESTORE_REQUEST
from kotoba_server.gateway.schemas.standby import FOLLOW_REQUEST
from kotoba_server.gateway.schemas.status import LEADER_REQUEST, PARTITION_NUMBER
from kotoba_server.peers.standby_client import FOLLOWERS_PATH, QUESTION_TYPE

__all__ = ["Administering"]

_QUESTION_ONLY: Final = frozenset({QUESTION_TYPE.encode()})
_PAGE_ONLY: Final = frozenset({PAGE_TYPE})

INDEX_BYTES_MAX: Final = 16 << 10
LEADER_BYTES_MAX: Final = 1 << 10
MEMBER_BYTES_MAX: Final = 1 << 10
REBALANCE_BYTES_MAX: Final = 1 << 10
BACKUP_BYTES_MAX: Final = 4 << 10
KEY_REQUEST_BYTES_MAX: Final = 1 << 10
FOLLOW_BYTES_MAX: Final = 1 << 10
RESTORE_BYTES_MAX: Final = 4 << 10


class Administering:
    """``by_route`` has who answers each path."""

    def __init__(self, database: Database, bodies: Bodies) -> None:
        self._database = database
        self._bodies = bodies
        self.by_route: Final[dict[str, Answering]] = {
            INDEXES_PATH: self._index,
            KEYS_PATH: self._key,
            BACKUPS_PATH: self._backup,
            PIN_PATH: self._pin,
            LEADER_PATH: self._leader,
            MEMBER_PATH: self._member,
            REBALANCE_PATH: self._rebalance,
            RESTORE_PATH: self._restore,
            FOLLOW_PATH: self._follow,
            SWITCH_PATH: self._change_following,
            PROMOTE_PATH: self._change_following,
            STOP_PATH: self._change_following,
            FOLLOWERS_PATH: self._answer_follower,
            INSIST_PATH: self._insist,
            LOAD_PAGES_PATH: self._load_page,
            LOAD_FINISH_PATH: self._finish_load,
        }

    async def _index(self, scope: Scope, receive: Receive) -> HttpResponse:
        request = await self._bodies.request(scope, receive, INDEX_REQUEST, INDEX_BYTES_MAX)
        index, is_new = await self._database.declare_index(
            request.label, *request.names(), unique=request.unique
        )
        return json_answer(index_json(index), status=201 if is_new else 200)

    async def _key(self, scope: Scope, receive: Receive) -> HttpResponse:
        request = await self._bodies.request(scope, receive, KEY_REQUEST, KEY_REQUEST_BYTES_MAX)
        expires = request.expires_at
        text = new_key()
        made = await self._database.create_key(
            request.name,
            request.role,
            digest_of(text),
            expires_at=None if expires is None else parse_timestamp(expires, where="expires_at"),
        )
        return json_answer({**key_json(made), "key": text}, status=201)

    async def _backup(self, scope: Scope, receive: Receive) -> HttpResponse:
        request = await self._bodies.request(scope, receive, BACKUP_REQUEST, BACKUP_BYTES_MAX)
        job = await self._database.back_up(
            request.target,
            full=request.full,
            after=time_of(request.after, "after"),
            every_s=request.every_s,
            full_every_s=request.full_every_s,
            share=request.share,
        )
        return json_answer(msgspec.to_builtins(job), status=202)

    async def _pin(self, scope: Scope, receive: Receive) -> HttpResponse:
        request = await self._bodies.request(scope, receive, PIN_REQUEST, BACKUP_BYTES_MAX)
        timestamp = time_of(request.timestamp, "timestamp")
        name: str = scope["path_params"]["name"]
        pin = await self._database.put_pin(name, timestamp, lease_s=request.lease_s)
        return json_answer(msgspec.to_builtins(pin))

    async def _leader(self, scope: Scope, receive: Receive) -> HttpResponse:
        partition: str = scope["path_params"]["partition"]
        if not PARTITION_NUMBER.fullmatch(partition):
            raise invalid("path.partition", "is not the number of a partition")
        request = await self._bodies.request(scope, receive, LEADER_REQUEST, LEADER_BYTES_MAX)
        status = await self._database.transfer_leadership(int(partition), request.node_id)
        return json_answer(msgspec.to_builtins(status))

    async def _member(self, scope: Scope, receive: Receive) -> HttpResponse:
        name: str = scope["path_params"]["node_id"]
        change = await self._bodies.request(scope, receive, MEMBER_CHANGE, MEMBER_BYTES_MAX)
        if change.state is None:
            member = await self._database.change_member(
                name,
                zone=change.zone,
                role=change.role,
                virtual_nodes=change.virtual_nodes,
                given_up=change.given_up,
            )
        elif change == MemberChange(state=change.state):
            member = await self._database.keep_member(name)
        else:
            raise invalid("state", "goes without the others: what it takes back is one decision")
        return json_answer(msgspec.to_builtins(member))

    async def _rebalance(self, scope: Scope, receive: Receive) -> HttpResponse:
        change = await self._bodies.request(scope, receive, REBALANCING_CHANGE, REBALANCE_BYTES_MAX)
        status = await self._database.change_rebalancing(
            paused=change.paused, leader_zones=change.leader_zones
        )
        return json_answer(msgspec.to_builtins(status))

    async def _restore(self, scope: Scope, receive: Receive) -> HttpResponse:
        request = await self._bodies.request(scope, receive, RESTORE_REQUEST, RESTORE_BYTES_MAX)
        status = await self._database.restore(
            request.target,
            cluster=request.cluster,
            as_of=None if request.as_of is None else parse_timestamp(request.as_of, where="as_of"),
            with_keys=request.with_keys,
            forget_keys=request.forget_keys,
        )
        return json_answer(msgspec.to_builtins(status), status=202)

    async def _insist(self, scope: Scope, receive: Receive) -> HttpResponse:
        seen = await self._bodies.request(scope, receive, INSISTENCE, RESTORE_BYTES_MAX)
        status = await self._database.insist_on_restore(seen.state)
        return json_answer(msgspec.to_builtins(status), status=202)

    async def _follow(self, scope: Scope, receive: Receive) -> HttpResponse:
        request = await self._bodies.request(scope, receive, FOLLOW_REQUEST, FOLLOW_BYTES_MAX)
        status = await self._database.follow(request.source)
        return json_answer(msgspec.to_builtins(status), status=202)

    async def _change_following(self, scope: Scope, receive: Receive) -> HttpResponse:
        """A body says nothing; the request has come when that has."""
        parameters_of(scope["query_string"], NoParameters)
        await self._bodies.read(scope, receive, headers_of(scope), FOLLOW_BYTES_MAX)
        database = self._database
        changes = {
            SWITCH_PATH: database.switch,
            PROMOTE_PATH: database.promote,
            STOP_PATH: database.stop_following,
        }
        return json_answer(msgspec.to_builtins(await changes[scope["path"]]()), status=202)

    async def _answer_follower(self, scope: Scope, receive: Receive) -> HttpResponse:
        headers = headers_of(scope)
        parameters_of(scope["query_string"], NoParameters)
        question = await self._bodies.read(scope, receive, headers, FOLLOW_BYTES_MAX)
        media_type_of(headers, _QUESTION_ONLY)
        answer = await self._database.answer_follower(question)
        return HttpResponse(200, [(b"content-type", QUESTION_TYPE.encode())], answer)

    async def _load_page(self, scope: Scope, receive: Receive) -> HttpResponse:
        headers = headers_of(scope)
        media_type_of(headers, _PAGE_ONLY)
        parameters_of(scope["query_string"], NoParameters)
        page = await self._bodies.read(scope, receive, headers)
        await self._bodies.turn(page)
        rows = await self._database.load_page(scope["path_params"]["initial"], page)
        return json_answer({"rows": rows})

    async def _finish_load(self, scope: Scope, receive: Receive) -> HttpResponse:
        end = await self._bodies.request(scope, receive, LOAD_END, RESTORE_BYTES_MAX)
        status = await self._database.finish_load(scope["path_params"]["initial"], int(end.sum, 16))
        return json_answer(msgspec.to_builtins(status), status=202)
