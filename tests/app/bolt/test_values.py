"""Tests of the conversion of Bolt structures."""

import pytest

from cluster_core.cypher.errors import CypherError
from kotoba_server.bolt.packstream import Structure
from kotoba_server.bolt.values import legacy_revive


def datetime_in(tag, zone):
    return legacy_revive(Structure(ord(tag), (1, 2, zone)))


@pytest.mark.parametrize("tag", "if")
def test_a_named_offset_of_java_becomes_an_offset(tag):
    for name, offset_s in {"GMT+08:00": 28_800, "UTC-01:30": -5_400, "UT+00:00:01": 1}.items():
        assert datetime_in(tag, name) == datetime_in(tag.upper(), offset_s)
    assert datetime_in(tag, "GMT+0").zone == "GMT+0"
    for name in ("GMT+19:00", "GMT+01:99"):
        with pytest.raises(CypherError):
            datetime_in(tag, name)
