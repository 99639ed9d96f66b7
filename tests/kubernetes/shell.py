"""An operator's shell, which has the chart and knows no cluster but the test's."""

import os
import subprocess
from pathlib import Path

from tests.documents import ROOT
from tests.prerequisites import missing
from tests.previous_release import PREVIOUS, CommitMissing, extract

__all__ = ["Shell"]


class Shell:
    def __init__(self, folder: Path, kubeconfig: Path, timeout_s: float) -> None:
        self.folder = folder
        self.functions = ""
        """Shell functions that every command can use."""
        self.environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(folder),
            "KUBECONFIG": str(kubeconfig),
        }
        self._timeout_s = timeout_s
        (folder / "helm").symlink_to(ROOT / "helm")

    def previous_chart(self) -> Path:
        try:
            return extract(PREVIOUS, self.folder / "previous", ("helm", "monitoring")) / "helm"
        except CommitMissing as error:
            missing("git-history", str(error))

    def do(self, command: str) -> str:
        """Run a shell command that must succeed, and return its output."""
        ended = self._run(command)
        assert ended.returncode == 0, f"{command}\n{ended.stdout}{ended.stderr}"
        return ended.stdout

    def refusal(self, command: str) -> str:
        """Run a shell command that must fail, and return its error."""
        ended = self._run(command)
        assert ended.returncode != 0, command
        return ended.stderr

    def _run(self, command: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            ["bash", "-c", f"{self.functions}\n{command}"],
            cwd=self.folder,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=self._timeout_s,
            check=False,
        )
