"""Parser of the text before a statement's body: ``EXPLAIN``, ``PROFILE``, options and ``USE``."""

from typing import Final, Literal, NamedTuple, TypeAlias

from cluster_core.cypher.parser.lexer import NUMBER
from cluster_core.cypher.parser.token_stream import TokenStream

__all__ = ["preamble", "use_clause"]

Mode: TypeAlias = Literal["run", "explain", "profile"]

_MODES: Final[dict[str, Mode]] = {"EXPLAIN": "explain", "PROFILE": "profile"}
_ENGINES: Final = ("default", "interpreted", "compiled")
_OPTIONS: Final = {
    "runtime": ("default", "slotted", "pipelined", "parallel", "interpreted", "legacy"),
    "planner": ("default", "cost", "idp", "dp"),
    "replan": ("default", "force", "skip"),
    "connectComponentsPlanner": ("default", "greedy", "idp"),
    "updateStrategy": ("default", "eager"),
    "expressionEngine": _ENGINES,
    "operatorEngine": _ENGINES,
    "interpretedPipesFallback": ("default", "disabled", "whitelisted_plans_only", "all"),
    "inferSchemaParts": ("default", "off", "most_selective_label"),
    "parallelRuntimeSupport": ("all", "disabled"),
}
"""Neo4j's query options. They select among its planners and runtimes, and have no effect here."""
_FASTER_RUNTIMES: Final = ("pipelined", "parallel")
"""Neo4j Community lacks them too, and warns."""
_OPTION_NAMES: Final = {name.upper(): name for name in _OPTIONS}
_INVALID: Final = "Statement.ArgumentError"


class Preamble(NamedTuple):
    mode: Mode
    version: str | None
    runtime_start: int | None
    """The offset of an option that asks for a faster runtime."""


def preamble(parser: TokenStream) -> Preamble:
    """Parse ``EXPLAIN`` or ``PROFILE``, and ``CYPHER [version] [option=value …]`` in any order."""
    version = runtime_start = None
    mode: Mode = "run"
    options: dict[str, str] = {}
    while parser.key == "CYPHER" or parser.key in _MODES:
        if parser.accept("CYPHER"):
            version = parser.take().text if parser.key == NUMBER else version
            while parser.token.is_name and parser.keys[parser.position + 1] == "=":
                start = parser.token.start
                _option(parser, options)
                if runtime_start is None and options.get("runtime") in _FASTER_RUNTIMES:
                    runtime_start = start
        elif mode in ("run", _MODES[parser.key]):
            mode = _MODES[parser.take().key]
        else:
            raise parser.refusal("EXPLAIN and PROFILE cannot be combined").coded(_INVALID)
    return Preamble(mode, version, runtime_start)


def _option(parser: TokenStream, options: dict[str, str]) -> None:
    if (name := _OPTION_NAMES.get(parser.key)) is None:
        raise parser.unexpected(f"an option ({', '.join(_OPTIONS)})").coded(_INVALID)
    parser.expect(parser.key, "=")
    if (value := parser.key.lower()) not in _OPTIONS[name]:
        raise parser.unexpected(f"a value of {name} ({', '.join(_OPTIONS[name])})").coded(_INVALID)
    if options.setdefault(name, value) != value:
        raise parser.refusal(f"the option {name} has two different values").coded(_INVALID)
    parser.take()


def use_clause(parser: TokenStream) -> str | None:
    """Parse ``USE`` if it comes next, and return the name of its database in lower case."""
    if not parser.accept("USE"):
        return None
    if parser.key == "GRAPH" and parser.tokens[parser.position + 1].is_name:
        parser.take()
    name = ".".join(parser.separated(lambda: parser.name("the name of a database"), "."))
    if parser.key == "(":
        raise parser.unsupported("USE takes the name of a database, and no function")
    return parser.whole(name).lower()
