"""Options and help of ``kotoba-cluster``: a server, ``dev``, ``test``, ``certs`` and ``demo``."""

import inspect
from pathlib import Path
from typing import Annotated, Any, Literal, get_args, get_origin

import typer
from typer.core import TyperGroup

from cluster_core.common.config import Subject
from kotoba_server.cli.options import Version, new_app
from kotoba_server.cli.recover import recover_app
from kotoba_server.command_errors import CommandFailed, warn
from kotoba_server.installation import missing_client
from kotoba_server.settings import (
    VARIABLES_ONLY,
    NodeSettings,
    description_of,
    option_of,
    subject_of,
)

__all__ = ["server_app"]


class _OptionsBySubject(TyperGroup):
    """Lists the commands in the help, and then the options under their subjects."""

    def format_options(self, ctx: Any, formatter: Any) -> None:
        self.format_commands(ctx, formatter)
        sections: dict[str, list[tuple[str, str]]] = {title: [] for title in ("Options", *Subject)}
        for option in self.get_params(ctx):
            field = NodeSettings.model_fields.get(option.name or "")
            if record := option.get_help_record(ctx):
                sections[subject_of(field) if field else "Options"].append(record)
        for title, records in sections.items():
            with formatter.section(title):
                formatter.write_dl(records)


server_app = new_app(_OptionsBySubject)
server_app.add_typer(recover_app, name="recover")


def _serve(context: typer.Context, **given: Any) -> None:
    """Run one server of a kotoba-db cluster, or a whole local cluster.

    \b
    Three servers on this machine:
      kotoba-cluster --node-id=node1 --address=127.0.0.1:8080 --peers=127.0.0.1:8081,127.0.0.1:8082 &
      kotoba-cluster --node-id=node2 --address=127.0.0.1:8081 --peers=127.0.0.1:8080,127.0.0.1:8082 &
      kotoba-cluster --node-id=node3 --address=127.0.0.1:8082 --peers=127.0.0.1:8080,127.0.0.1:8081 &

    The same in one command: kotoba-cluster dev

    \b
    Another server joins with the address of any member:
      kotoba-cluster --node-id=node4 --address=127.0.0.1:8083 --peers=127.0.0.1:8080 &

    The drivers of Neo4j reach them at neo4j://127.0.0.1:7687, 7688 and so on.

    Every option is also an environment variable: KOTOBA_NODE_ID is --node-id.
    """  # noqa: E501
    del given["version"]  # handled by its callback
    if context.invoked_subcommand is not None:
        _refuse_node_options(context.invoked_subcommand, given)
        return
    from kotoba_server.daemon.serve import serve

    if repair := missing_client():  # the rest works, so a restart must not fail
        warn(f"plugins and Arrow results will fail, because {repair}")
    serve(given)


def _refuse_node_options(command: str, given: dict[str, Any]) -> None:
    for name, value in given.items():
        if value is not None:
            raise CommandFailed(f"{option_of(name)} does not go with {command}", exit_code=2)


def _options_of_settings() -> inspect.Signature:
    """Build the signature that gives ``_serve`` an option for every server setting."""
    parameters = [
        inspect.Parameter("context", inspect.Parameter.KEYWORD_ONLY, annotation=typer.Context)
    ]
    for name, field in NodeSettings.model_fields.items():
        if name in VARIABLES_ONLY:
            continue
        option = typer.Option(
            *_declarations(name, field.annotation),
            help=_help(description_of(field), field.default),
            show_default=False,
            metavar=_metavar(field.annotation),
        )
        kind = bool if field.annotation is bool else str
        parameters.append(
            inspect.Parameter(
                name,
                inspect.Parameter.KEYWORD_ONLY,
                default=None,
                annotation=Annotated[kind | None, option],
            )
        )
    keyword = inspect.Parameter.KEYWORD_ONLY
    parameters.append(inspect.Parameter("version", keyword, default=False, annotation=Version))
    return inspect.Signature(parameters)


def _help(description: str, default: object) -> str:
    return description if default in (None, (), False) else f"{description}  [{default}]"


def _declarations(name: str, annotation: Any) -> tuple[str, ...]:
    option = option_of(name)
    has_opposite = annotation is bool and not name.startswith("no_")
    return (f"{option}/--no-{option[2:]}",) if has_opposite else (option,)


def _metavar(annotation: Any) -> str | None:
    if annotation is bool:
        return None
    if get_origin(annotation) is Literal:
        return "|".join(get_args(annotation))
    return "N" if annotation in (int, int | None) else "TEXT"


_serve.__signature__ = _options_of_settings()  # type: ignore[attr-defined]
server_app.callback(invoke_without_command=True)(_serve)


