"""Tests of tab completion in the installed shells."""

import json
import os
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Final

import pytest
import typer

from kotoba_server.cli import completion
from kotoba_server.cli.client import client_app
from kotoba_server.settings import child_environment
from tests.prerequisites import require

MEMBERS: Final = {
    "members": [{"node_id": f"node{number}"} for number in (1, 2)],
    "indexes": [{"label": "Big $(rm)"}],
}

PRESS: Final = {
    "bash": """
eval "$(kotoba completion bash)"
COMP_LINE=$LINE COMP_POINT=${#LINE}
_kotoba ${LINE%% *}
printf '%s\\n' "${COMPREPLY[@]}"
""",
    "zsh": """
compdef() {}; _files() { print FILES }; _describe() { print -l -- ${(P)2} }
eval "$(kotoba completion zsh)"
words=(${(z)LINE}); [[ $LINE = *' ' ]] && words+=('')
CURRENT=$#words
_kotoba
""",
    "fish": 'kotoba completion fish | source; complete --do-complete "$LINE"',
}
"""Scripts that complete ``$LINE``. Zsh needs a terminal, so its completion system is mocked."""


class _Members(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        body = json.dumps(MEMBERS).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    """Where members are asked for."""
    with HTTPServer(("127.0.0.1", 0), _Members) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield f"http://127.0.0.1:{server.server_address[1]}"
        server.shutdown()
        thread.join()


def proposed(shell: str, line: str, folder: Path) -> list[str]:
    """The proposals behind ``line``, without their help."""
    if shell != "bash":
        require(shell)
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    done = subprocess.run(
        [shell, "-c", PRESS[shell]],
        env={**child_environment(), "LINE": line, "PATH": path, "HOME": str(folder)},
        capture_output=True,
        text=True,
        check=False,
        cwd=folder,
    )
    assert not done.stderr, done.stderr
    help_mark = ":" if shell == "zsh" else "\t"
    return [one.partition(help_mark)[0] for one in done.stdout.splitlines()]


@pytest.mark.slow
@pytest.mark.parametrize("shell", PRESS)
def test_tab_completion_proposes_candidates(shell: str, url: str, tmp_path: Path) -> None:
    def press(line: str) -> list[str]:
        return proposed(shell, line, tmp_path)

    assert sorted(press("kotoba sta")) == ["standby", "statements", "status"]
    assert press("kotoba members set node1 --role ") == ["voter", "witness"]
    assert press(f"kotoba --url {url} members remove ") == ["node1", "node2"]
    assert press(f"kotoba members remove node2 --url {url} --f") == ["--force"]
    assert press("kotoba-cluster rec") == ["recover"]


@pytest.mark.slow
def test_bash_completions_are_shell_escaped(url: str, tmp_path: Path) -> None:
    """It puts into the line what it gets, as it is; the other shells quote."""
    line = f"kotoba --url {url} indexes drop "
    assert proposed("bash", line, tmp_path) == [r"Big\ \$\(rm\)"]


@pytest.mark.slow
@pytest.mark.parametrize("shell", PRESS)
def test_completion_does_not_block_without_a_cluster(shell: str, tmp_path: Path) -> None:
    line = "kotoba --url http://127.0.0.1:1 members remove "
    (tmp_path / "people.csv").touch()
    assert proposed(shell, line, tmp_path) in ([], [""], ["FILES"], ["people.csv"])


@pytest.mark.slow
@pytest.mark.timeout(30)  # a command would wait for a minute
def test_completion_does_not_block_on_a_frozen_server() -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        context = typer.Context(typer.main.get_command(client_app))
        context.params = {"url": [f"http://127.0.0.1:{silent.getsockname()[1]}"]}
        assert completion.members(context) == []
