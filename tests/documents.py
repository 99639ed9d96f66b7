"""Executable documentation: runs a document's console sessions in a shell and compares the output.

A session consists of all ``console`` blocks of a document, in order. A line that begins with ``$``
is a command, indented lines continue it, and the rest is the expected output. Values that vary
between runs (CIDs, times, counts) are normalized on both sides first. A last line of ``...``
stands for the rest of the output.

``sh`` blocks show no output: each of their commands must succeed, and the test checks the effect.
"""

import os
import pty
import re
import select
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from types import TracebackType
from typing import Final

from kotoba_server.daemon.dev_cluster import node_environment

__all__ = [
    "COMMAND_S",
    "DOCUMENTS",
    "GUIDES",
    "PLAIN_CYPHER_GUIDES",
    "ROOT",
    "Command",
    "Shell",
    "blocks_of",
    "commands_of",
    "comparable",
    "copy_of_the_project",
    "lines_typed",
    "matches",
    "programs_of",
    "prose_of",
    "run_program",
    "typed_in",
]

ROOT: Final = Path(__file__).parents[1]
DOCUMENTS: Final = sorted(
    document
    for place in ("", "clients/", "clients/*/", "docs/**/", "tests/**/")
    for document in ROOT.glob(f"{place}*.md")
)
GUIDES: Final = [
    document for document in DOCUMENTS if document.parent.name in ("start", "use", "operate")
]
PLAIN_CYPHER_GUIDES: Final = [
    guide
    for guide in GUIDES
    if "```cypher" in guide.read_text() and guide.stem not in ("expiry", "load-csv", "plugins")
]
"""The guides whose Cypher needs only an empty database: ``cypher/test_document.py`` runs them."""
COMMAND_S: Final = 120.0
"""Only a hung command takes this long. On a busy machine a command can take half a minute."""

DEFAULT_URL: Final = "http://127.0.0.1:8080"

