"""Global options that may also follow the subcommand, as in ``kotoba status --url X``."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Any

from typer.core import TyperGroup

__all__ = ["OptionsAnywhere", "hoisted"]


class OptionsAnywhere(TyperGroup):
    """A command group that accepts its value options at any position.

    No subcommand may have an option of the same name.
    """

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        own = {
            name for one in self.params if not getattr(one, "is_flag", True) for name in one.opts
        }
        return super().parse_args(ctx, hoisted(args, own))

    def resolve_command(self, ctx: Any, args: list[str]) -> tuple[str | None, Any, list[str]]:
        """Keep the name as it was typed, so that the usage line of an old name shows that name."""
        typed = args[0]
        name, command, rest = super().resolve_command(ctx, args)
        return name and typed, command, rest


def hoisted(arguments: Sequence[str], names: Collection[str]) -> list[str]:
    """Move the options in ``names`` to the front, stopping at ``--``."""
    first: list[str] = []
    rest: list[str] = []
    remaining = iter(arguments)
    for argument in remaining:
        if argument == "--":
            return [*first, *rest, argument, *remaining]
        name, equals, _ = argument.partition("=")
        if name not in names:
            rest.append(argument)
        elif equals:
            first.append(argument)
        elif (value := next(remaining, None)) is not None:
            first += [argument, value]
        else:  # Typer reports the missing value
            rest.append(argument)
    return first + rest
