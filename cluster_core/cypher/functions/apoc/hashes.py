"""``apoc.util.md5``, ``apoc.util.sha*`` and ``apoc.hashing``.

Programs store these hashes and use them as keys, so each value is spelled exactly as in Java.
"""

import hashlib
from collections.abc import Iterable, Iterator
from functools import cache, partial
from typing import Any, Final

from cluster_core.cypher.errors import type_error
from cluster_core.cypher.functions.apoc.declaration import apoc, entries_of, reading_all
from cluster_core.cypher.functions.apoc.fingerprint_scope import FingerprintScope
from cluster_core.cypher.functions.signatures import Meter
from cluster_core.cypher.semantics.arithmetic import text_of
from cluster_core.cypher.values import NESTED, Datum, Element, Node, Path, Relationship, kind_of
from cluster_core.graph.model.temporal import Temporal

__all__ = ["TABLE"]

_BYTES_PER_US: Final = 256
_COMPOUND: Final = NESTED | {bytes}
_DEFAULT_SCOPE: Final = FingerprintScope({})
_EVERYTHING: Final = FingerprintScope({"strategy": "EAGER"})


@cache
def _empty(algorithm: str) -> Any:
    return hashlib.new(algorithm, usedforsecurity=False)


def _digest(algorithm: str, meter: Meter, texts: Iterable[str]) -> str:
    state = _empty(algorithm).copy()
    for text in texts:
        if len(text) >= _BYTES_PER_US:
            meter.charge(len(text) // _BYTES_PER_US)
        state.update(text.encode(errors="replace"))
    return str(state.hexdigest())


def _in_java_order(names: Iterable[str]) -> list[str]:
    return sorted(names, key=lambda name: name.encode("utf-16-be", "surrogatepass"))


def _spelled(meter: Meter, value: Datum) -> str:
    if value is None or type(value) is str:
        return value or ""
    meter.charge(3)
    if type(value) in (list, bytes):
        return f"[{', '.join(_spelled(meter, item) for item in _items(value))}]"
    if type(value) is dict:
        entries = (f"{key}={_spelled(meter, value[key])}" for key in _in_java_order(value))
        return f"{{{', '.join(entries)}}}"
    if isinstance(value, Element | Path):
        raise type_error(f"{kind_of(value)} has no text to hash: use apoc.hashing.fingerprint()")
    return str(value) if isinstance(value, Temporal) else text_of(value)


def _items(value: list[Datum] | bytes) -> Iterable[Datum]:
    """Bytes are signed."""
    return memoryview(value).cast("b") if isinstance(value, bytes) else value


def _hash(algorithm: str, meter: Meter, values: list[Datum]) -> str:
    return _digest(
        algorithm, meter, [it if type(it) is str else _spelled(meter, it) for it in values]
    )


def _fingerprint(meter: Meter, subject: Datum, excluded_keys: Datum = ()) -> str:
    if not excluded_keys:
        return _checksum(meter, subject, _EVERYTHING)
    return _fingerprinting(meter, subject, {"strategy": "EAGER", "mapDisallowList": excluded_keys})


def _fingerprinting(meter: Meter, subject: Datum, config: Datum = None) -> str:
    options = entries_of(config)
    return _checksum(meter, subject, FingerprintScope(options) if options else _DEFAULT_SCOPE)


def _checksum(meter: Meter, subject: Datum, scope: FingerprintScope) -> str:
    def checksum(value: Datum) -> str:
        texts = parts(value) if type(value) in _COMPOUND else [_spelled(meter, value)]
        return _digest(scope.algorithm, meter, texts).upper()

    def parts(value: Datum) -> Iterator[str]:
        meter.charge(2)
        if isinstance(value, Node):
            labels = value.current_labels()
            yield from _in_java_order(filter(scope.nodes.covers, labels))
            yield from parts(scope.nodes.selected(labels, value.current_properties()))
        elif isinstance(value, Relationship):
            if scope.relationships.covers(value.type):
                yield value.type + checksum(value.source) + checksum(value.target)
            yield from parts(scope.relationships.selected([value.type], value.current_properties()))
        elif isinstance(value, Path):
            yield from parts([value.nodes, value.relationships])
        elif isinstance(value, dict):
            keys = _in_java_order(filter(scope.map_keys.admits, value))
            meter.charge(2 * len(keys))
            yield from (key + checksum(value[key]) for key in keys)
        elif isinstance(value, list | bytes):
            for item in _items(value):
                yield from parts(item)
        else:
            yield _spelled(meter, value)

    return reading_all(checksum, subject)


TABLE: Final = (
    *(
        apoc(
            f"util.{algorithm}(values LIST) STRING",
            partial(_hash, algorithm),
            f"Returns the {algorithm.upper()} hash of the concatenated values.",
            is_metered=True,
        )
        for algorithm in ("md5", "sha1", "sha256", "sha384", "sha512")
    ),
    apoc(
        "hashing.fingerprint(object ANY, excludedPropertyKeys LIST?) STRING",
        _fingerprint,
        "Returns an MD5 checksum of a value. That of an element depends only on its content.",
        is_metered=True,
        takes_null=True,
    ),
    apoc(
        "hashing.fingerprinting(object ANY, config MAP?) STRING",
        _fingerprinting,
        "Returns a checksum of the labels, types and keys of a value that the options select.",
        is_metered=True,
        takes_null=True,
    ),
)
