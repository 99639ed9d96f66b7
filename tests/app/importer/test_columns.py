"""Tests of import header parsing and value conversion."""

from typing import Any

import pytest

from kotoba_server.importer.model.columns import (
    BadColumn,
    BadValue,
    Column,
    parse_column,
    value_of,
)

CID = "bafyreigh2akiscaildcqabsyg3dfr6chu3fgpregiymsck7e7aqa4s52zy"


@pytest.mark.parametrize(
    ("text", "column"),
    [
        ("name", Column("property", "name")),
        (" name ", Column("property", "name")),
        ("age:int", Column("property", "age", "int")),
        ("age:LONG", Column("property", "age", "int")),
        ("tags:string[]", Column("property", "tags", "string", is_list=True)),
        ("a:b:float", Column("property", "a:b", "float")),
        (":ID", Column("id")),
        ("personId:ID(person)", Column("id", "personId", space="person")),
        (":START_ID(person)", Column("start", space="person")),
        (":END_ID", Column("end")),
        (":TYPE", Column("type")),
        (":LABEL", Column("label")),
        ("junk:IGNORE", Column("ignore", "junk")),
    ],
)
def test_a_header_defines_each_column(text: str, column: Column) -> None:
    assert parse_column(text) == column


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("", "no name"),
        ("home:polygon", "'polygon' is not a type"),
        (":int", "no name"),
        (":LABEL(x)", "have a space"),
        ("x:ID[]", "is not a type"),
        ("x:int(y)", "is not a type"),
    ],
)
def test_an_invalid_header_is_refused(text: str, said: str) -> None:
    with pytest.raises(BadColumn, match=said):
        parse_column(text)


@pytest.mark.parametrize(
    ("column", "field", "value"),
    [
        ("a:int", " -7 ", -7),
        ("a:int", "9223372036854775807", (1 << 63) - 1),
        ("a:float", "1e3", 1000.0),
        ("a:bool", "TRUE", True),
        ("a:bool", "0", False),
        ("a:bool", "Yes", True),
        ("a:int", "1985.0", 1985),
        ("a:int", "1,234,567", 1234567),
        ("a:int", "NULL", None),
        ("a:float", "nan", None),
        ("a:float", "-inf", {"/": {"float": "-Infinity"}}),
        ("a:float[]", "NaN;Infinity", [{"/": {"float": "NaN"}}, {"/": {"float": "Infinity"}}]),
        ("a:string", "NA", "NA"),
        ("a:float", "1.234,5", 1234.5),
        ("a:float", "\N{MINUS SIGN}1 234.5", -1234.5),
        ("a:date", "1996-07-04 00:00:00.000", {"/": {"date": "1996-07-04"}}),
        ("a:date", "4 Jul 1996", {"/": {"date": "1996-07-04"}}),
        ("a:localdatetime", "1/31/2024 1:05 PM", {"/": {"localdatetime": "2024-01-31T13:05"}}),
        ("a:datetime", "2024-03-01 12:30:00 UTC", {"/": {"datetime": "2024-03-01T12:30Z"}}),
        ("a:string", " x ", " x "),
        ("a:string", "", None),
        ("a:int[]", "1;2", [1, 2]),
        ("a:string[]", "x", ["x"]),
        ("a:bytes", "aGk=", {"/": {"bytes": "aGk"}}),
        ("a:link", CID, {"/": CID}),
        (
            "a:date[]",
            "2024W094; 1984",
            [{"/": {"date": "2024-02-29"}}, {"/": {"date": "1984-01-01"}}],
        ),
        # What JSON has typed already
        ("a", "", ""),
        ("a", 1.5, 1.5),
        ("a", [1, "x"], [1, "x"]),
        ("a:int", 5, 5),
        ("a:int[]", ["1", 2], [1, 2]),
        ("a:int", None, None),
    ],
)
def test_fields_are_parsed_into_typed_values(column: str, field: Any, value: Any) -> None:
    found = value_of(parse_column(column), field, ";")
    assert found == value
    assert type(found) is type(value)


