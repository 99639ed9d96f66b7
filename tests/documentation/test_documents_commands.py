"""Tests that every ``kotoba`` and ``kotoba-cluster`` command in the documentation parses.

The tests of each document also run the commands; this check takes only a second.
"""

import re
import shlex
from collections.abc import Iterator
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final

import pytest
import typer

from kotoba_server.cli.client import client_app
from kotoba_server.cli.reference import cli_markdown
from kotoba_server.cli.server import server_app
from tests.composed import FILES, Composed
from tests.documents import DOCUMENTS, ROOT, blocks_of, prose_of

APPS: Final = {"kotoba": client_app, "kotoba-cluster": server_app}
_OURS: Final = re.compile(
    r"^(?:\$ )?(?:docker compose .*?exec (?:--?[\w-]+ )*node\d |kubectl exec \S+ -- )?"
    r"(kotoba(?:-cluster)? .*)$"
)
_UP_TO_A_PIPE: Final = re.compile(r"""(?:"[^"]*"|(?! [|>&]| 2>).)*""")


def lines_of(document: Path) -> Iterator[str]:
    """Yield the lines of the shell blocks, with continuation lines joined."""
    for language in ("sh", "bash", "console"):
        for block in blocks_of(document, language):
            typed = re.sub(r"\\\n *|\n {4}(?=')", " ", block)
            yield from typed.splitlines()


def commands() -> list[str]:
    lines = [line for document in DOCUMENTS for line in lines_of(document)]
    found = {match[1] for line in lines if (match := _OURS.match(line)) and "..." not in line}
    return sorted(found)


def disarm(command: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    """Make ``command`` and its subcommands parse their arguments without running."""
    for below in getattr(command, "commands", {}).values():
        disarm(below, monkeypatch)
    monkeypatch.setattr(command, "callback", None)


@pytest.mark.slow
@pytest.mark.parametrize("text", commands())
def test_documented_commands_parse(
    text: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    name, *arguments = shlex.split(_UP_TO_A_PIPE.match(text)[0], comments=True)
    monkeypatch.chdir(tmp_path)
    for word in arguments:  # file arguments must exist
        if re.fullmatch(r"[\w/]+\.(json|key|crt)", file := word.rpartition("=")[2]):
            Path(file).parent.mkdir(parents=True, exist_ok=True)
            Path(file).touch()
    command = typer.main.get_command(APPS[name])
    disarm(command, monkeypatch)
    command.main(arguments, prog_name=name, standalone_mode=False)


def named_in_sentences(program: str) -> list[list[str]]:
    """Return the words after ``program`` in inline code, where arguments may be placeholders."""
    texts = map(prose_of, DOCUMENTS)
    quoted = (words.split() for text in texts for words in re.findall(r"`([^`]+)`", text))
    return [rest for first, *rest in filter(None, quoted) if rest and Path(first).name == program]


@pytest.mark.parametrize("program", APPS)
def test_prose_names_only_commands_and_options_that_exist(program: str) -> None:
    top = typer.main.get_command(APPS[program])
    for words in named_in_sentences(program):
        path: list[Any] = [top]
        for word in words:
            if below := getattr(path[-1], "commands", {}).get(word):
                path.append(below)
        known = {name for command in path for one in command.params for name in one.opts}
        options = {word.partition("=")[0] for word in words if word.startswith("--")}
        assert options <= {*known, "--help"}, words
        assert len(path) > 1 or words[0] in options, words


def test_prose_names_only_targets_and_programs_that_exist() -> None:
    targets = re.findall(r"^([\w-]+):", (ROOT / "Makefile").read_text(), re.MULTILINE)
    assert {words[0] for words in named_in_sentences("make")} <= set(targets)
    for words in named_in_sentences("python"):
        assert words[0] != "-m" or find_spec(words[1]), words


def test_the_command_line_reference_is_current() -> None:
    assert (ROOT / "docs/reference/cli.md").read_text() == cli_markdown(), "run: make reference"


def test_documented_compose_commands_are_valid() -> None:
    composed = Composed(FILES["secure"])
    text = "\n".join(lines_of(ROOT / "docs/operate/docker.md"))
    profiles = {
        one for service in composed.services.values() for one in service.get("profiles", ())
    }
    assert set(re.findall(r"--profile (\w+)", text)) == profiles
    assert set(re.findall(r"-f ([\w.]+)", text)) == set(FILES["secure"])
    assert set(re.findall(r"\b(node\d)\b", text)) <= composed.services.keys()


def test_every_dashboard_screenshot_is_generated() -> None:
    program = (ROOT / "tests/dashboard/screenshots.py").read_text()
    taken = set(re.findall(r'take\(page, folder, "([\w-]+)"\)', program))
    text = "".join(document.read_text() for document in DOCUMENTS)
    assert set(re.findall(r'<img alt="[^"]*" src="[\w/.]*/([\w-]+)-light.png"', text)) == taken
