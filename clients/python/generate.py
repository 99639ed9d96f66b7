"""Code generator for the Python client, run by ``make clients``.

- ``kotoba_client/models.py``: response models, from the OpenAPI document
- ``kotoba_client/_sync/``: the synchronous client, from ``kotoba_client/_async/``

``generate.py <folder>`` writes to that folder instead, which the freshness test uses.
"""

from __future__ import annotations

import json
import re
import subprocess
import sys
from collections.abc import Iterator, Mapping
from copy import deepcopy
from pathlib import Path
from textwrap import dedent, fill, indent
from typing import Any, Final

HERE: Final = Path(__file__).resolve().parent
DOCUMENT: Final = HERE.parents[1] / "openapi" / "openapi.json"
PACKAGE: Final = HERE / "kotoba_client"
WIDTH: Final = 100

Schema = Mapping[str, Any]

# Response models

WANTED: Final = (
    *("Node", "Edge", "Version", "Counted", "TraversedNode", "TraversedEdge", "PathRow", "Graph"),
    *("Statistics", "OperationAnswer", "Problem"),
    *("CypherStatistics", "PlanStep"),
    *("Change", "Resolved", "ClusterEvent"),
    *("ClusterStatus", "Index", "BackupJob", "Restore"),
)
"""Root schemas; those they reference are generated too. Request types are in ``operations.py``."""

SPECIAL: Final = {
    "Properties": ("dict[str, Any]", "properties_from_json"),
    "JsonValue": ("Any", "value_from_json"),
    "Entity": ("Entity", "entity_from_json"),
}
"""Schemas that need custom decoding, each with its Python type and decoder function."""

SIMPLE: Final = {"string": "str", "integer": "int", "number": "float", "boolean": "bool"}

HEAD: Final = '''
    """What the database answers: written by ``make clients`` from its OpenAPI document.

    Timestamps are strings that sort: milliseconds since 1970, a dot, and a counter of five digits.
    """

    from __future__ import annotations

    from typing import TYPE_CHECKING, Any, Literal, TypeAlias

    from msgspec import Struct, convert
    from msgspec.structs import force_setattr

    from kotoba_client.values import properties_from_json, value_from_json
'''

ENTITY: Final = '''
    if TYPE_CHECKING:
        Entity: TypeAlias = Node | Edge
    else:  # told apart by entity_from_json
        Entity = Any


    def entity_from_json(entity: Any) -> Any:
        """The node or edge that ``entity`` is."""
        if not isinstance(entity, dict):
            return entity
        return convert(entity, Edge if "source_cid" in entity else Node)
'''


def models(schemas: Mapping[str, Schema]) -> str:
    names = sorted(reachable(schemas))
    enums = [name for name in names if "enum" in schemas[name]]
    structs = [name for name in names if "properties" in schemas[name]]
    exported = sorted([*enums, *structs, "Entity"])
    return "\n\n".join(
        [
            dedent(HEAD).strip(),
            f"__all__ = {[*exported, 'entity_from_json']}",
            closed_sets({name: schemas[name]["enum"] for name in enums}),
            *(struct(name, schemas[name]) for name in structs),
            dedent(ENTITY).strip(),
        ]
    )


def with_named_enums(schemas: Mapping[str, Schema]) -> dict[str, Schema]:
    """Turn each inline enum into a named schema, such as ``ChangeOp``."""
    named: dict[str, Any] = deepcopy(dict(schemas))
    for name in schemas:
        for field, part in named[name].get("properties", {}).items():
            if "enum" in part:
                enum = name + field.title().replace("_", "")
                assert enum not in named
                named[enum] = {"enum": part["enum"]}
                part["$ref"] = enum
    return named


def reachable(schemas: Mapping[str, Schema]) -> set[str]:
    found: set[str] = set()
    ahead = list(WANTED)
    while ahead:
        name = ahead.pop()
        if name not in found and name not in SPECIAL:
            found.add(name)
            ahead += references(schemas[name])
    return found


def references(part: Any) -> Iterator[str]:
    if isinstance(part, Mapping):
        if "$ref" in part:
            yield name_in(part)
        part = list(part.values())
    if isinstance(part, list):
        for inner in part:
            yield from references(inner)


def name_in(reference: Schema) -> str:
    return str(reference["$ref"]).rpartition("/")[2]


