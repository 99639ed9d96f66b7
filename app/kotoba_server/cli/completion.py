"""Shell tab completion: the scripts of ``kotoba completion``, and dynamic suggestions.

Each script passes the command line up to the cursor and receives one suggestion per line, with its
help after a tab. This is Typer's protocol for fish. Typer's own scripts are not used: in its bash
script a URL ends all completion, because bash splits words at colons.
"""

import os
from typing import Annotated, Any, Final, Literal

import typer

from kotoba_server.command_errors import CommandFailed

__all__ = ["completion", "databases", "keys", "labels", "members", "prepare"]

ANSWER_S: Final = 1.0
"""Timeout for fetching suggestions from the cluster."""

_VARIABLES: Final = ("_KOTOBA_COMPLETE", "_KOTOBA_CLUSTER_COMPLETE")
"""Typer reads the variable that is named after the program."""

_ASK: Final = f"""\
{" ".join(f"{name}=complete_fish" for name in _VARIABLES)} _TYPER_COMPLETE_FISH_ACTION=get-args \
_TYPER_COMPLETE_ARGS="""

_SCRIPTS: Final = {
    "bash": f"""\
_kotoba() {{
    local line
    COMPREPLY=()
    while IFS= read -r line; do
        [[ -n $line ]] || continue
        printf -v line %q "${{line%%$'\\t'*}}"  # else a label could be a command
        COMPREPLY+=("$line")
    done < <({_ASK}"${{COMP_LINE:0:COMP_POINT}}" "$1" 2>/dev/null)
}}
complete -o default -F _kotoba kotoba kotoba-cluster
""",
    "zsh": f"""\
#compdef kotoba kotoba-cluster
_kotoba() {{
    local line
    local -a found
    for line in "${{(@f)$({_ASK}"${{(j: :)words[1,CURRENT]}}" $words[1] 2>/dev/null)}}"; do
        [[ $line = *$'\\t'* ]] || line+=$'\\t'
        [[ $line = $'\\t' ]] || found+=("${{${{line%%$'\\t'*}}//:/\\\\:}}:${{line#*$'\\t'}}")
    done
    if (( $#found )); then _describe kotoba found; else _files; fi
}}
compdef _kotoba kotoba kotoba-cluster
""",
    "fish": f"""\
function __kotoba
    set --local line (commandline --cut-at-cursor --current-process)
    set --local found ({_ASK}$line $argv 2>/dev/null)
    if test -n "$found"
        printf '%s\\n' $found
    else
        __fish_complete_path (commandline --current-token)
    end
end
for program in kotoba kotoba-cluster
    complete --command $program --no-files --arguments "(__kotoba $program)"
end
""",
}


def completion(
    shell: Annotated[Literal["bash", "zsh", "fish"], typer.Argument(metavar="bash|zsh|fish")],
) -> None:
    """Print a tab completion script for kotoba and kotoba-cluster.

    \b
    To enable it in new shells:
      echo 'eval "$(kotoba completion bash)"' >> ~/.bashrc
      echo 'eval "$(kotoba completion zsh)"' >> ~/.zshrc           # after compinit
      kotoba completion fish > ~/.config/fish/completions/kotoba.fish
    """
    print(_SCRIPTS[shell], end="")


def prepare() -> None:
    """Enable Typer's completion if one of these scripts invoked the program."""
    if any(name in os.environ for name in _VARIABLES):
        from typer.completion import completion_init  # type: ignore[attr-defined]

        completion_init()


def members(context: typer.Context) -> list[str]:
    """Suggest the names of servers."""
    return [one["node_id"] for one in _ask(context, "/v1/members", "members")]


def databases(context: typer.Context) -> list[str]:
    """Suggest the names of databases."""
    return [entry["name"] for entry in _ask(context, "/v1/databases", "databases")]


def labels(context: typer.Context) -> list[str]:
    """Suggest the labels that have an index."""
    return sorted({one["label"] for one in _ask(context, "/v1/indexes", "indexes")})


def keys(context: typer.Context) -> list[tuple[str, str]]:
    """Suggest API key ids, with their names."""
    return [(one["id"], one["name"]) for one in _ask(context, "/v1/keys", "keys")]


def _ask(context: typer.Context, path: str, field: str) -> list[dict[str, Any]]:
    """Fetch a list from the cluster; return an empty one if the request fails."""
    from kotoba_server.connection.connect import connect
    from kotoba_server.connection.single_request import request

    try:
        found: list[dict[str, Any]] = request(
            connect(context.find_root().params, may_prompt=False), "GET", path, answer_s=ANSWER_S
        )[field]
    except CommandFailed:
        return []
    return found
