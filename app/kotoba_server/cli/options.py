"""Options and help texts that several commands share, and the Typer application factory."""

import inspect
from collections.abc import Callable
from functools import partial
from typing import Annotated, Any, Final, get_type_hints

import typer

__all__ = ["AS_JSON", "WATCH", "YES", "Version", "new_app", "with_options"]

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


def with_options(options: type) -> Callable[[Callable[[str, Any], None]], Callable[..., None]]:
    """Make a command of ``function(url, options)``, with an option for each field of a dataclass.

    The fields have defaults, and are annotated like the parameters of a Typer command.
    """

    def decorate(function: Callable[[str, Any], None]) -> Callable[..., None]:
        def command(context: typer.Context, **given: Any) -> None:
            function(context.obj, options(**given))

        hints, defaults = get_type_hints(options, include_extras=True), vars(options())
        parameter = partial(inspect.Parameter, kind=inspect.Parameter.KEYWORD_ONLY)
        own = [parameter(name, default=defaults[name], annotation=hints[name]) for name in hints]
        signature = inspect.Signature([parameter("context", annotation=typer.Context), *own])
        command.__signature__ = signature  # type: ignore[attr-defined]
        command.__doc__ = function.__doc__
        return command

    return decorate
