"""Copies the indexes and constraints of a source, and finds what else it defines.

The statements are built from the columns of ``SHOW INDEXES`` and ``SHOW CONSTRAINTS``. Their
``createStatement`` is not used: its syntax is that of the source's release, and it would let the
source run any statement in the target.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Any, Final, NamedTuple

from neo4j.exceptions import DriverError, Neo4jError

from cluster_core.common.cypher_names import backticked, expiry_command
from cluster_core.errors import InvalidRequest
from cluster_core.search.kinds import normalized_config
from kotoba_server.command_errors import CommandFailed
from kotoba_server.connection.api import Api, GaveUp
from kotoba_server.importer.bolt_source.connection import Connection, Listing
from kotoba_server.importer.bolt_source.memgraph import in_neo4j_columns
from kotoba_server.importer.progress import Meter

__all__ = ["Schema", "create_schema", "read_schema"]

_INDEX_KINDS: Final = {
    "BTREE": "RANGE",
    **{kind: kind for kind in ("RANGE", "TEXT", "POINT", "LOOKUP", "FULLTEXT", "VECTOR")},
}
_REQUIREMENTS: Final = {
    "UNIQUENESS": "UNIQUE",
    "KEY": "KEY",
    "PROPERTY_EXISTENCE": "NOT NULL",
    "PROPERTY_TYPE": "::",
}
"""By the end of a constraint's type, whose beginning differs between releases."""
_PROPERTY_TYPE: Final = re.compile(r"[A-Z0-9 <>()|]+")
_BUILT_IN_ROLES: Final = {"PUBLIC", "admin", "architect", "editor", "publisher", "reader", "writer"}
_ADMINISTRATION: Final = (
    ("users", "SHOW USERS", "system", "user"),
    ("roles", "SHOW ROLES", "system", "role"),
    ("triggers", "CALL apoc.trigger.list()", None, "name"),
)
_TIMEOUT_MS: Final = 50_000
_REFUSED: Final = (HTTPStatus.CONFLICT, HTTPStatus.UNPROCESSABLE_ENTITY)


class Definition(NamedTuple):
    subject: str
    """``index`` or ``constraint``."""
    name: str
    statement: str
    """Takes the parameters ``name`` and ``config``."""
    scope: tuple[object, ...]
    """The kind and what it covers, in a form that does not depend on the server."""
    config: Mapping[str, Any] = {}


@dataclass(slots=True)
class Schema:
    definitions: list[Definition] = field(default_factory=list)
    omitted: list[str] = field(default_factory=list)
    """Indexes and constraints that the source has and the target lacks, with the reasons."""
    remarks: list[str] = field(default_factory=list)
    """Other things that are not copied, and whose lack does not make the import incomplete."""
    optional: set[str] = field(default_factory=set)
    """The subjects that Neo4j's commands do not list. An import succeeds without them."""

    def omit(self, subject: str, name: object, why: object) -> None:
        lines = self.remarks if subject in self.optional else self.omitted
        lines.append(f"the {subject} {name}: {why}")


class _Unsupported(Exception):
    pass


def read_schema(connection: Connection) -> Schema:
    schema = Schema()
    indexes = connection.listing("SHOW INDEXES YIELD *", "SHOW INDEXES", "CALL db.indexes()")
    if indexes is None:
        schema.optional.add("index")
        indexes = connection.listing("SHOW INDEX INFO")
    constraints = connection.listing("SHOW CONSTRAINTS", "CALL db.constraints()")
    if constraints is None:
        schema.optional.add("constraint")
        constraints = connection.listing("SHOW CONSTRAINT INFO")
    for subject, rows in (("constraints", constraints), ("indexes", indexes)):
        if rows is None:
            schema.remarks.append(f"{subject}, if any: the source does not list them to this user")
    owned = {row.get("name"): row for row in indexes or () if _is_owned(row)}
    if constraints is None:
        schema.remarks += (
            f"the constraint {row.get('owningConstraint') or name}: the source lists only its "
            "index; run the command again as a user who may SHOW CONSTRAINTS"
            for name, row in owned.items()
        )
    plain = [row for row in in_neo4j_columns(indexes) if not _is_owned(row)]
    typed = [_with_type(row, owned) for row in in_neo4j_columns(constraints)]
    for subject, rows, define in (("constraint", typed, _constraint), ("index", plain, _index)):
        for row in rows:
            try:
                schema.definitions.append(define(row, schema.remarks))
            except _Unsupported as error:
                name = row.get("name") or row.get("indexName") or "without a name"
                schema.omit(subject, name, error)
    schema.remarks += _administration(connection)
    return schema


