"""The top-level command group of ``kotoba``: its global options, and its list of commands."""

import sys
from collections.abc import Collection, Sequence
from typing import Any, Final

from typer.core import TyperGroup

__all__ = ["GroupedCommands", "hoisted"]

_SECTIONS: Final = {
    "Data": (
        "cypher",
        "import",
        "export",
        "open",
        "delete",
        "indexes",
        "transactions",
        "statements",
        "databases",
    ),
    "JSON API": ("query", "op", "events"),
    "Cluster": ("status", "issues", "members", "partitions", "distribution", "rebalance", "keys"),
    "Backup and recovery": ("backup", "backups", "verify", "restore", "standby"),
}


class GroupedCommands(TyperGroup):
    """A command group that accepts its value options at any position: ``kotoba status --url X``.

    No subcommand may have an option of the same name. ``meta["arguments"]`` has the typed order.
    """

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        own = {
            name for one in self.params if not getattr(one, "is_flag", True) for name in one.opts
        }
        ctx.meta["arguments"] = tuple(args)
        return super().parse_args(ctx, hoisted(args, own))

    def format_commands(self, ctx: Any, formatter: Any) -> None:
        """List commands by subject. A command that no section names is listed last."""
        listed = {name for names in _SECTIONS.values() for name in names}
        others = [name for name in self.commands if name not in listed]
        width = max(map(len, self.commands))
        for title, names in {**_SECTIONS, "Other": others}.items():
            rows = [
                (name.ljust(width), self.commands[name].get_short_help_str(sys.maxsize))
                for name in names
                if not self.commands[name].hidden
            ]
            with formatter.section(f"{title} commands"):
                formatter.write_dl(rows)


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
