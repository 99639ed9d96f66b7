"""The statements that create a database's indexes and constraints in Neo4j 5."""

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from kotoba_server.cli.exports.neo4j.literals import escaped_name, needs_escapes
from kotoba_server.connection.api import Api

__all__ = ["Definitions", "Schema", "read_definitions", "schema_of"]

Row = dict[str, Any]

_OLD_PROVIDER: Final = ", indexProvider: 'vector-1.0'}"
"""Neo4j refuses it together with the settings that every vector index has here."""


class Definitions(NamedTuple):
    """The rows of ``SHOW INDEXES`` and ``SHOW CONSTRAINTS``."""

    indexes: list[Row]
    constraints: list[Row]


class Schema(NamedTuple):
    script: str
    omitted: list[str]
    """The omitted indexes, constraints and options, each with its reason."""
    enterprise: list[str]
    """The constraints that Neo4j Community refuses. They come last, so that all else is loaded."""
    escaped: list[str]
    """The indexes and constraints with Unicode escapes in a name, which only Neo4j decodes."""


async def read_definitions(api: Api) -> Definitions:
    """Read the current schema, which has no history."""
    return Definitions(await _listing(api, "INDEXES"), await _listing(api, "CONSTRAINTS"))


def schema_of(definitions: Definitions, oversized: Mapping[str, int]) -> Schema:
    """``oversized`` counts, for each index, the keys that are too large for Neo4j."""
    indexes, constraints = definitions
    obstacles = _obstacles(indexes, oversized)
    # A new Neo4j database has both lookup indexes, and a constraint brings its own index.
    plain = [row for row in indexes if row["type"] != "LOOKUP" and not row["owningConstraint"]]
    kept = [row for row in (*plain, *constraints) if row["name"] not in obstacles]
    last = [row for row in kept if row in constraints and not row["type"].endswith("UNIQUENESS")]
    omitted = list(obstacles.values())
    for row in kept:
        if row["createStatement"].endswith(_OLD_PROVIDER):
            row["createStatement"] = row["createStatement"].removesuffix(_OLD_PROVIDER) + "}"
            omitted.append(f"the index {row['name']!r}: it has the default provider")
    statements = [
        *(row["createStatement"] for row in kept if row not in last),
        "CALL db.awaitIndexes(86400)",
        *(row["createStatement"] for row in last),
    ]
    script = "".join(f"{escaped_name(statement)};\n" for statement in statements)
    escaped = [row["name"] for row in kept if needs_escapes(row["createStatement"])]
    return Schema(script, omitted, [row["name"] for row in last], escaped)


def _obstacles(indexes: list[Row], oversized: Mapping[str, int]) -> dict[str, str]:
    """Return a line of the report for each index or constraint that Neo4j would refuse, by name."""
    obstacles: dict[str, str] = {}
    owners: dict[str, str] = {}
    for row in sorted(indexes, key=lambda row: not row["owningConstraint"]):
        name, labels, properties = row["name"], row["labelsOrTypes"], row["properties"]
        if row["owningConstraint"] and row["state"] != "ONLINE":
            why = "it is not in force, so the data may violate it"
        elif row["type"] == "VECTOR" and (labels[1:] or properties[1:]):
            why = "a vector index of Neo4j 5 has one label and no filters"
        elif row["options"]["indexConfig"].get("fulltext.analyzer") == "tamil":
            why = "Neo4j 5 lacks its analyzer"
        elif count := oversized.get(name):
            why = f"a value is too large for Neo4j to index ({count:,} element{'s' * (count > 1)})"
        else:
            scope = repr((row["type"], row["entityType"], labels, properties))
            if (owner := owners.setdefault(scope, name)) == name:
                continue
            why = f"Neo4j allows none beside {owner!r}, which indexes the same properties"
        subject = "constraint" if row["owningConstraint"] else "index"
        obstacles[name] = f"the {subject} {name!r}: {why}"
    return obstacles


async def _listing(api: Api, subject: str) -> list[Row]:
    body = {"statement": f"SHOW {subject} YIELD *"}
    result = (await api.request("POST", "/v1/cypher", body=body)).json()
    return [dict(zip(result["columns"], row, strict=True)) for row in result["rows"]]
