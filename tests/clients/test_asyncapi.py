"""Validates the AsyncAPI document against the official schema from npm."""

import json

from jsonschema import Draft7Validator

from kotoba_server.gateway.openapi_export import ASYNCAPI_PATH
from tests.documents import ROOT


def test_the_document_conforms_to_the_asyncapi_specification() -> None:
    document = json.loads(ASYNCAPI_PATH.read_bytes())
    modules = ROOT / "clients" / "typescript" / "node_modules"
    path = modules / "@asyncapi" / "specs" / "schemas" / f"{document['asyncapi']}.json"
    assert path.exists(), "run: make clients"
    validator = Draft7Validator(json.loads(path.read_bytes()))
    assert [
        f"{error.json_path}: {error.message}" for error in validator.iter_errors(document)
    ] == []
