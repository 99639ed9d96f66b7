"""Tests of the parts of ``kotoba import --from`` that need no server."""

import struct
import subprocess
import sys
from uuid import UUID

import pytest
from neo4j.exceptions import TransientError

from kotoba_server.cli import run
from kotoba_server.cli.client import client_app
from kotoba_server.importer.bolt_source.address import address_of
from kotoba_server.importer.bolt_source.schema import read_schema
from kotoba_server.importer.bolt_source.values import DECODERS, Unstorable, json_of
from kotoba_server.importer.options import ImportOptions


class Listings:
    """A source that knows only these statements."""

    def __init__(self, known):
        self.known = known

    def listing(self, *statements, database=None):
        return next((self.known[text] for text in statements if text in self.known), None)


def row(name, type, **columns):
    defaults = {"entityType": "NODE", "labelsOrTypes": ["L"], "properties": ["p"]}
    return {"name": name, "type": type, **defaults, **columns}


def statements(schema):
    return {entry.name: entry.statement for entry in schema.definitions}


@pytest.mark.parametrize(
    ("url", "shown", "login"),
    [
        ("neo4j://old", "neo4j://old:7687", (None, None)),
        ("bolt+ssc://[::1]:1/shop?policy=eu", "bolt+ssc://[::1]:1/shop", (None, None)),
        ("neo4j+s://ada:a%20/b#c@d@old:2", "neo4j+s://old:2", ("ada", "a /b#c@d")),
    ],
)
def test_an_address_is_shown_without_its_login(url, shown, login):
    address = address_of(ImportOptions(from_url=url))
    assert (str(address), (address.user, address.password)) == (shown, login)


@pytest.mark.parametrize(
    ("arguments", "advice"),
    [
        ("--from http://ada:secret@127.0.0.1", "must be like"),
        ("--from neo4j://ada:secret", "must be like"),
        ("neo4j://ada:secret@127.0.0.1", "with --from"),
        ("--nodes neo4j://ada:secret@127.0.0.1", "with --from"),
        ("--from neo4j://ada:secret@127.0.0.1 --nodes a.csv", "takes no files"),
        ("--from neo4j://ada:secret@127.0.0.1 --update", "delete --all"),
        ("--from neo4j://127.0.0.1 --from-password-file /absent", "cannot read /absent"),
        ("--from-user ada --nodes a.csv", "go with --from"),
    ],
)
def test_a_wrong_command_is_refused_without_quoting_the_password(arguments, advice, capsys):
    assert run(client_app, "kotoba", ["import", *arguments.split()]) == 2
    said = capsys.readouterr().err
    assert advice in said
    assert "secret" not in said


def test_a_missing_driver_is_named_with_its_extra(monkeypatch, capsys):
    monkeypatch.setitem(sys.modules, "neo4j", None)
    assert run(client_app, "kotoba", ["import", "--from", "neo4j://127.0.0.1"]) == 2
    assert "pip install 'kotoba-db-cluster[neo4j]'" in capsys.readouterr().err


@pytest.mark.slow
def test_the_driver_is_imported_without_data_frame_libraries_which_stay_available():
    program = (
        "import sys; from kotoba_server.importer.bolt_source.driver import import_driver;"
        "import_driver(); from neo4j.vector import Vector;"
        "assert Vector([0.5], 'f32').to_native() == [0.5];"
        "assert not {'numpy', 'pandas', 'pyarrow'} & sys.modules.keys(); import numpy"
    )
    assert subprocess.run([sys.executable, "-c", program], check=False).returncode == 0


def test_the_datetimes_of_bolt_4_and_vectors_are_converted():
    with_zone = DECODERS[b"f"](3_600, 1, "Europe/Berlin")
    text = "1970-01-01T01:00:00.000000001+01:00[Europe/Berlin]"
    assert json_of([with_zone]) == [{"/": {"datetime": text}}]
    vector = DECODERS[b"V"](b"\xc6", struct.pack(">2f", 0.5, 2.0))
    assert json_of(vector) == {"/": {"vector": {"type": "FLOAT32", "values": [0.5, 2.0]}}}


def test_non_finite_floats_are_copied():
    assert json_of(float("nan")) == {"/": {"float": "NaN"}}
    assert json_of([1.0, float("-inf")]) == [1.0, {"/": {"float": "-Infinity"}}]


@pytest.mark.parametrize("value", [{"a": 1}, [[1]], [DECODERS[b"i"](0, 0, "No/Zone")]])
def test_a_value_that_no_property_can_hold_is_marked(value):
    assert type(json_of(value)) is Unstorable


def test_the_listings_of_neo4j_4_4_become_current_statements():
    spatial = {"indexConfig": {"spatial.cartesian.min": [-1e6, -1e6]}}
    indexes = [
        row("plain", "BTREE", uniqueness="NONUNIQUE", options=spatial),
        row("key", "BTREE", uniqueness="UNIQUE"),
    ]
    constraints = [
        row("key", "NODE_KEY"),
        row("has", "RELATIONSHIP_PROPERTY_EXISTENCE", entityType="RELATIONSHIP"),
    ]
    schema = read_schema(
        Listings({"SHOW INDEXES YIELD *": indexes, "SHOW CONSTRAINTS": constraints})
    )
    assert statements(schema) == {
        "key": "CREATE CONSTRAINT $name IF NOT EXISTS FOR (e:`L`) REQUIRE (e.`p`) IS KEY",
        "has": "CREATE CONSTRAINT $name IF NOT EXISTS FOR ()-[e:`L`]-() "
        "REQUIRE (e.`p`) IS NOT NULL",
        "plain": "CREATE RANGE INDEX $name IF NOT EXISTS FOR (e:`L`) ON (e.`p`)",
    }
    assert schema.omitted == schema.remarks == []