def closed_sets(enums: Mapping[str, list[str]]) -> str:
    """Emit enums as literals for the type checker only, because a newer server may add values."""
    literals = [f"    {name}: TypeAlias = Literal{members}" for name, members in enums.items()]
    strings = [f"    {name} = str" for name in enums]
    return "\n".join(
        ["if TYPE_CHECKING:", *literals, "else:  # a newer database may say more", *strings]
    )


def struct(name: str, schema: Schema) -> str:
    required = set(schema.get("required", ()))
    lines = [f"class {name}(Struct, frozen=True, kw_only=True, omit_defaults=True):"]
    lines += documentation(schema.get("description"))
    for field, part in schema["properties"].items():
        lines.append(f"    {field}: {type_of(part, optional=field not in required)}")
        lines += documentation(description_of(part))
    restored = {
        field: SPECIAL[special][1]
        for field, part in schema["properties"].items()
        for special in references(part)
        if special in SPECIAL
    }
    if restored:
        lines += ["", "    def __post_init__(self) -> None:"]
        for field, restore in restored.items():
            lines.append(f'        force_setattr(self, "{field}", {restore}(self.{field}))')
    return "\n".join(lines)


def type_of(part: Schema, *, optional: bool = False) -> str:
    """Return the type annotation. An optional field defaults to None."""
    kind = known_type_of(part)
    if not optional:
        return kind
    return f"{kind} = None" if kind.endswith("None") else f"{kind} | None = None"


def known_type_of(part: Schema) -> str:
    if "$ref" in part:
        name = name_in(part)
        return SPECIAL[name][0] if name in SPECIAL else name
    if "anyOf" in part:
        kinds = list(dict.fromkeys(map(known_type_of, part["anyOf"])))
        open_enum = "str" in kinds  # a known code or any other string
        kinds = [kind for kind in kinds if kind == "None" or not open_enum or kind == "str"]
        return " | ".join(sorted(kinds, key=lambda kind: kind == "None"))
    match part.get("type"):
        case "null":
            return "None"
        case "array":
            return f"list[{known_type_of(part['items'])}]"
        case "object":
            return f"dict[str, {known_type_of(part['additionalProperties'])}]"
        case kind:
            return SIMPLE[str(kind)]


def description_of(part: Schema) -> str | None:
    """Return the field's description, omitting the generic ones of CIDs and timestamps."""
    if part.get("title") in ("CID", "Timestamp") and "pattern" in part:
        return None
    return part.get("description")


def documentation(text: str | None) -> list[str]:
    if text is None:
        return []
    text = re.sub(r"``?([^`]+)``?", r"``\1``", " ".join(text.split()))
    text = re.sub(r"\b[Nn]ull\b", "None", text)
    text = text if text.endswith((".", "…")) else f"{text}."
    return [indent(fill(f'"""{text}"""', WIDTH - 4), "    ")]


# Synchronous client

SPOKEN: Final = (
    (r"\basync (def|for|with)\b", r"\1"),
    (r"\bawait ", ""),
    (r"\bAsync([A-Z]\w+)", r"\1"),
    (r"\bAwaitable\[(.+)\]", r"\1"),
    (r"\b__a(enter|exit|iter|next)__\b", r"__\1__"),
    (r"\baclose\b", "close"),
    (r"\b_async\b", "_sync"),
)
BY_HAND: Final = ("__init__.py", "sockets.py", "world.py")
"""Modules that differ between threads and asyncio, and are therefore not generated."""


def without_asyncio(source: str) -> str:
    for pattern, replacement in SPOKEN:
        source = re.sub(pattern, replacement, source)
    return source


def main(package: Path) -> None:
    schemas = json.loads(DOCUMENT.read_text())["components"]["schemas"]
    write(package / "models.py", models(with_named_enums(schemas)))
    for path in sorted((PACKAGE / "_async").glob("*.py")):
        if path.name not in BY_HAND:
            note = f"# Written by `make clients` from _async/{path.name}; do not edit.\n\n"
            write(package / "_sync" / path.name, note + without_asyncio(path.read_text()))


def write(path: Path, source: str) -> None:
    """Write ``source`` and format it with the project's ruff settings."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(source)
    ruff = [sys.executable, "-m", "ruff"]
    settings = f"--config={HERE.parents[1] / 'pyproject.toml'}"
    fix = ("check", "--select=F401,I,UP028,C416", "--fix", "--unsafe-fixes", "--quiet", settings)
    subprocess.run([*ruff, *fix, path], check=True)
    subprocess.run([*ruff, "format", "--quiet", settings, path], check=True)


if __name__ == "__main__":
    main(Path(sys.argv[1]) if len(sys.argv) > 1 else PACKAGE)
