"""Tests that tools can evaluate the annotations of the generic and re-exported public classes."""

import inspect
import typing

import pytest

import kotoba_client
import kotobadb

EXPORTS = [getattr(kotoba_client, name) for name in kotoba_client.__all__]
GENERIC = [it for it in EXPORTS if inspect.isclass(it) and it.__type_params__]


@pytest.mark.parametrize("cls", GENERIC)
def test_the_methods_of_a_generic_class_know_its_type_parameters(cls):
    methods = dict(inspect.getmembers(cls, inspect.isfunction))
    for name in methods.keys() & {"__init__", "all", "first", "page"}:
        assert "return" in typing.get_type_hints(methods[name])


def test_a_class_that_names_another_module_has_its_annotations():
    assert "tables" in typing.get_type_hints(kotobadb.GraphLoadResult)