@pytest.mark.parametrize(
    ("column", "field"),
    [
        ("a:int", "1.5"),
        ("a:int", "1_000"),
        ("a:int", "9223372036854775808"),
        ("a:float", "1e999"),
        ("a:float", "1_0.5"),
        ("a:float", "x"),
        ("a:bool", "maybe"),
        ("a:float", "1,234"),
        ("a:int", "1.000"),
        ("a:int", "1.23457E+17"),
        ("a:date", "01/02/2024"),
        ("a:date", "2024-03-01 12:30"),
        ("a:bytes", "a"),
        ("a:link", "bafy"),
        ("a:datetime", "yesterday"),
        ("a:int[]", "1;x"),
        ("a:int[]", 5),
    ],
)
def test_a_field_of_another_type_is_refused(column: str, field: Any) -> None:
    with pytest.raises(BadValue):
        value_of(parse_column(column), field, ";")


@pytest.mark.parametrize(
    ("column", "field", "srid"),
    [
        ("a:point", "{x:1, y:2}", 7203),
        ("a:Point", " point({'latitude': 2, \"Longitude\": 1e0}) ", 4326),
        ("a:point{crs:WGS-84}", "{x:1,y:2}", 4326),
        ("a:point{crs:'WGS-84'}", "{x:1, y:2, crs:'cartesian'}", 7203),
        ("a:point{crs:WGS-84}", "{x:1, y:2, srid:7203}", 7203),
    ],
)
def test_a_point_is_read_in_the_system_of_its_value_or_column(column, field, srid) -> None:
    expected = {"/": {"point": {"srid": srid, "x": 1.0, "y": 2.0}}}
    assert value_of(parse_column(column), field, ";") == expected


@pytest.mark.parametrize("text", ["a:b:point[]{crs:WGS-84}", "a:b:point{crs:WGS-84}[]"])
def test_a_list_of_points_can_name_its_system(text: str) -> None:
    assert parse_column(text) == Column("property", "a:b", "point", is_list=True, crs="wgs-84")


@pytest.mark.parametrize("text", ["a:point{crs:mars}", "a:point{x:1}", "a:point{}"])
def test_invalid_options_of_a_point_column_are_refused(text: str) -> None:
    with pytest.raises(BadColumn, match="a:point"):
        parse_column(text)


@pytest.mark.parametrize(
    "field",
    ["1,2", "{}", "{x:1}", "{x:1,y:NaN}", "{x:1,y:2,x:3}", "{x:1,y:2,w:3}", "{x:0,y:91,srid:4326}"],
)
def test_an_invalid_point_is_refused(field: str) -> None:
    with pytest.raises(BadValue):
        value_of(parse_column("a:point"), field, ";")


BYTES = "v:vector{coordinateType:byte,dimensions:2}"


@pytest.mark.parametrize("field", ["1;-2", " 1 ; -2 ", "[1, -2]", "[1 -2]", [1, -2], [1.0, -2.0]])
def test_a_vector_is_delimited_bracketed_or_a_list(field: Any) -> None:
    vector = {"/": {"vector": {"type": "INTEGER8", "values": [1, -2]}}}
    assert value_of(parse_column(BYTES), field, ";") == vector


@pytest.mark.parametrize("field", ["1", "1;2;3", "1;128", "1;2.5", "1;", [1, None], [True, 1], 7])
def test_a_vector_must_fit_its_header(field: Any) -> None:
    with pytest.raises(BadValue):
        value_of(parse_column(BYTES), field, ";")


@pytest.mark.parametrize(
    "text",
    [
        "v:vector",
        "v:vector{dimensions:2}",
        "v:vector{coordinateType:float}",
        "v:vector{coordinateType:half,dimensions:2}",
        "v:vector{coordinateType:float,dimensions:4097}",
        "v:vector[]{coordinateType:float,dimensions:2}",
        "v:float{dimensions:2}",
        "v:ID{id-type:vector}",
    ],
)
def test_a_vector_column_needs_its_coordinate_type_and_dimensions(text: str) -> None:
    with pytest.raises(BadColumn):
        parse_column(text)