_BLOCK: Final = re.compile(r"^```(\w+)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
_DONE: Final = "the command before this line is done"
_EXIT_CODE: Final = "its exit code is "
_QUESTION: Final = b"type yes to go on: "

_EQUAL_EVERYWHERE: Final = (
    (re.compile(r"bafyrei[a-z2-7]{52}|bafy…[a-z2-7]{4}"), "<CID>"),
    (re.compile(r"\b[0-9]{13}\.[0-9]{5}\b"), "<TIMESTAMP>"),
    (re.compile(r"\b[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9:.]+Z"), "<TIME>"),
    (re.compile(r"\bdate: \w{3}, .{20} GMT"), "date: <DATE>"),
    (re.compile(r"cluster [0-9a-f]{12}\b"), "cluster <ID>"),
    (re.compile(r"x-request-id: [0-9a-f]{16}\b"), "x-request-id: <ID>"),
    (re.compile(r'"(cluster_)?id":"[^"]+"'), '"<ID>"'),
    (re.compile(r'"cursor":"[^"]+"'), '"<CURSOR>"'),
    (re.compile(r"\bpartition [0-9]+"), "partition <N>"),
    (re.compile(r"\b[0-9.]+ [KMG]iB"), "<SIZE>"),
)
_COUNTED: Final = re.compile(
    r'("(?:partition|partitions|cluster_nodes|scanned|elapsed_ms|time_ms|term|leads|replicas'
    r"|disk_bytes|disk_free_bytes|operations_processed|operations_failed|commit_index"
    r'|applied_index|scrubbed_bytes|match_index|leads_variance|node[0-9])":)[0-9.]+'
)
_NUMBER: Final = re.compile(r"[0-9]+([.,][0-9]+)*")
_STYLE: Final = re.compile(r"\x1b\[[0-9;]*m|\x1b\].*?\x1b\\")
"""Bold headers and links, which curl writes to a terminal."""
_KILLED: Final = re.compile(r"^\S*bash: line [0-9]+: +[0-9]+ Killed .*\n?", re.MULTILINE)
_PROGRESS: Final = re.compile(
    r"^(waiting for the cluster|backup|loading|checking): .*\n?", re.MULTILINE
)
"""Lines that a command prints only when it has to wait."""


@dataclass(frozen=True, slots=True)
class Command:
    """One command of a session, and the output that the document shows for it."""

    text: str
    shown: str


def prose_of(document: Path) -> str:
    """Return the text without code blocks, and without the names that it lists as removed."""
    text = re.sub(r"(?ms)^```.*?^```", "", document.read_text())
    return re.sub(
        r"(?m)^\| Removed \| Use instead \|\n(\|.*\n)+",
        lambda table: re.sub(r"(?m)^\|.*? \|", "|", table[0]),
        text,
    )


def blocks_of(document: Path, language: str, *, under: str = "") -> list[str]:
    """The code blocks of ``language``, in order; with ``under`` only those of that section."""
    whole = document.read_text()
    part = whole.partition(f"\n## {under}\n")[2].partition("\n## ")[0] if under else whole
    return [text for name, text in _BLOCK.findall(part) if name == language]


def commands_of(block: str) -> list[Command]:
    """The commands of one console block."""
    commands: list[Command] = []
    for part in re.split(r"^\$ ", block, flags=re.MULTILINE)[1:]:
        lines = part.splitlines()
        length = 1
        while length < len(lines) and lines[length].startswith("    "):
            length += 1
        commands.append(Command("\n".join(lines[:length]), "\n".join(lines[length:])))
    return commands


def typed_in(document: Path, *, under: str = "", language: str = "sh") -> list[str]:
    """The commands of blocks that show no output, with their comments and continued lines."""
    return lines_typed("".join(blocks_of(document, language, under=under)))


def lines_typed(block: str) -> list[str]:
    """The commands of one such block."""
    return re.split(r"(?<!\\)\n", block)[:-1]


def copy_of_the_project(folder: Path) -> Path:
    """Copy the repository to ``folder`` without ignored files, like a fresh clone."""
    ignored = [Path(line).name for line in (ROOT / ".gitignore").read_text().split()]
    return shutil.copytree(ROOT, folder, ignore=shutil.ignore_patterns(".git", *ignored))


def comparable(output: str) -> str:
    """Normalize whitespace and the values that vary between runs."""
    output = _PROGRESS.sub("", _KILLED.sub("", output))
    for pattern, replacement in _EQUAL_EVERYWHERE:
        output = pattern.sub(replacement, output)
    lines = [" ".join(line.split()) for line in output.strip().splitlines()]
    return "\n".join(map(_comparable_line, lines))


def matches(output: str, shown: str) -> bool:
    """Return whether ``output`` is what the document shows."""
    if shown.endswith("\n..."):
        return comparable(output).startswith(comparable(shown.removesuffix("...")))
    return comparable(output) == comparable(shown)


def _comparable_line(line: str) -> str:
    """Mask the counts in JSON. In a table, mask every number, and equate failed with suspected."""
    if line.startswith("{"):
        return _COUNTED.sub(r"\1<N>", line)
    return _NUMBER.sub("<N>", line).replace("failed", "suspected")


class Shell:
    """A bash session on an 80-column terminal.

    ``ports`` maps the ports in the document to the real ones. ``settings`` are the defaults for
    every server that the session starts.
    """

    def __init__(self, folder: Path, ports: Mapping[int, int], **settings: object) -> None:
        self._folder = folder
        self.ports = dict(ports)
        own, terminal = pty.openpty()
        self._output = own
        self._process = subprocess.Popen(
            ["bash", "--norc"],
            stdin=subprocess.PIPE,
            stdout=terminal,
            stderr=terminal,
            cwd=folder,
            env={
                **_environment(),
                "KOTOBA_URL": _with_ports(DEFAULT_URL, ports),
                **{f"KOTOBA_{name.upper()}": str(value) for name, value in settings.items()},
            },
            start_new_session=True,
        )
        os.close(terminal)

    def __enter__(self) -> Shell:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        """End the shell and all that it started."""
        os.killpg(self._process.pid, signal.SIGKILL)
        self._process.wait()
        assert self._process.stdin is not None
        self._process.stdin.close()
        os.close(self._output)

    def run(self, command: str, within_s: float = COMMAND_S) -> str:
        """Return the output of ``command``. Background commands write to ``background.log``."""
        command = _with_ports(command, self.ports)
        if command.endswith("&"):
            command = f"{command[:-1]} >>background.log 2>&1 &"
        assert self._process.stdin is not None
        self._process.stdin.write(f"{command}\necho; echo {_DONE}\n".encode())
        self._process.stdin.flush()
        output = self._read_until_done(command, within_s).removesuffix("\n")
        return _with_ports(output, {theirs: shown for shown, theirs in self.ports.items()})

    def run_until(self, command: str, expected: str, timeout_s: float = COMMAND_S) -> str:
        """Repeat :meth:`run` until the output is ``expected``, while the cluster converges."""
        deadline = time.monotonic() + timeout_s
        while True:
            output = self.run(command)
            if matches(output, expected) or time.monotonic() > deadline:
                return output
            time.sleep(0.2)

    def do(self, command: str, within_s: float = COMMAND_S) -> str:
        """Run ``command``, assert success, and return its output.

        Its input is the terminal, and a confirmation prompt is answered with yes.
        """
        output, exit_code = self._attempt(command, within_s)
        assert exit_code == 0, f"{command}\n{output}"
        return output

    def do_until(self, command: str, expected: str = "") -> str:
        """Repeat :meth:`do` until the command succeeds and its output contains ``expected``."""
        deadline = time.monotonic() + COMMAND_S
        while True:
            output, exit_code = self._attempt(command, COMMAND_S)
            if exit_code == 0 and expected in output:
                return output
            assert time.monotonic() < deadline, f"{command}\n{output}\n{self.background()}"
            time.sleep(0.5)

    def background(self) -> str:
        """Return the output of the background commands."""
        log = self._folder / "background.log"
        return log.read_text() if log.exists() else ""

    def _attempt(self, command: str, within_s: float) -> tuple[str, int]:
        printed = self.run(f'{{ {command}\n}} <&1; echo "{_EXIT_CODE}$?"', within_s)
        output, _, exit_code = printed.rpartition(_EXIT_CODE)
        return output, int(exit_code)

    def _read_until_done(self, command: str, within_s: float) -> str:
        seen = b""
        deadline = time.monotonic() + within_s
        while not seen.endswith(f"\n{_DONE}\n".encode()):
            left = deadline - time.monotonic()
            if left <= 0 or not select.select([self._output], [], [], left)[0]:
                raise AssertionError(f"no end of {command!r}: {seen.decode()}")
            seen += os.read(self._output, 1 << 16).replace(b"\r", b"")
            if seen.endswith(_QUESTION):
                os.write(self._output, b"yes\n")
        return _STYLE.sub("", seen.decode().removesuffix(f"\n{_DONE}\n"))


def _with_ports(text: str, ports: Mapping[int, int]) -> str:
    others = {str(shown): str(port) for shown, port in ports.items()}
    return re.sub(r"\b[0-9]+\b", lambda match: others.get(match[0], match[0]), text)


def _environment() -> dict[str, str]:
    kept = {name: value for name, value in os.environ.items() if not name.startswith("KOTOBA_")}
    commands = str(Path(sys.executable).parent)
    return {
        **kept,
        "PATH": f"{commands}{os.pathsep}{kept.get('PATH', os.defpath)}",
        "PYTHONPATH": node_environment()["PYTHONPATH"],
        "TERM": "dumb",
        "COLUMNS": "80",
    }


def programs_of(document: Path) -> list[tuple[str, str]]:
    """Each python block with the text block after it, which shows what it prints."""
    return list(zip(blocks_of(document, "python"), blocks_of(document, "text"), strict=True))


def run_program(program: str, folder: Path, ports: Mapping[int, int]) -> str:
    """Run ``program`` in ``folder`` with warnings as errors, and return its output."""
    path = folder / "example.py"
    path.write_text(_with_ports(program, ports))
    ended = subprocess.run(
        [sys.executable, "-W", "error", str(path)],
        cwd=folder,
        env=_environment(),
        capture_output=True,
        text=True,
        timeout=COMMAND_S,
        check=False,
    )
    assert (ended.returncode, ended.stderr) == (0, ""), ended.stderr
    return ended.stdout
