"""Settings that are derived from fields of ``ClusterConfig``.

The configuration's dataclasses declare each with its type, default, description and range, and
:func:`config_with` stores its value there.
"""

import ast
import inspect
from collections.abc import Iterator, Mapping
from dataclasses import fields, is_dataclass, replace
from itertools import pairwise
from typing import (
    TYPE_CHECKING,
    Annotated,
    Any,
    Final,
    NamedTuple,
    get_origin,
    get_type_hints,
)

from pydantic import Field, create_model
from pydantic.fields import FieldInfo
from pydantic_settings import BaseSettings, NoDecode

from cluster_core.common import config
from cluster_core.common.config import ClusterConfig, Subject

__all__ = [
    "CORE_SETTINGS",
    "DEFAULTS",
    "CoreSettings",
    "config_with",
    "description_of",
    "setting_field",
    "subject_of",
]

DEFAULTS: Final = ClusterConfig()


def setting_field(default: Any, subject: Subject, budget_divisor: int = 0, **arguments: Any) -> Any:
    """Return the pydantic field of a setting. ``arguments`` are those of ``Field``."""
    extra: Any = {"subject": subject, "budget_divisor": budget_divisor}
    return Field(default, json_schema_extra=extra, **arguments)


def description_of(field: FieldInfo) -> str:
    """Return the first paragraph of a setting's docstring, as one line."""
    return " ".join((field.description or "").partition("\n\n")[0].split())


def subject_of(field: FieldInfo) -> Subject:
    extra: Any = field.json_schema_extra
    return Subject(extra["subject"])


class _CoreSetting(NamedTuple):
    """A setting that sets the field at a dotted ``path`` of ``ClusterConfig``."""

    name: str
    path: str
    definition: Any
    """The type and the pydantic field, as ``create_model`` takes them."""


def _field_docstrings() -> dict[tuple[str, str], str]:
    """Read the docstrings by class and field from the source, because Python discards them."""
    docstrings = {}
    for section in ast.parse(inspect.getsource(config)).body:
        if isinstance(section, ast.ClassDef):
            for pair in pairwise(section.body):
                match pair:
                    case ast.AnnAssign(ast.Name(name)), ast.Expr(ast.Constant(str(text))):
                        docstrings[section.name, name] = text
    return docstrings


def _settings_in(section: Any, prefix: str = "") -> Iterator[_CoreSetting]:
    types = get_type_hints(type(section))
    for field in fields(section):
        default, kind = getattr(section, field.name), types[field.name]
        if is_dataclass(default):
            yield from _settings_in(default, f"{prefix}{field.name}.")
        elif spec := field.metadata.get("setting"):
            if get_origin(kind) is tuple:
                kind = Annotated[kind, NoDecode]  # A variable holds a comma-separated list.
            text = _DOCSTRINGS[type(section).__name__, field.name]
            if divisor := spec.budget_divisor:
                first, *rest = text.partition("\n\n")
                note = f" The default rises to --memory-bytes-max / {divisor}."
                text = "".join((first, note, *rest))
            info = setting_field(default, spec.subject, divisor, description=text, **spec.bounds)
            yield _CoreSetting(spec.name or field.name, prefix + field.name, (kind, info))


_DOCSTRINGS: Final = _field_docstrings()
CORE_SETTINGS: Final = tuple(_settings_in(DEFAULTS))

if TYPE_CHECKING:

    class CoreSettings(BaseSettings):
        """The generated fields that code reads by name."""

        zone: str | None = None
        import_dir: str | None = None
        import_mirrors: tuple[str, ...] = ()
        suspect_after_ms: int = 0
        failure_timeout_ms: int = 0
        history_retention_ms: int = 0
        timeout_ms: int = 0
        timeout_ms_max: int = 0

else:
    CoreSettings = create_model(
        "CoreSettings",
        __base__=BaseSettings,
        __cls_kwargs__={"defer_build": True},  # Only its subclass validates.
        **{setting.name: setting.definition for setting in CORE_SETTINGS},
    )


def config_with(values: Mapping[str, Any]) -> ClusterConfig:
    """Return the default configuration with ``values`` at their dotted paths."""
    return _replaced(DEFAULTS, values)


def _replaced[Section](section: Section, values: Mapping[str, Any]) -> Section:
    """Replace all fields of a section in one step, because they may depend on each other."""
    own: dict[str, Any] = {}
    nested: dict[str, dict[str, Any]] = {}
    for path, value in values.items():
        name, _, rest = path.partition(".")
        if rest:
            nested.setdefault(name, {})[rest] = value
        else:
            own[name] = value
    own |= {name: _replaced(getattr(section, name), inner) for name, inner in nested.items()}
    return replace(section, **own)  # type: ignore[type-var]
