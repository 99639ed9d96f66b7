"""Import hook that applies the Python rows of the table of aliases.

An old import path yields the same module object as the new one, so classes keep their identity. Old
attributes and keywords are added to a module right after it is executed. Nothing is imported ahead
of time, and imports of other packages cost two lookups.

The hook comes first in ``sys.meta_path``. Otherwise the submodule of an aliased package would be
found through the package's ``__path__`` and executed a second time under its old name.
"""

import sys
from collections.abc import Callable, Mapping, Sequence
from functools import partial, wraps
from importlib import import_module
from importlib.machinery import ModuleSpec
from importlib.util import find_spec
from operator import attrgetter
from types import CodeType, ModuleType
from typing import Any, Final

from cluster_core.compat.aliases import ATTRIBUTES, MODULES, PARAMETERS, Scaled

__all__ = ["AliasFinder", "install"]

Renames = Mapping[str, str | Scaled]


class AliasFinder:
    """Meta path finder for the given rows, which have the shape of those in ``aliases.py``."""

    def __init__(
        self,
        modules: Mapping[str, str],
        attributes: Mapping[str, Renames],
        parameters: Mapping[str, Renames],
    ) -> None:
        self._modules = modules
        self._packages: set[str] = set()
        self._searching: set[str] = set()
        """Breaks the recursion with another finder that also asks all others."""
        self._patches: dict[str, list[Callable[[ModuleType], None]]] = {}
        # Parameters come first, so that an alias of a function accepts its old keywords too.
        for rows, patch in ((parameters, _add_parameters), (attributes, _add_attributes)):
            for owner, renames in rows.items():
                module, _, path = owner.partition(":")
                patches = self._patches.setdefault(self.resolve(module), [])
                patches.append(partial(patch, path=path, renames=renames))

    def register(self, package: ModuleType) -> None:
        """Apply the rows below a top-level package, from the end of its ``__init__``."""
        self._packages.add(package.__name__)
        self._patch(package)

    def resolve(self, name: str) -> str:
        """Return the current import path of ``name``."""
        prefix = name
        while prefix and prefix not in self._modules:
            prefix = prefix.rpartition(".")[0]
        return self.resolve(self._modules[prefix] + name[len(prefix) :]) if prefix else name

    def find_spec(
        self, name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        root = name.partition(".")[0]
        if root not in self._packages and not self._is_alias(root):
            return None
        current = self.resolve(name)
        if current != name:
            found = find_spec(current)
            return found and ModuleSpec(name, _AliasLoader(found), origin=found.origin)  # type: ignore[arg-type]
        if name not in self._patches or name == root or name in self._searching:
            return None
        others = (finder for finder in sys.meta_path if finder is not self)
        self._searching.add(name)
        try:
            spec = next(filter(None, (one.find_spec(name, path, target) for one in others)), None)
        finally:
            self._searching.discard(name)
        if spec is not None:
            spec.loader = _PatchingLoader(spec.loader, self._patch)  # type: ignore[assignment]
        return spec

    def _is_alias(self, root: str) -> bool:
        """Return whether an old top-level name is bound to our package, not to another one."""
        bound = getattr(sys.modules.get(root), "__name__", None)
        return root in self._modules and bound == self.resolve(root)

    def _patch(self, module: ModuleType) -> None:
        for patch in self._patches.get(module.__name__, ()):
            patch(module)


class _AliasLoader:
    """Loads an old import path by putting the current module in its place."""

    def __init__(self, current: ModuleSpec) -> None:
        self._current = current

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        sys.modules[module.__name__] = import_module(self._current.name)

    def get_code(self, name: str) -> CodeType:
        """Support ``python -m`` with an old path."""
        loader: Any = self._current.loader
        code: CodeType = loader.get_code(self._current.name)
        return code


class _PatchingLoader:
    """Wraps a module's own loader, and patches the module after its execution."""

    def __init__(self, loader: Any, patch: Callable[[ModuleType], None]) -> None:
        self._loader = loader
        self._patch = patch

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loader, name)

    def exec_module(self, module: ModuleType) -> None:
        self._loader.exec_module(module)
        self._patch(module)


def _scaled(successor: str | Scaled) -> Scaled:
    return Scaled(successor, 1) if isinstance(successor, str) else successor


def _add_attributes(module: ModuleType, path: str, renames: Renames) -> None:
    if path:
        for old, successor in renames.items():
            setattr(attrgetter(path)(module), old, _AttributeAlias(_scaled(successor)))
        return
    fallback = vars(module).get("__getattr__")

    def lookup(name: str) -> Any:
        if name in renames:
            home, _, attribute = _scaled(renames[name]).name.rpartition(":")
            return attrgetter(attribute)(import_module(home) if home else module)
        if fallback is not None:
            return fallback(name)
        raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")

    vars(module).update(__getattr__=lookup)
    if "__all__" in vars(module):
        module.__all__.extend(renames)


class _AttributeAlias:
    """Descriptor that forwards an old attribute of a class to its successor."""

    def __init__(self, successor: Scaled) -> None:
        self._name, self._factor = successor

    def __get__(self, instance: object, owner: type) -> Any:
        if instance is None:
            return getattr(owner, self._name, self)
        value = attrgetter(self._name)(instance)
        return value if self._factor == 1 else value // self._factor

    def __set__(self, instance: object, value: Any) -> None:
        path, _, name = self._name.rpartition(".")
        holder = attrgetter(path)(instance) if path else instance
        setattr(holder, name, value if self._factor == 1 else value * self._factor)


def _add_parameters(module: ModuleType, path: str, renames: Renames) -> None:
    holder_path, _, name = path.rpartition(".")
    holder = attrgetter(holder_path)(module) if holder_path else module
    setattr(holder, name, _accepting(getattr(holder, name), renames))


def _accepting(function: Callable[..., Any], renames: Renames) -> Callable[..., Any]:
    """Wrap ``function`` so that it accepts old keywords.

    An old keyword overrides its successor, because ``dataclasses.replace`` passes both.
    """
    from inspect import Parameter, iscoroutinefunction, signature

    declared = signature(function)
    variadic = {one.name for one in declared.parameters.values() if one.kind == one.VAR_POSITIONAL}

    def call(*args: Any, **kwargs: Any) -> Any:
        for old in renames:
            if old in kwargs:
                new, factor = _scaled(renames[old])
                value = kwargs.pop(old) if factor == 1 else kwargs.pop(old) * factor
                if new in variadic:
                    bound = declared.bind(*args, **kwargs)
                    args, kwargs = (*bound.args, value), bound.kwargs
                else:
                    kwargs[new] = value
        return function(*args, **kwargs)

    async def call_async(*args: Any, **kwargs: Any) -> Any:
        return await call(*args, **kwargs)

    wrapper: Any = wraps(function)(call_async if iscoroutinefunction(function) else call)
    added = (Parameter(old, Parameter.KEYWORD_ONLY, default=None) for old in renames)
    parameters = sorted([*declared.parameters.values(), *added], key=attrgetter("kind"))
    wrapper.__signature__ = declared.replace(parameters=parameters)
    wrapper.old_keywords = {old: _scaled(new).name for old, new in renames.items()}
    return wrapper  # type: ignore[no-any-return]


_FINDER: Final = AliasFinder(MODULES, ATTRIBUTES, PARAMETERS)


def install(package: str) -> None:
    """Make the old names below one of our top-level packages work."""
    if _FINDER not in sys.meta_path:
        sys.meta_path.insert(0, _FINDER)
    _FINDER.register(sys.modules[package])
