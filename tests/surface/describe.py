"""Describes the public surface of the installed release as a flat mapping.

``python -m tests.surface.describe > tests/surface/<release>.txt`` records a release.

A key names one thing that a program can use; its parts are separated by `` > ``. Its value is
``required`` for an input that must be given, ``always`` for an output that is never absent,
``possible`` for null in an output, and empty otherwise. Types, enum values and argument positions
are keys of their own.

This file imports nothing from ``tests``, so that it also runs as a script on the previous release.
"""

import asyncio
import dataclasses
import enum
import importlib
import inspect
import json
import re
import sys
from annotationlib import Format, get_annotations
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, Final

import httpx
import typer
from prometheus_client.parser import text_string_to_metric_families

PUBLIC_MODULES: Final = (
    "cluster_core",
    "cluster_core.errors",
    "kotoba_client",
    "kotoba_plugin",
    "kotoba_server",
    "kotobadb",
)
SEPARATOR: Final = " > "
_PACKAGES: Final = ("cluster_core", "kotoba_", "kotobadb", "pytest_kotoba")
_LISTINGS: Final = (
    "SHOW PROCEDURES YIELD name, argumentDescription, returnDescription",
    "SHOW FUNCTIONS YIELD name, argumentDescription RETURN name, argumentDescription, []",
)

Fact = tuple[tuple[str, ...], str]
Surface = dict[str, str]


def describe() -> Surface:
    from kotoba_server.cli.client import client_app
    from kotoba_server.cli.server import server_app
    from kotoba_server.gateway.main import create_api

    facts = [*_routes(create_api().openapi()), *_settings(), *asyncio.run(_of_a_server())]
    facts += [*_neo4j_codes(), *_chart_values(), *_fixtures()]
    for name, program in (("kotoba", client_app), ("kotoba-cluster", server_app)):
        facts += _command(("command", name), typer.main.get_command(program))
    for module in PUBLIC_MODULES:
        facts += _module(module)
    surface: Surface = {}
    for path, value in facts:
        key = SEPARATOR.join(path)
        # Where the variants of a union disagree, the field is neither required nor always there.
        surface[key] = value if surface.get(key, value) == value else ""
    return surface


def to_text(surface: Surface) -> str:
    """Write a tree, so that each part of a key appears once."""
    paths = {tuple(key.split(SEPARATOR)): value for key, value in surface.items()}
    return "".join(
        f"{' ' * (len(path) - 1)}{path[-1]}\t{paths[path]}".rstrip() + "\n"
        for path in sorted(paths)
    )


def from_text(text: str) -> Surface:
    surface, path = {}, []
    for line in text.splitlines():
        name, _, value = line.lstrip(" ").partition("\t")
        path[len(line) - len(line.lstrip(" ")) :] = [name]
        surface[SEPARATOR.join(path)] = value
    return surface


def _routes(document: dict[str, Any]) -> Iterator[Fact]:
    schemas = document["components"]["schemas"]
    yield ("route",), ""
    for url, methods in document["paths"].items():
        for method, operation in methods.items():
            route = ("route", f"{method.upper()} {re.sub(r'{[^}]*}', '{}', url)}")
            yield route, ""
            for one in operation.get("parameters", ()):
                if one["in"] != "path":
                    path = (*route, f"{one['in']} {one['name'].lower()}")
                    yield path, "required" if one.get("required") else ""
                    facts = _schema(path, one["schema"], schemas, "required")
                    yield from (fact for fact in facts if fact[0][-1] != "type null")
            bodies = [("request", operation.get("requestBody", {}), "required")]
            for status, response in operation["responses"].items():
                if status.startswith("2"):
                    bodies.append((f"response {status}", response, "always"))
            for label, body, mark in bodies:
                for media, content in body.get("content", {}).items():
                    path = (*route, f"{label} {media}")
                    yield path, ""
                    yield from _schema(path, content.get("schema", {}), schemas, mark)
    for name in ("Problem", "Change", "ClusterEvent", "Resolved"):
        if name in schemas:
            yield ("route", name), ""
            yield from _schema(("route", name), schemas[name], schemas, "always")


def _schema(
    path: tuple[str, ...],
    schema: dict[str, Any],
    schemas: dict[str, Any],
    mark: str,
    within: tuple[str, ...] = (),
) -> Iterator[Fact]:
    """Describe a JSON schema by its structure, so that the names of schemas may change."""
    if "$ref" in schema:
        name = schema["$ref"].rpartition("/")[2]
        if name not in within:
            yield from _schema(path, schemas[name], schemas, mark, (*within, name))
        return
    for variant in (*schema.get("anyOf", ()), *schema.get("oneOf", ()), *schema.get("allOf", ())):
        yield from _schema(path, variant, schemas, mark, within)
    fields = schema.get("properties", {})
    if "/" in fields:
        return  # The encoding of property values is pinned by tests/formats.
    for tag in ("op", "kind"):
        if "const" in fields.get(tag, {}):
            path = (*path, f"{tag} {fields[tag]['const']}")
            yield path, ""
            break
    else:
        if fields:
            path = (*path, "{}")
            yield path, ""
    if schema.get("type") == "null" and mark == "always":
        yield (*path, "type null"), "possible"
    elif schema.get("type") not in (None, "object", "array"):
        yield (*path, f"type {schema['type']}"), ""
    for value in schema.get("enum", ()):
        yield (*path, f"value {value}"), ""
    for name, field in fields.items():
        yield (*path, name), mark if name in schema.get("required", ()) else ""
        yield from _schema((*path, name), field, schemas, mark, within)
    if isinstance(schema.get("items"), dict):
        yield (*path, "[]"), ""
        yield from _schema((*path, "[]"), schema["items"], schemas, mark, within)