def _is_owned(index: Mapping[str, Any]) -> bool:
    """Return whether a constraint brings this index along. Neo4j 4 says so by ``uniqueness``."""
    return bool(index.get("owningConstraint")) or index.get("uniqueness") == "UNIQUE"


def _with_type(row: dict[str, Any], owned: Mapping[Any, dict[str, Any]]) -> dict[str, Any]:
    """Complete a row of ``db.constraints()``, which has only a description, from its index."""
    index = owned.get(row.get("name"))
    if "type" in row or index is None:
        return row
    is_key = str(row.get("description")).endswith(" KEY")
    return index | {"type": "KEY" if is_key else "UNIQUENESS"}


def _constraint(row: Mapping[str, Any], _remarks: list[str]) -> Definition:
    kind = str(row.get("type"))
    requirement = _requirement(kind)
    if requirement is None:
        raise _Unsupported(row.get("description") or f"the type {kind} is not supported")
    if requirement == "::":
        if not _PROPERTY_TYPE.fullmatch(property_type := str(row.get("propertyType"))):
            raise _Unsupported(f"the property type {property_type} is not supported")
        requirement += f" {property_type}"
    target = f"FOR {_pattern(row)} REQUIRE ({_properties(row)}) IS {requirement}"
    statement = f"CREATE CONSTRAINT $name IF NOT EXISTS {target}"
    return Definition("constraint", _name(row), statement, _scope(row))


def _index(row: Mapping[str, Any], remarks: list[str]) -> Definition:
    kind = _INDEX_KINDS.get(str(row.get("type")))
    if kind is None:
        raise _Unsupported(row.get("description") or f"the type {row.get('type')} is not supported")
    if kind == "LOOKUP":
        target = "(e) ON EACH labels(e)" if _is_of_nodes(row) else "()-[e]-() ON EACH type(e)"
    elif kind == "FULLTEXT":
        target = f"{_pattern(row)} ON EACH [{_properties(row)}]"
    elif kind == "VECTOR" and (filters := _properties(row, slice(1, None))):
        target = f"{_pattern(row)} ON ({_properties(row, slice(1))}) WITH [{filters}]"
    else:
        target = f"{_pattern(row)} ON ({_properties(row)})"
    statement = f"CREATE {kind} INDEX $name IF NOT EXISTS FOR {target}"
    if _scope(row) == ("RANGE", True, {"TTL"}, {"ttl"}):
        command = expiry_command(_name(row), "PT0S")
        remarks.append(f"the expiry of :TTL nodes, if APOC deleted them; to start it: {command}")
    if kind not in ("FULLTEXT", "VECTOR"):
        return Definition("index", _name(row), statement, _scope(row))
    statement += " OPTIONS {indexConfig: $config}"
    config = _config(kind.lower(), row, remarks)
    return Definition("index", _name(row), statement, _scope(row), config)


def _scope(row: Mapping[str, Any]) -> tuple[object, ...]:
    kind = str(row.get("type"))
    names = (frozenset(row.get(column) or ()) for column in ("labelsOrTypes", "properties"))
    return (_INDEX_KINDS.get(kind) or _requirement(kind), _is_of_nodes(row), *names)


def _requirement(kind: str) -> str | None:
    return next((text for end, text in _REQUIREMENTS.items() if kind.endswith(end)), None)


