"""Guards against faulty mutants, which fail a run by crashing instead of by breaking their rule.

A mutant replaces production functions by name, so it drifts when they change. A drifted mutant
raises, a server survives the exception, and the run fails for a reason that proves nothing.
:func:`guarded` checks each replacement's signature, and records its programming errors at
the source, where no server can swallow them.
"""

import functools
import inspect
import logging
from annotationlib import Format
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from inspect import Parameter, Signature
from typing import Any, Final

import pytest

__all__ = ["FaultyMutant", "guarded"]

_PROGRAMMING_ERRORS: Final = (TypeError, AttributeError, NameError, ImportError, RecursionError)

_POSITIONAL: Final = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)


class FaultyMutant(Exception):
    """The mutant does not fit the code that it patches, so no failure counts as its detection."""


class _GuardedPatch(pytest.MonkeyPatch):
    """A ``MonkeyPatch`` that checks and monitors the functions that it installs."""

    def __init__(self) -> None:
        super().__init__()
        self.errors: list[BaseException] = []
        """The programming errors that came out of a replacement."""

    def setattr(self, target: Any, name: str, value: Any) -> None:
        original = inspect.getattr_static(target, name, None)
        label = f"{getattr(target, '__name__', target)}.{name}"
        super().setattr(target, name, self._guard(label, original, value))

    def setitem(self, mapping: Any, key: Any, value: Any) -> None:
        super().setitem(mapping, key, self._guard(f"item {key!r}", mapping.get(key), value))

    def _guard(self, label: str, original: Any, replacement: Any) -> Any:
        old, new = _function_of(original), _function_of(replacement)
        if not inspect.isfunction(new):
            return replacement
        if inspect.isfunction(old) and (problem := _mismatch(old, new)):
            raise FaultyMutant(f"the replacement of {label} {problem}")
        monitored = self._monitor(new)
        if isinstance(replacement, property):
            return replacement.getter(monitored)
        return monitored if replacement is new else type(replacement)(monitored)

    def _monitor(self, function: Callable[..., Any]) -> Callable[..., Any]:
        """Wrap ``function`` to record its errors. The wrapper adds no suspension point."""

        def call(*args: Any, **kwargs: Any) -> Any:
            try:
                return function(*args, **kwargs)
            except _PROGRAMMING_ERRORS as error:
                self.errors.append(error)
                raise

        async def call_async(*args: Any, **kwargs: Any) -> Any:
            try:
                return await function(*args, **kwargs)
            except _PROGRAMMING_ERRORS as error:
                self.errors.append(error)
                raise

        def iterate(*args: Any, **kwargs: Any) -> Any:
            try:
                return (yield from function(*args, **kwargs))
            except _PROGRAMMING_ERRORS as error:
                self.errors.append(error)
                raise

        if inspect.iscoroutinefunction(function):
            return functools.wraps(function)(call_async)
        return functools.wraps(function)(iterate if inspect.isgeneratorfunction(function) else call)


@contextmanager
def guarded(mutate: Callable[[pytest.MonkeyPatch], None]) -> Iterator[None]:
    """Apply a mutant during a block.

    Raises FaultyMutant, whatever the block's own outcome, if a programming error came out of a
    replacement, was logged, or ended the block. The last two cover the tasks and callbacks that a
    replacement starts, and results that its callers cannot use.
    """
    with _GuardedPatch.context() as patch:
        mutate(patch)
        handler = _LoggedErrors(patch.errors)
        logging.getLogger().addHandler(handler)
        try:
            yield
        except Exception as failure:
            patch.errors += filter(_is_programming_error, (failure, failure.__cause__))
            raise
        finally:
            logging.getLogger().removeHandler(handler)
            if patch.errors:
                error = patch.errors[0]
                raise FaultyMutant(f"{mutate.__name__} caused {error!r}") from error


class _LoggedErrors(logging.Handler):
    """Collects the programming errors that are logged."""

    def __init__(self, errors: list[BaseException]) -> None:
        super().__init__()
        self._errors = errors

    def emit(self, record: logging.LogRecord) -> None:
        if record.exc_info and _is_programming_error(record.exc_info[1]):
            self._errors.append(record.exc_info[1])


def _is_programming_error(error: BaseException | None) -> bool:
    return isinstance(error, _PROGRAMMING_ERRORS)


def _function_of(attribute: Any) -> Any:
    if isinstance(attribute, property):
        return attribute.fget
    return attribute.__func__ if isinstance(attribute, staticmethod | classmethod) else attribute


def _mismatch(original: Callable[..., Any], replacement: Callable[..., Any]) -> str | None:
    """Return why ``replacement`` cannot stand in for ``original``, or None if it can."""
    if inspect.iscoroutinefunction(original) and not inspect.iscoroutinefunction(replacement):
        return "must be async"
    signature = inspect.signature(replacement, annotation_format=Format.STRING)
    for args, kwargs in _calls(inspect.signature(original, annotation_format=Format.STRING)):
        try:
            signature.bind(*args, **dict.fromkeys(kwargs))
        except TypeError as error:
            call = ", ".join([*args, *(f"{name}=..." for name in kwargs)])
            return f"rejects the call ({call}): {error}"
    return None


def _calls(signature: Signature) -> Iterator[tuple[list[str], list[str]]]:
    """Yield the extreme calls that ``signature`` accepts, as positional and keyword names.

    These are the shortest call, the longest, and those that pass optional arguments by keyword.
    Required positional parameters may be renamed. A caller that names one is caught in the run.
    """
    parameters = signature.parameters.values()
    positional = [p for p in parameters if p.kind in _POSITIONAL]
    keyword = [p for p in parameters if p.kind is Parameter.KEYWORD_ONLY]
    required = [p.name for p in positional if p.default is p.empty]
    yield required, [p.name for p in keyword if p.default is p.empty]
    names = [p.name for p in keyword]
    names += [f"**{p.name}" for p in parameters if p.kind is Parameter.VAR_KEYWORD]
    rest = [f"*{p.name}" for p in parameters if p.kind is Parameter.VAR_POSITIONAL]
    yield [p.name for p in positional] + rest, names
    optional = [p.name for p in positional[len(required) :] if p.kind is p.POSITIONAL_OR_KEYWORD]
    yield required, optional + names
