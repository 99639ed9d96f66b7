"""Options and help texts that several commands share, and the Typer application factory."""

from __future__ import annotations

from typing import Annotated, Final

import typer

__all__ = ["AS_JSON", "WATCH", "YES", "Version", "new_app"]

AS_JSON: Final = "Print the response as JSON."
WATCH: Final = "Refresh until Ctrl-C."
YES: Final = "Do not ask for confirmation."


def _show_version(wanted: bool) -> None:
    if wanted:
        from cluster_core.common.release import VERSION

        print(VERSION)
        raise typer.Exit


Version = Annotated[
    bool,
    typer.Option("--version", help="Print the version.", is_eager=True, callback=_show_version),
]


def new_app(cls: type[typer.core.TyperGroup] | None = None) -> typer.Typer:
    """Create an application with plain help, whose errors :func:`kotoba_server.cli.run` reports."""
    return typer.Typer(
        cls=cls,
        rich_markup_mode=None,
        pretty_exceptions_enable=False,
        add_completion=False,
        context_settings={"help_option_names": ["-h", "--help"]},
    )
