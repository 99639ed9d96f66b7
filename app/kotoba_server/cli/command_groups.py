"""The sections in which ``kotoba --help`` lists the commands."""

from __future__ import annotations

import sys
from typing import Any, Final

from kotoba_server.cli.global_options import OptionsAnywhere

__all__ = ["GroupedCommands"]

_SECTIONS: Final = {
    "Data": ("cypher", "import", "export", "delete", "indexes", "transactions"),
    "JSON API": ("query", "op", "events"),
    "Cluster": ("status", "issues", "members", "partitions", "distribution", "rebalance", "keys"),
    "Backup and recovery": ("backup", "backups", "verify", "restore", "standby"),
}


class GroupedCommands(OptionsAnywhere):
    """Lists commands by subject. A command that no section names is listed last."""

    def format_commands(self, ctx: Any, formatter: Any) -> None:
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