def _config(kind: str, row: Mapping[str, Any], remarks: list[str]) -> dict[str, Any]:
    """Return the settings of a search index that the target knows."""
    if "options" not in row:
        remarks.append(f"the settings of the index {_name(row)}: the source does not list them")
    listed = dict((row.get("options") or {}).get("indexConfig") or {})
    listed.pop("vector.default_search_expansion_factor", None)  # it would have no effect
    if quantization := listed.pop("vector.quantization.type", None):
        listed["vector.quantization.enabled"] = str(quantization).upper() != "NONE"
    config = {}
    for setting, value in listed.items():
        try:
            if value is not None:
                normalized_config(kind, {setting: value})
                config[setting] = value
        except InvalidRequest as error:
            remarks.append(f"{setting} = {value!r} of the index {_name(row)}: {error.detail}")
    return config


def _name(row: Mapping[str, Any]) -> str:
    if not row.get("name"):
        raise _Unsupported("the source does not list its name")
    return str(row["name"])


def _is_of_nodes(row: Mapping[str, Any]) -> bool:
    return row.get("entityType") != "RELATIONSHIP"


def _pattern(row: Mapping[str, Any]) -> str:
    labels = "|".join(_quoted(row, "labelsOrTypes"))
    return f"(e:{labels})" if _is_of_nodes(row) else f"()-[e:{labels}]-()"


def _properties(row: Mapping[str, Any], part: slice = slice(None)) -> str:
    return ", ".join(f"e.{name}" for name in _quoted(row, "properties")[part])


def _quoted(row: Mapping[str, Any], column: str) -> list[str]:
    names = row.get(column)
    if not names or not isinstance(names, list):
        raise _Unsupported(f"the source does not list its {column}")
    return [backticked(str(name)) for name in names]


def _administration(connection: Connection) -> Iterator[str]:
    """List the users, roles and triggers, as far as the source shows them."""
    for subject, statement, database, column in _ADMINISTRATION:
        try:
            rows = connection.listing(statement, database=database) or ()
        except DriverError, Neo4jError:
            yield f"{subject}, if any: the source failed to list them"
            continue
        built_in = _BUILT_IN_ROLES if subject == "roles" else set()
        if names := {str(row[column]) for row in rows if row.get(column)} - built_in:
            yield f"{subject}: {', '.join(sorted(names))}"


async def create_schema(api: Api, schema: Schema, meter: Meter) -> list[Definition]:
    """Create the definitions, and return those that are ready. The others are omitted."""
    if not schema.definitions:
        return []
    meter.begin("indexes and constraints", float(len(schema.definitions) + 1), unit="definitions")
    failures: dict[str, str] = {}
    for number, (_, name, statement, _, config) in enumerate(schema.definitions, start=1):
        try:
            await _run(api, statement, name=name, config=config)
        except GaveUp:
            raise
        except CommandFailed as error:
            failures[name] = str(error)
        meter.advance(float(number), 1)
    await _run(api, "CALL db.awaitIndexes()", accept=_REFUSED)  # The listing names a failed index.
    indexes = await _run(api, "SHOW INDEXES YIELD *")
    failures |= {row["name"]: row["failureMessage"] for row in indexes if row["failureMessage"]}
    listed = {"index": indexes, "constraint": await _run(api, "SHOW CONSTRAINTS")}
    scopes = {(subject, row["name"]): _scope(row) for subject in listed for row in listed[subject]}
    created = []
    for definition in schema.definitions:
        subject, name = definition[:2]
        scope = scopes.get((subject, name))
        if scope not in (None, definition.scope):  # IF NOT EXISTS is content with the name.
            failures[name] = "the target has a different one of that name"
        if name in failures:
            schema.omit(subject, name, failures[name])
        elif scope is not None:
            created.append(definition)
        else:
            schema.remarks.append(f"the {subject} {name}: an equal one exists under another name")
    return created


async def _run(
    api: Api, statement: str, *, accept: tuple[int, ...] = (), **parameters: Any
) -> Listing:
    body = {"statement": statement, "parameters": parameters, "timeout_ms": _TIMEOUT_MS}
    result = (await api.request("POST", "/v1/cypher", body=body, accept=accept)).json()
    return [dict(zip(result["columns"], row, strict=True)) for row in result.get("rows", [])]
