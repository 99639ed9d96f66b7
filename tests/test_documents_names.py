"""Tests that every repository file named in the documentation exists."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final

import pytest

from tests.documents import DOCUMENTS, ROOT

NAMED: Final = re.compile(r"`((?:[\w-]+/)*[\w-]+\.(?:py|txt|json|yaml))`")
FOLDERS: Final = (
    "app",
    "cluster_core",
    "tests",
    "benchmarks",
    "openapi",
    "clients",
    "docs",
)


@pytest.mark.slow
@pytest.mark.parametrize("document", DOCUMENTS, ids=lambda path: str(path.relative_to(ROOT)))
def test_every_file_that_is_named_exists(document: Path) -> None:
    text = document.read_text(encoding="utf-8")
    present = [f"/{path.relative_to(ROOT)}" for top in FOLDERS for path in ROOT.glob(f"{top}/**/*")]
    present += [f"/{path.name}" for path in ROOT.iterdir()]
    missing = {
        name for name in NAMED.findall(text) if not any(p.endswith(f"/{name}") for p in present)
    }
    assert not missing, f"{document.name} names files that are not there: {sorted(missing)}"