@server_app.command("dev")
def _dev(
    *,
    nodes: Annotated[
        int | None,
        typer.Option(
            min=1, max=9, help="Number of servers. Default: 3, or more if they have data."
        ),
    ] = None,
    port: Annotated[
        int, typer.Option(min=1, max=65_000, help="Port of the first server; the others follow it.")
    ] = 8080,
    data_dir: Annotated[
        Path | None,
        typer.Option(help="Keep the data here. Default: ./dev-data."),
    ] = None,
    temporary: Annotated[
        bool, typer.Option("--temporary", help="Start empty, and remove the data at the end.")
    ] = False,
    bolt_port: Annotated[
        int | None,
        typer.Option(
            min=1, max=65_000, help="First Bolt port. Default: 7687, or a free one if taken."
        ),
    ] = None,
    import_dir: Annotated[Path, typer.Option(help="Folder of the files for LOAD CSV.")] = Path(
        "import"
    ),
    import_hosts: Annotated[
        str, typer.Option(help="Comma-separated hosts from which LOAD CSV may download.")
    ] = "",
    import_mirrors: Annotated[
        str, typer.Option(help="Comma-separated URL prefixes that stand for --import-dir.")
    ] = "",
    export_dir: Annotated[
        Path | None, typer.Option(help="Folder into which apoc.export writes files.")
    ] = None,
    backup_targets: Annotated[
        str, typer.Option(help="Comma-separated folders and buckets that backups may use.")
    ] = "",
    isolation: Annotated[
        Literal["serializable", "read-committed"],
        typer.Option(help="Isolation level of explicit transactions."),
    ] = "serializable",
    neo4j_behaviours: Annotated[
        str,
        typer.Option(
            help="For an upgrade: the value that the data ran with.",
            envvar="KOTOBA_NEO4J_BEHAVIOURS",
        ),
    ] = "",
    oidc_file: Annotated[
        Path | None, typer.Option(help="File with single sign-on settings. Needs KOTOBA_AUTH.")
    ] = None,
    oidc_ca: Annotated[
        Path | None, typer.Option(help="PEM file with the identity providers' authorities.")
    ] = None,
    oidc_proxy: Annotated[
        str | None, typer.Option(help="URL of the proxy for identity providers.")
    ] = None,
    query_log_dir: Annotated[
        Path | None, typer.Option(help="Folder into which each server writes its query log.")
    ] = None,
    plugins_dir: Annotated[
        Path | None, typer.Option(help="Folder of Python files with functions and procedures.")
    ] = None,
    plugin_memory_bytes_max: Annotated[
        int | None, typer.Option(help="Memory of each process that runs plugins.")
    ] = None,
    plugin_variables: Annotated[
        str, typer.Option(help="Comma-separated cloud variables that plugins get.")
    ] = "",
) -> None:
    """Start a local cluster in one command; Ctrl-C stops it."""
    from kotoba_server.cli.commands.dev import dev

    if temporary and data_dir is not None:
        raise CommandFailed("--temporary does not go with --data-dir", exit_code=2)
    folder = None if temporary else (data_dir or Path("dev-data")).absolute()
    settings = {
        "import_dir": import_dir.absolute(),
        "import_hosts": import_hosts,
        "import_mirrors": import_mirrors,
        "export_dir": export_dir or "",
        "backup_targets": backup_targets,
        "isolation": isolation,
        "neo4j_behaviours": neo4j_behaviours,
    }
    if oidc_ca is not None:
        settings["oidc_ca"] = oidc_ca.absolute()
    if oidc_proxy is not None:
        settings["oidc_proxy"] = oidc_proxy
    if query_log_dir is not None:
        settings["query_log_dir"] = query_log_dir.absolute()
    if plugins_dir is not None:
        settings["plugins_dir"] = plugins_dir.absolute()
    if plugin_memory_bytes_max is not None:
        settings["plugin_memory_bytes_max"] = plugin_memory_bytes_max
    if plugin_variables:
        settings["plugin_variables"] = plugin_variables
    dev(nodes, port, folder, bolt_port, settings, oidc_file)


@server_app.command("test")
def _test(
    address: Annotated[
        str | None, typer.Option(help="Address for HTTP. Default: 127.0.0.1:8080.")
    ] = None,
    bolt_address: Annotated[
        str, typer.Option(help="Address for Bolt.", envvar="KOTOBA_BOLT_ADDRESS")
    ] = "127.0.0.1:7687",
    insecure: Annotated[
        bool, typer.Option("--insecure", help="Allow addresses that other machines reach.")
    ] = False,
) -> None:
    """Start one server for a test suite; its data ends with it.

    It has one partition, --stay-open and --row-order=created. Variables such as KOTOBA_AUTH set
    other options.
    """
    from kotoba_server.cli.commands.throwaway import serve_for_tests

    serve_for_tests(address, bolt_address, insecure=insecure)


@server_app.command("certs")
def _certs(
    out: Annotated[Path, typer.Option(help="The folder for all files.", metavar="FOLDER")],
    node: Annotated[
        list[str],
        typer.Option(
            help="A server with its host names and IP addresses; may be given several times.",
            metavar="NODE=HOST,…",
        ),
    ],
    cluster: Annotated[
        str | None,
        typer.Option(
            help="Distinguishes clusters that share an authority. Default: the name that the "
            "authority was created with, or kotoba.",
            metavar="NAME",
        ),
    ] = None,
    days: Annotated[
        int, typer.Option(min=1, max=3650, help="Validity of the server certificates.")
    ] = 365,
    renew: Annotated[
        bool, typer.Option("--renew", help="Reissue certificates with the same authority.")
    ] = False,
) -> None:
    """Create a certificate authority and server certificates, for a lab or a small company.

    \b
      kotoba-cluster certs --out certs --node node1=10.0.0.1,node1.example --node node2=10.0.0.2
      kotoba-cluster certs --out certs --renew --node node1=10.0.0.1,node1.example

    Use the same command for a server that is added later; the authority is kept.
    """
    from kotoba_server.cli.commands.certs import certs

    certs(out, node, cluster=cluster, days=days, renew=renew)


@server_app.command("demo")
def _demo() -> None:
    """See it work: a real graph, a killed leader."""
    from kotoba_server.cli.demo.scenario import demo

    raise typer.Exit(demo())