def test_the_index_of_apoc_ttl_comes_with_the_command_that_starts_expiry():
    indexes = [row("old", "RANGE", labelsOrTypes=["TTL"], properties=["ttl"])]
    schema = read_schema(Listings({"SHOW INDEXES YIELD *": indexes, "SHOW CONSTRAINTS": []}))
    (remark,) = schema.remarks
    assert remark.endswith('CALL kotoba.expiry.set("old", duration("PT0S"))')


def test_a_source_without_show_commands_is_read_by_its_procedures():
    exists = "CONSTRAINT ON ( l:L ) ASSERT exists(l.p)"
    known = {
        "CALL db.indexes()": [row("one", "BTREE", uniqueness="UNIQUE"), row("words", "FULLTEXT")],
        "CALL db.constraints()": [
            {"name": "one", "description": "CONSTRAINT ON ( l:L ) ASSERT (l.p) IS UNIQUE"},
            {"name": "has", "description": exists},
        ],
    }
    schema = read_schema(Listings(known))
    assert statements(schema).keys() == {"one", "words"}
    assert statements(schema)["one"].endswith("IS UNIQUE")
    assert schema.omitted == [f"the constraint has: {exists}"]
    assert schema.remarks == ["the settings of the index words: the source does not list them"]


def test_what_has_no_counterpart_is_listed():
    config = {"vector.dimensions": 3, "vector.future": True}
    known = {
        "SHOW INDEXES YIELD *": [row("near", "VECTOR", options={"indexConfig": config})],
        "SHOW CONSTRAINTS": [
            row("label", "NODE_LABEL_EXISTENCE"),
            row("typed", "NODE_PROPERTY_TYPE", propertyType="STRING; DROP DATABASE shop"),
            row("one", "NODE_PROPERTY_UNIQUENESS"),
        ],
        "SHOW USERS": [{"user": "neo4j"}, {"user": "ada"}],
        "SHOW ROLES": [{"role": "PUBLIC"}, {"role": "clerk"}],
        "CALL apoc.trigger.list()": [{"name": "stamp"}],
    }
    schema = read_schema(Listings(known))
    assert {entry.name: entry.config for entry in schema.definitions} == {
        "one": {},
        "near": {"vector.dimensions": 3},
    }
    assert [line.partition(":")[0] for line in schema.omitted] == [
        "the constraint label",
        "the constraint typed",
    ]
    assert schema.remarks[0].startswith("vector.future = True of the index near")
    assert schema.remarks[1:] == ["users: ada, neo4j", "roles: clerk", "triggers: stamp"]


def test_uuids_are_kept_also_in_lists_and_type_constraints():
    text = "00000000-0000-0000-0000-00000000002a"
    kept = {"/": {"uuid": text}}
    assert (json_of(UUID(text)), json_of([UUID(text)])) == (kept, [kept])
    typed = row("typed", "NODE_PROPERTY_TYPE", propertyType="UUID")
    schema = read_schema(Listings({"SHOW CONSTRAINTS": [typed]}))
    assert statements(schema)["typed"].endswith("IS :: UUID")


@pytest.mark.parametrize("owner", [{"owningConstraint": "key"}, {"uniqueness": "UNIQUE"}])
def test_a_constraint_that_only_its_index_reveals_is_a_remark(owner):
    schema = read_schema(Listings({"SHOW INDEXES": [row("key", "RANGE", **owner)]}))
    assert (schema.omitted, schema.remarks[-1].partition(":")[0]) == ([], "the constraint key")


@pytest.mark.parametrize(("command", "omitted"), [("SHOW INDEX INFO", 0), ("SHOW INDEXES", 1)])
def test_an_index_that_only_memgraphs_command_lists_is_optional(command, omitted):
    known = {command: [{"index type": "text", "label": "L"}], "SHOW CONSTRAINTS": []}
    schema = read_schema(Listings(known))
    assert len(schema.omitted) == omitted
    assert schema.omitted + schema.remarks == ["the index text L(): the type text is not supported"]


@pytest.mark.parametrize(("quantization", "is_enabled"), [("NONE", False), ("SCALAR", True)])
def test_the_vector_indexes_of_neo4j_2026_keep_their_filters_and_labels(quantization, is_enabled):
    settings = {"vector.quantization.type": quantization}
    options = {"indexConfig": settings | {"vector.default_search_expansion_factor": 1.5}}
    indexes = [
        row("filtered", "VECTOR", properties=["vector", "year", "tenant"], options=options),
        row("wide", "VECTOR", labelsOrTypes=["A", "B"], options=options),
    ]
    schema = read_schema(Listings({"SHOW INDEXES": indexes, "SHOW CONSTRAINTS": []}))
    filtered, wide = schema.definitions
    assert " ON (e.`vector`) WITH [e.`year`, e.`tenant`] OPTIONS " in filtered.statement
    assert " FOR (e:`A`|`B`) ON " in wide.statement
    assert filtered.config == {"vector.quantization.enabled": is_enabled}
    assert schema.remarks == schema.omitted == []


def test_users_that_cannot_be_listed_are_only_a_remark():
    class WithoutSystem(Listings):
        def listing(self, *statements, database=None):
            if database == "system":
                raise TransientError
            return []

    schema = read_schema(WithoutSystem({}))
    assert schema.omitted == []
    assert schema.remarks[0] == "users, if any: the source failed to list them"
