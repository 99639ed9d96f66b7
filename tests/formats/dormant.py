"""Golden accounts with dormant grants, in the data folder and the backups of 0.9.0.

``python -m tests.formats.dormant`` writes ``dormant-0.9.0.tar.gz``. It has one server without and
one with ``restricted-writes``, and what each user could do there: at a moment inside the last
backup, and at its end, after one more denial.
"""

import asyncio
import json
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import httpx

from cluster_core.catalog.credentials import generated_role
from tests.formats.backups import ADMIN_KEY
from tests.formats.folder import NOT_OF_THE_STORE
from tests.formats.releases import PATIENCE_S, back_up, client_of, cypher, pack, send, servers_of

__all__ = [
    "ARCHIVE",
    "DENIALS",
    "RELEASE",
    "WAKING",
    "as_documented",
    "deny_later",
    "fill",
    "generated_denials",
    "rights",
]

RELEASE: Final = "0.9.0"
ARCHIVE: Final = f"dormant-{RELEASE}"

_PASSWORD: Final = "correct horse"
_DATABASES: Final = ("neo4j", "shop")
_ROLES: Final = {
    "hiding": ("DENY READ {salary} ON GRAPH neo4j",),
    "blind": ("GRANT ACCESS ON DATABASE shop", "GRANT WRITE ON GRAPH shop"),
    "careful": ("DENY DELETE ON GRAPH neo4j",),
    "outside": ("DENY TRAVERSE ON GRAPH * RELATIONSHIPS SECRET", "GRANT CREATE ON GRAPH shop"),
    "late": (),
    "gateway": ("GRANT IMPERSONATE (*) ON DBMS",),
}
_USERS: Final = {
    "ada": "architect, hiding",  # dormant in neo4j, active in shop
    "bob": "blind",  # dormant, since he cannot read
    "cy": "architect, hiding, careful",  # activated by a finer rule
    "dan": "editor, outside",  # dormant on *, but activated in shop
    "eve": "editor, late",  # active until the later denial
    "fay": "editor",
}
_READ: Final = "MATCH (e:Employee) RETURN e.name, e.salary"
_ATTEMPTS: Final = (
    _READ,
    "MATCH (e:Employee) SET e.seen = true",
    "CREATE (:Visit)",
    "MATCH (v:Visit) DELETE v",
    "DROP INDEX missing IF EXISTS",
    "DROP CONSTRAINT missing IF EXISTS",
)
_FORBIDDEN: Final = "Neo.ClientError.Security.Forbidden"

WAKING: Final = "DENY SET PROPERTY {salary} ON GRAPH neo4j TO hiding"
"""In 0.9.0, this would activate all of ada's grants."""

_SCHEMA: Final = ("CREATE CONSTRAINT", "CREATE INDEX", "DROP CONSTRAINT", "DROP INDEX")
DENIALS: Final = sorted(
    f"DENY {privilege} TO `{generated_role('user', user)}`"
    for user, privilege in (
        *(("ada", f"{words} ON DATABASE `neo4j`") for words in _SCHEMA),
        ("ada", "WRITE ON GRAPH `neo4j`"),
        ("bob", "WRITE ON GRAPH `shop`"),
        ("dan", "WRITE ON GRAPH *"),
        ("eve", "WRITE ON GRAPH `neo4j`"),
    )
)
"""The result of the conversion, after the later denial."""


async def fill(http: httpx.AsyncClient) -> None:
    await cypher(http, "CREATE DATABASE shop WAIT")
    for database in _DATABASES:
        await cypher(http, f"USE {database} CREATE (:Employee {{name: 'a', salary: 1}})")
    for role, privileges in _ROLES.items():
        await cypher(http, f"CREATE ROLE {role}")
        for privilege in privileges:
            await cypher(http, f"{privilege} TO {role}")
    for user, roles in (_USERS | {"proxy": "gateway"}).items():
        await cypher(http, f"CREATE USER {user} SET PASSWORD '{_PASSWORD}' CHANGE NOT REQUIRED")
        await cypher(http, f"GRANT ROLE {roles} TO {user}")


async def deny_later(http: httpx.AsyncClient) -> None:
    await cypher(http, "DENY READ {salary} ON GRAPH neo4j TO late")


async def rights(http: httpx.AsyncClient) -> dict[str, Any]:
    """Return the rows or the error of each attempt. Impersonation saves a password hash each."""
    found = {}
    for user in _USERS:
        for database in _DATABASES:
            for statement in _ATTEMPTS:
                request = {"statement": statement, "impersonatedUser": user}
                path, login = f"/db/{database}/query/v2", ("proxy", _PASSWORD)
                body = (await http.post(path, json=request, auth=login)).json()
                outcome = body["errors"][0]["code"] if "errors" in body else body["data"]["values"]
                found[f"{user} in {database}: {statement}"] = outcome
    return found


def as_documented(released: dict[str, Any]) -> dict[str, Any]:
    """Return the rights after the conversion: a denial on ``*`` also covers ``shop``."""
    return released | {f"dan in shop: {text}": _FORBIDDEN for text in _ATTEMPTS if text != _READ}


async def generated_denials(http: httpx.AsyncClient) -> list[str]:
    commands = await cypher(http, "SHOW PRIVILEGES AS COMMANDS")
    return sorted(command for (command,) in commands if "TO `dormant-user-" in command)


async def _record_server(url: str, target: Path) -> dict[str, Any]:
    async with client_of(url, ADMIN_KEY) as http:
        await fill(http)
        await back_up(http, target)
        earlier = await rights(http)
        operation = {"op": "create_node", "labels": ["Moment"]}
        moment = (await send(http, "POST", "/v1/operations", operation))["timestamp"]
        await deny_later(http)
        await back_up(http, target)
        manifest = json.loads(max(target.glob("*/*/backup.json")).read_bytes())  # noqa: ASYNC240
        end = {"upto": manifest["upto"], "rights": await rights(http)}
        return {"moment": moment, "earlier_rights": earlier, **end}


def record() -> None:
    facts, files = {}, []
    with TemporaryDirectory() as temporary:
        work = Path(temporary)
        for name, more in ("plain", {}), ("opted-in", {"neo4j_behaviours": "restricted-writes"}):
            (target := work / name / "backups").mkdir(parents=True)
            options = {"partition_count": 1, "backup_targets": target, **more}
            variables = {"KOTOBA_ADMIN_KEY": ADMIN_KEY}
            with servers_of(RELEASE, 1, work / name, options, variables) as cluster:
                cluster.wait_ready(PATIENCE_S)
                facts[name] = asyncio.run(_record_server(cluster.urls[0], target))
            stored = (work / name / "node1").iterdir()
            files += (path for path in stored if not path.name.startswith(NOT_OF_THE_STORE))
            files += target.rglob("*")
        pack(ARCHIVE, work, filter(Path.is_file, files), facts)


if __name__ == "__main__":
    record()
