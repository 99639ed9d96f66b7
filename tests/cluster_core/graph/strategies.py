"""Hypothesis strategies for values, properties and operations."""

from string import ascii_uppercase

from hypothesis import strategies as st

from cluster_core.graph.model.spatial import Point
from cluster_core.graph.model.temporal import (
    Date,
    Duration,
    Instant,
    LocalDateTime,
    LocalTime,
    Time,
    placed,
)
from cluster_core.graph.model.temporal.days import DAYS_MAX, DAYS_MIN
from cluster_core.graph.model.temporal.types import DAY_NS, OFFSET_S_MAX
from cluster_core.graph.model.uuids import UuidValue
from cluster_core.graph.model.values import INT_MAX, INT_MIN, Link, Scalar, Value
from cluster_core.graph.model.vectors import COORDINATE_FORMATS, FLOAT_TYPES, VectorValue
from cluster_core.graph.requests.operations import (
    CreateEdge,
    CreateNode,
    DeleteEdge,
    DeleteNode,
    Operation,
    UpdateEdge,
    UpdateNode,
)

digests = st.binary(min_size=32, max_size=32)

links = st.one_of(
    digests.map(lambda digest: Link(b"\x01\x71\x12\x20" + digest)),
    digests.map(lambda digest: Link(b"\x12\x20" + digest)),
    st.binary(max_size=20).map(lambda data: Link(bytes((1, 0x55, 0, len(data))) + data)),
)

_days = st.integers(-800, 40_000) | st.integers(DAYS_MIN + 1, DAYS_MAX - 1)
_nanos = st.integers(0, DAY_NS - 1) | st.integers(0, 23).map(lambda hour: hour * DAY_NS // 24)
_offsets = st.integers(-OFFSET_S_MAX, OFFSET_S_MAX) | st.sampled_from([0, 3600])
_zones = st.sampled_from(["Europe/Stockholm", "America/Sao_Paulo", "Australia/Lord_Howe"])
_amounts = st.integers(-(1 << 40), 1 << 40)

instants: st.SearchStrategy[Instant] = st.one_of(
    st.builds(Date, _days),
    st.builds(LocalTime, _nanos),
    st.builds(Time, _nanos, _offsets),
    st.builds(LocalDateTime, _days, _nanos),
    st.builds(placed, _days, _nanos, _offsets | _zones),
)
durations = st.builds(Duration, _amounts, _amounts, _amounts, _amounts)
temporals = instants | durations

_finite = st.floats(allow_nan=False, allow_infinity=False)
points = st.one_of(
    st.builds(Point, st.just(4326), _finite, st.floats(-90, 90)),
    st.builds(Point, st.just(4979), _finite, st.floats(-90, 90), _finite),
    st.builds(Point, st.just(7203), _finite, _finite),
    st.builds(Point, st.just(9157), _finite, _finite, _finite),
)


def _vectors_of(coordinate_type: str) -> st.SearchStrategy[VectorValue]:
    bits = int(coordinate_type.lstrip(ascii_uppercase))
    if coordinate_type in FLOAT_TYPES:
        numbers = st.floats(width=bits, allow_nan=False, allow_infinity=False)
    else:
        numbers = st.integers(-(1 << bits - 1), (1 << bits - 1) - 1)
    return st.builds(
        VectorValue.of, st.just(coordinate_type), st.lists(numbers, min_size=1, max_size=4)
    )


vectors = st.one_of(*map(_vectors_of, COORDINATE_FORMATS))
uuids = st.binary(min_size=16, max_size=16).map(UuidValue)

texts = st.text(st.characters(codec="utf-8"), max_size=20)
names = st.text(st.characters(codec="utf-8", exclude_characters="\0"), min_size=1, max_size=10)

scalars: st.SearchStrategy[Scalar] = st.one_of(
    st.none(),
    st.booleans(),
    st.integers(INT_MIN, INT_MAX),
    st.floats(allow_nan=False),
    texts,
    st.binary(max_size=40),
    links.map(bytes),  # bytes that parse as a CID, and must stay bytes
    links,
    temporals,
    points,
    uuids,
)

values: st.SearchStrategy[Value] = st.one_of(scalars, vectors, st.lists(scalars, max_size=5))

properties = st.dictionaries(names, values, max_size=6)
labels = st.lists(names, max_size=4).map(tuple)
maybe_digests = st.one_of(st.none(), digests)

creations: st.SearchStrategy[CreateNode | CreateEdge] = st.one_of(
    st.builds(CreateNode, labels, properties),
    st.builds(CreateEdge, names, digests, digests, properties),
)

operations: st.SearchStrategy[Operation] = st.one_of(
    creations,
    st.builds(UpdateNode, digests, properties, st.one_of(st.none(), labels), maybe_digests),
    st.builds(DeleteNode, digests, st.booleans(), maybe_digests),
    st.builds(UpdateEdge, digests, properties, maybe_digests, maybe_digests),
    st.builds(DeleteEdge, digests, maybe_digests, maybe_digests),
)


def exact(value: object) -> object:
    """``value`` in a form in which 1, 1.0 and True are not equal."""
    if isinstance(value, dict):
        return {name: exact(item) for name, item in value.items()}
    if isinstance(value, list):
        return [exact(item) for item in value]
    return type(value), value
