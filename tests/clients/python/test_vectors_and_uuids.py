"""Tests of the wrappers for VECTOR and UUID values."""

import pickle
from uuid import uuid4

import neo4j.vector
import numpy as np
import polars as pl
import pyarrow as pa
import pytest

from kotoba_client import Uuid, Vector
from kotoba_client.cypher import parameter_to_json
from kotoba_client.values import to_json
from tests.clients.python.test_conversions import table
from tests.clients.python.test_round_trips import loaded, stored

EMBEDDING = Vector([0.5, -2], "FLOAT32")


def test_only_a_wrapper_gives_the_new_types() -> None:
    native, array = uuid4(), np.array([0.5, -2], "float32")
    assert [stored(it) for it in (native, array, pa.array(array))] == [
        str(native),
        *[[0.5, -2]] * 2,
    ]
    assert stored(Uuid(native)).to_native() == native
    for coordinates in (array, pa.array(array), pl.Series(array), iter([0.5, -2])):
        assert stored(Vector(coordinates, "FLOAT32")) == EMBEDDING


@pytest.mark.parametrize(("dtype", "name"), [("i16", "INTEGER16"), ("f64", "FLOAT64")])
def test_the_vector_of_the_neo4j_driver_is_a_wrapper(dtype, name) -> None:
    own = Vector([1, 2], name)
    foreign = neo4j.vector.Vector(own.to_list(), dtype)
    assert stored(foreign) == own
    assert to_json(parameter_to_json({"v": [foreign]})) == to_json({"v": [own]})


def test_they_are_values() -> None:
    values = [EMBEDDING, Vector([0.5, -2], "FLOAT64"), Uuid(uuid4())]
    assert len({*values, *pickle.loads(pickle.dumps(values))}) == 3
    assert EMBEDDING.to_numpy().dtype == np.float32


@pytest.mark.parametrize(
    ("coordinates", "name"),
    [
        ([128], "INTEGER8"),
        ([1.5], "INTEGER64"),
        ([1e300], "FLOAT32"),
        (["1"], "FLOAT32"),
        ([1], "f"),
    ],
)
def test_a_coordinate_must_fit_the_type(coordinates, name) -> None:
    with pytest.raises(ValueError, match="coordinate"):
        Vector(coordinates, name)


def test_a_column_of_vectors_holds_numbers_and_loads_as_vectors() -> None:
    result = table(v=[EMBEDDING, None])
    assert result.to_arrow()["v"].type.storage_type == pa.list_(pa.float32())
    assert result.to_polars()["v"].ext.storage().to_list() == [[0.5, -2.0], None]
    for frame in (result.to_pandas(), result.to_arrow(), result.to_polars()):
        assert loaded(frame) == repr([EMBEDDING, None])
