"""Options of a command that may also stand behind its subcommand: ``kotoba status --url X``."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Any

from typer.core import TyperGroup

__all__ = ["OptionsAnywhere", "hoisted"]


class OptionsAnywhere(TyperGroup):
    """Takes its options with a value wherever they stand. No subcommand may have one so called."""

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
    """``arguments`` with the options of these ``names`` first, up to a ``--``."""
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
        else:  # for the framework to complain of
            rest.append(argument)
    return first + rest