def _command(path: tuple[str, ...], command: Any) -> Iterator[Fact]:
    yield from ((path[:1], ""), (path, ""))
    arguments = [one for one in command.params if one.param_type_name == "argument"]
    for one in command.params:
        is_argument = one in arguments
        names = [f"argument {arguments.index(one)}"] if is_argument else one.opts
        for name in (*names, *one.secondary_opts):
            yield (*path, name), "required" if one.required else ""
    for name, subcommand in getattr(command, "commands", {}).items():
        yield from _command((*path, name), subcommand)


def _settings() -> Iterator[Fact]:
    from kotoba_server.settings import ClientSettings, NodeSettings

    names = [*NodeSettings.model_fields, *(one.name for one in dataclasses.fields(ClientSettings))]
    yield ("setting",), ""
    yield from ((("setting", name), "") for name in names)


async def _of_a_server() -> list[Fact]:
    from cluster_core import ClusterConfig, KotobaCluster
    from kotoba_server import create_app

    cluster = KotobaCluster("node1", ClusterConfig(partition_count=1))
    await cluster.start("127.0.0.1:8080")
    try:
        await cluster.ready()
        transport = httpx.ASGITransport(create_app(cluster))
        async with httpx.AsyncClient(transport=transport, base_url="http://localhost") as client:
            await client.get("/v1/status")
            text = (await client.get("/metrics")).text
        procedures, functions = [
            (await cluster.execute_cypher(listing)).rows for listing in _LISTINGS
        ]
    finally:
        await cluster.stop()
    return [*_metrics(text), *_routines("procedure", procedures), *_routines("function", functions)]


def _routines(kind: str, rows: Iterable[list[Any]]) -> Iterator[Fact]:
    """Cypher passes arguments by position. A function may have a row for each arity."""
    yield (kind,), ""
    for name, arguments, outputs in rows:
        yield (kind, name), ""
        required = sum("default" not in argument for argument in arguments)
        for count in range(required, len(arguments) + 1):
            yield (kind, name, f"{count} arguments"), ""
        yield from (((kind, name, f"yields {output['name']}"), "") for output in outputs)


def _neo4j_codes() -> Iterator[Fact]:
    source = inspect.getsource(importlib.import_module("kotoba_server.gateway.neo4j.errors"))
    yield ("neo4j code",), ""
    for code in re.findall(r'"((?:Client|Database|Transient)Error\.[\w.]+)"', source):
        yield ("neo4j code", code), ""


def _chart_values() -> Iterator[Fact]:
    def values(path: tuple[str, ...], schema: dict[str, Any]) -> Iterator[Fact]:
        yield path, ""
        yield from (((*path, f"value {value!r}"), "") for value in schema.get("enum", ()))
        for name, inner in schema.get("properties", {}).items():
            yield from values((*path, name), inner)

    root = Path(inspect.getfile(importlib.import_module("cluster_core"))).parents[1]
    return values(("helm value",), json.loads((root / "helm/values.schema.json").read_text()))


def _fixtures() -> Iterator[Fact]:
    plugin = importlib.import_module("pytest_kotoba")
    yield ("pytest",), ""
    for name in plugin.__all__:
        yield ("pytest", name), ""
        if inspect.isclass(value := getattr(plugin, name)):
            yield from _members(("pytest", name), value)


def _metrics(text: str) -> list[Fact]:
    facts: list[Fact] = [(("metric",), "")]
    for family in text_string_to_metric_families(text):
        if family.name.startswith("kotoba_"):
            path = ("metric", f"{family.name} {family.type}")
            facts.append((path, ""))
            facts += [((*path, label), "") for one in family.samples for label in one.labels]
    return facts


def _module(name: str) -> Iterator[Fact]:
    module = importlib.import_module(name)
    yield from ((("python",), ""), (("python", name), ""))
    for exported in module.__all__:
        path, value = ("python", name, exported), getattr(module, exported)
        yield from _object(path, value)
        if inspect.isclass(value):
            yield from _members(path, value)


def _members(path: tuple[str, ...], cls: type) -> Iterator[Fact]:
    if issubclass(cls, Exception):
        yield from (((*path, f"base {base.__name__}"), "") for base in _public_bases(cls))
    for base in cls.__mro__:
        if base.__module__.startswith(_PACKAGES):
            for name in {*vars(base), *get_annotations(base, format=Format.STRING)}:
                if not name.startswith(("_", "model_")):
                    yield from _object((*path, name), getattr(cls, name, None))


def _public_bases(cls: type) -> list[type]:
    return [base for base in cls.__mro__[1:-3] if not base.__name__.startswith("_")]


def _object(path: tuple[str, ...], value: object) -> Iterator[Fact]:
    yield path, ""
    is_function = inspect.isfunction(value) or inspect.ismethod(value)
    if not is_function and not (inspect.isclass(value) and not issubclass(value, enum.Enum)):
        return
    try:
        parameters = inspect.signature(value).parameters.values()
    except ValueError:
        return
    if inspect.iscoroutinefunction(value):
        yield (*path, "async"), "required"
    yield from _parameters(path, parameters)


def _parameters(path: tuple[str, ...], parameters: Iterable[inspect.Parameter]) -> Iterator[Fact]:
    for position, one in enumerate(one for one in parameters if one.name != "self"):
        if one.kind in (one.VAR_POSITIONAL, one.VAR_KEYWORD):
            yield (*path, "(*)" if one.kind == one.VAR_POSITIONAL else "(**)"), ""
            continue
        yield (*path, f"({one.name})"), "required" if one.default is one.empty else ""
        if one.kind != one.KEYWORD_ONLY:
            yield (*path, f"({one.name})", f"position {position}"), ""


if __name__ == "__main__":
    sys.stdout.write(to_text(describe()))
