"""Routines: a plugin's functions and procedures, with the Cypher types of their annotations."""

import inspect
import pickle
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from datetime import date, datetime, time, timedelta
from enum import EnumType
from functools import reduce, wraps
from operator import or_
from types import NoneType, UnionType
from typing import Any, Final, Union, get_args, get_origin, get_type_hints

from cluster_core.cypher.semantics.sizes import bounded
from cluster_core.cypher.values import KINDS, Datum, Kind, kind_of
from kotoba_plugin import Link, Node, Path, Point, Relationship, Temporal, Transaction, Uuid, Vector
from kotoba_server.plugins.protocol import Declaration
from kotoba_server.plugins.worker.values import to_cypher, with_native_times

__all__ = ["Routine"]

_SMALL: Final = frozenset((NoneType, bool, int, float))
_NATIVE_TIMES: Final[dict[object, Kind]] = {
    date: Kind.DATE,
    time: Kind.TIME | Kind.LOCAL_TIME,
    datetime: Kind.DATETIME | Kind.LOCAL_DATETIME,
    timedelta: Kind.DURATION,
}
_KINDS: Final[dict[object, Kind]] = {
    **{plain: KINDS[plain] for plain in (bool, int, float, str, bytes, list, dict)},
    **_NATIVE_TIMES,
    Any: Kind.ANY,
    Sequence: Kind.LIST,
    Mapping: Kind.MAP,
    Node: Kind.NODE,
    Relationship: Kind.RELATIONSHIP,
    Path: Kind.PATH,
    Temporal: Kind.TEMPORAL,
    Point: Kind.POINT,
    Link: Kind.LINK,
    Vector: Kind.VECTOR,
    Uuid: Kind.UUID,
}


class _Type:
    """The annotation of an argument or a result. ``subject`` names that in messages."""

    def __init__(self, subject: str, hint: object, *, is_result: bool = False) -> None:
        if hint is None:
            raise TypeError(f"{subject} needs a type annotation")
        members = get_args(hint) if get_origin(hint) in (Union, UnionType) else (hint,)
        classes = [get_origin(member) or member for member in members if member is not NoneType]
        if is_result:
            classes = [plain for cls in classes for plain in _value_classes(cls)]
        if not classes or not _KINDS.keys() >= set(classes):
            known = ", ".join(getattr(known, "__name__", "") for known in _KINDS)
            raise TypeError(f"{subject} cannot be {inspect.formatannotation(hint)}: use {known}")
        self.subject = subject
        self.kind: Kind = reduce(or_, (_KINDS[member] for member in classes))
        self.allows_none = NoneType in members or Any in members
        self.has_native_times = _has_native_times(hint)
        self._accepted = {cls for cls, kind in KINDS.items() if kind & self.kind}

    def checked(self, given: object) -> Datum:
        """Return ``given`` as a Cypher value of this type."""
        if type(value := to_cypher(given)) in self._accepted:
            return value if type(value) in _SMALL else bounded(value)
        if type(value) is int and float in self._accepted:
            return float(value)
        raise TypeError(f"{self.subject} must be {self.kind}, not {kind_of(value)}")


def _value_classes(cls: Any) -> list[Any]:
    """An enumeration stands for the classes of its values."""
    return [type(member.value) for member in cls] if issubclass(type(cls), EnumType) else [cls]


def _has_native_times(hint: object) -> bool:
    return hint in _NATIVE_TIMES or any(map(_has_native_times, get_args(hint)))


def _outputs(hint: object) -> dict[str, _Type]:
    if hint is NoneType:
        return {}
    record: Any = next(iter(get_args(hint)), None)
    is_iterable = get_origin(hint) in (Iterator, Iterable, Generator, Sequence, list)
    if not is_iterable or not getattr(record, "_fields", ()):
        raise TypeError("annotate a procedure's result as None, or as Iterator of a NamedTuple")
    hints = get_type_hints(record)
    return {
        name: _Type(f"the output `{name}`", hints.get(name), is_result=True)
        for name in record._fields
    }


def _reusing_last_result(body: Callable[..., Any]) -> Callable[..., Any]:
    """Compares pickles: ``==`` equates 1 with 1.0, and copies of a node whose properties differ."""
    last_key, last_result = b"", None

    @wraps(body)
    def reusing(*arguments: object) -> object:
        nonlocal last_key, last_result
        if (key := pickle.dumps(arguments)) != last_key:
            last_key, last_result = key, body(*arguments)
        return last_result

    return reusing


class Routine:
    """A decorated function. Raises TypeError if Cypher cannot express its signature."""

    def __init__(self, name: str, body: Callable[..., Any], location: str) -> None:
        mode, hints = vars(body)["_kotoba_mode"], get_type_hints(body)
        parameters = list(inspect.signature(body).parameters.values())
        if inspect.iscoroutinefunction(body) or inspect.isasyncgenfunction(body):
            raise TypeError(f"{name} cannot be async")
        if any(parameter.kind > parameter.POSITIONAL_OR_KEYWORD for parameter in parameters):
            raise TypeError(f"{name} cannot have *args, **kwargs or keyword-only arguments")
        if mode == "function":
            outputs = {"value": _Type("the result", hints.get("return"), is_result=True)}
        elif parameters and hints.get(parameters.pop(0).name, Any) in (Transaction, Any):
            outputs = _outputs(hints.get("return"))
        else:
            raise TypeError("the first argument of a procedure must be the Transaction")
        inputs, defaults = {}, []
        for parameter in parameters:
            argument = _Type(f"the argument `{parameter.name}`", hints.get(parameter.name))
            argument.allows_none |= parameter.default is None
            inputs[parameter.name] = argument
            if parameter.default is not parameter.empty:
                defaults.append(argument.checked(parameter.default))
        if vars(body).get("_kotoba_deterministic"):
            body = _reusing_last_result(body)
        self._body, self._inputs, self._outputs = body, [*inputs.values()], [*outputs.values()]
        takes = {key: argument.kind.value for key, argument in inputs.items()}
        gives = {key: output.kind.value for key, output in outputs.items()}
        summary = " ".join((inspect.getdoc(body) or "").partition("\n\n")[0].split())
        self.declaration: Final = Declaration(name, mode, takes, defaults, gives, summary, location)

    def results(self, tx: Transaction, rows: list[list[Any]]) -> Generator[Datum]:
        """Yield a function's value for each row of arguments, or a procedure's records."""
        for index, argument in enumerate(self._inputs):
            for row in rows if argument.has_native_times else ():
                row[index] = with_native_times(row[index])
        if self.declaration.mode != "function":
            yield from self._records(tx, rows[0])
            return
        body, checked = self._body, self._outputs[0].checked
        for row in rows:
            yield None if None in row and self._null_argument(row) else checked(body(*row))

    def _records(self, tx: Transaction, row: list[Any]) -> Iterator[Datum]:
        if argument := self._null_argument(row):
            raise TypeError(f"{argument.subject} cannot be null")
        records, outputs = self._body(tx, *row), self._outputs
        for record in () if records is None else records:
            if not isinstance(record, tuple) or len(record) != len(outputs):
                raise TypeError(f"a record must be a tuple ({', '.join(self.declaration.gives)})")
            yield list(map(_Type.checked, outputs, record))

    def _null_argument(self, row: list[Any]) -> _Type | None:
        """Return the first argument that is null, although its annotation excludes None."""
        for argument, value in zip(self._inputs, row, strict=True):
            if value is None and not argument.allows_none:
                return argument
        return None
