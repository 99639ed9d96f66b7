"""Runs the examples in the docstrings of the source."""

import doctest
from importlib import import_module

import pytest

from tests.documents import ROOT

PACKAGES = (
    "app/kotoba_plugin",
    "app/kotobadb",
    "app/kotoba_server",
    "clients/python/kotoba_client",
    "cluster_core",
)
MODULES = sorted(
    ".".join(path.relative_to((ROOT / package).parent).with_suffix("").parts)
    for package in PACKAGES
    for path in (ROOT / package).rglob("*.py")
    if "    >>> " in (text := path.read_text()) or "\n>>> " in text
)


@pytest.mark.parametrize("name", MODULES)
def test_the_examples_give_the_printed_results(name):
    failed, attempted = doctest.testmod(import_module(name.removesuffix(".__init__")))
    assert attempted
    assert not failed
