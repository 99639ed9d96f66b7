"""Tests that the Python client matches the OpenAPI document and its generated code is current."""

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import msgspec
import pytest

import kotoba_client
from kotoba_client import errors
from kotoba_client.operations import Operation
from tests.documents import ROOT

PACKAGE = ROOT / "clients" / "python"
SCHEMAS: dict[str, Any] = json.loads((ROOT / "openapi" / "openapi.json").read_text())["components"][
    "schemas"
]


@pytest.mark.slow
def test_generated_code_is_up_to_date(tmp_path: Path) -> None:
    subprocess.run([sys.executable, PACKAGE / "generate.py", tmp_path], check=True)
    fresh = {path.relative_to(tmp_path): path.read_text() for path in tmp_path.rglob("*.py")}
    ours = {path: (PACKAGE / "kotoba_client" / path).read_text() for path in fresh}
    assert [str(path) for path in fresh if ours[path] != fresh[path]] == [], "run: make clients"


def test_every_error_code_has_a_class_named_after_it() -> None:
    for code in SCHEMAS["ProblemCode"]["enum"]:
        name = "".join(word.capitalize() for word in code.split("_"))
        assert getattr(kotoba_client, name).code == code


def test_the_documented_error_hierarchy_is_current() -> None:
    assert errors.__doc__ is not None
    for name in errors.__all__:
        assert name in errors.__doc__ or name.startswith("error_of")


def test_operations_have_the_fields_of_the_openapi_document() -> None:
    documented = {
        schema["properties"]["op"]["const"]: set(schema["properties"]) - {"op"}
        for name, schema in SCHEMAS.items()
        if name.startswith("Batch") and "op" in schema.get("properties", {})
    }
    ours = {
        str(kind.__struct_config__.tag): {
            field.encode_name for field in msgspec.structs.fields(kind)
        }
        for kind in Operation.__subclasses__()
    }
    assert {op: ours[op] for op in documented} == documented
