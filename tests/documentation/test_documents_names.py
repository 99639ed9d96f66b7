"""Tests that the files, pages and anchors named in documents and in code exist."""

import os
import re
from functools import cache
from pathlib import Path
from typing import Final

import pytest

from tests.documents import DOCUMENTS, ROOT, prose_of

NAMED: Final = re.compile(r"`((?:[\w-]+/)*[\w-]+\.(?:py|txt|json|ya?ml|md))`")
LINK: Final = re.compile(r'(?:\]\(|\bsrc(?:set)?=")(?!https?:)([^\s)"]+)')
PAGE: Final = re.compile(r"\bdocs/[\w/-]+\.(?:md|png)(?:#[\w-]+)?")
SKIPPED: Final = {"node_modules", "__pycache__", "site", "data", "dev-data", "dist", "build"}


@cache
def files() -> list[Path]:
    found: list[Path] = []
    for folder, below, names in os.walk(ROOT):
        below[:] = [one for one in below if one not in SKIPPED and (one[0] != "." or one == ".ci")]
        found += (Path(folder, name) for name in names)
    return found


def anchors_of(document: Path) -> set[str]:
    """Return the anchors of the headings of a document."""
    prose = prose_of(document)
    headings = re.findall(r"(?m)^#+ (.+)", prose)
    return {re.sub(r"[^\w -]", "", heading).replace(" ", "-").lower() for heading in headings}


def exists(reference: str, beside: Path) -> bool:
    """Return whether a path with an optional anchor resolves, relative to the file ``beside``."""
    path, _, anchor = reference.partition("#")
    target = beside.parent / path if path else beside
    if not (anchor and target.exists()):
        return target.exists()
    return anchor in anchors_of(target)


@pytest.mark.parametrize("document", DOCUMENTS, ids=lambda path: str(path.relative_to(ROOT)))
def test_named_files_and_links_exist(document: Path) -> None:
    text, paths = prose_of(document), "".join(f"{path}\n" for path in files())
    assert [name for name in NAMED.findall(text) if f"/{name}\n" not in paths] == []
    assert [link for link in LINK.findall(text) if not exists(link, document)] == []


def test_pages_named_by_code_and_configuration_exist() -> None:
    texts = (path.read_text(errors="ignore") for path in files())
    named = {page for text in texts if "docs/" in text for page in PAGE.findall(text)}
    assert "docs/operate/monitoring.md" in named
    assert [page for page in named if not exists(page, ROOT / "README.md")] == []


@pytest.mark.parametrize("contents", ["docs/index.md", "mkdocs.yml"])
def test_every_page_is_listed(contents: str) -> None:
    text = (ROOT / contents).read_text()
    pages = [str(page.relative_to(ROOT / "docs")) for page in ROOT.glob("docs/*/*.md")]
    assert [page for page in pages if page not in text] == []
