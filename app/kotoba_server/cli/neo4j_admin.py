"""Translates the options of ``neo4j-admin database import`` to those of ``kotoba import``."""

from collections.abc import Iterator, Sequence
from typing import Any, Final

import typer
from typer.core import TyperCommand

__all__ = ["ImportCommand", "translated"]

_RENAMED: Final = {
    "--relationships": "--edges",
    "--array-delimiter": "--list-delimiter",
    "--input-encoding": "--encoding",
    "--input-type": "--format",
    "--bad-tolerance": "--errors-max",
    "--report-file": "--errors-file",
}
_NO_LIMIT: Final = (("--errors-max=0",), ())
_FLAGS: Final[dict[str, tuple[Sequence[str], Sequence[str]]]] = {
    **{
        f"--{name}": ((f"--{name}",), (f"--no-{name}",))
        for name in ("trim-strings", "legacy-style-quoting", "ignore-empty-strings")
    },
    "--multiline-fields": (("--multiline-fields",), ("--no-multiline-fields",)),
    "--ignore-extra-columns": (("--ignore-extra-columns",), ()),
    "--dry-run": (("--dry-run",), ()),
    "--skip-bad-relationships": _NO_LIMIT,
    "--skip-duplicate-nodes": _NO_LIMIT,
    "--ignore-missing-nodes": _NO_LIMIT,
    "--ignore-duplicate-nodes": _NO_LIMIT,
    "--auto-skip-subsequent-headers": ((), ()),
    "--normalize-types": ((), ()),
    "--skip-bad-entries-logging": ((), ()),
    "--overwrite-destination": ((), ()),
    "--expand-commands": ((), ()),
    "--high-io": ((), ()),
    "--strict": ((), ()),
    "--verbose": ((), ()),
}
"""For ``--flag[=true|false]``, the arguments if it is true, and if it is false."""
_IGNORED: Final = frozenset(
    {
        *("--additional-config", "--high-parallel-io", "--read-buffer-size"),
        *("--threads", "--processors", "--max-memory", "--max-off-heap-memory"),
    }
)
"""Options with a value that only concern Neo4j."""


class ImportCommand(TyperCommand):
    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        valued = [one.opts for one in self.params if not getattr(one, "is_flag", True)]
        return super().parse_args(ctx, translated(args, {name for one in valued for name in one}))


def translated(arguments: Sequence[str], valued: set[str]) -> list[str]:
    """Rewrite the arguments. ``valued`` are the command's own options that take a value."""
    remaining = iter(arguments)
    return [new for argument in remaining for new in _one(argument, remaining, valued)]


def _one(argument: str, remaining: Iterator[str], valued: set[str]) -> Sequence[str]:
    name, equals, value = argument.partition("=")
    if name in _FLAGS:
        if equals and value.lower() not in ("true", "false"):
            raise typer.BadParameter("true or false", param_hint=name)
        is_set = value.lower() != "false"
        if name == "--overwrite-destination" and is_set:
            why = "an import never deletes; leave it out, and first run kotoba delete --all"
            raise typer.BadParameter(why, param_hint=name)
        return _FLAGS[name][not is_set]
    name, colon, labels = name.partition(":")  # Neo4j 3 has --nodes:Person FILE.
    name = _RENAMED.get(name, name)
    if name not in valued | _IGNORED or (colon and name not in ("--nodes", "--edges")):
        return [argument]
    given = value if equals else next(remaining, None)
    if name in _IGNORED:
        return []
    return [name] if given is None else [name, f"{labels}={given}" if labels else given]
