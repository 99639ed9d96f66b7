"""Assembles the sources of the site for ``make docs``: this folder, and the pages kept elsewhere.

Links are written for the repository, so those from and to such a page are translated.
"""

from __future__ import annotations

import os
import re
import shutil
from pathlib import Path
from typing import Final

_DOCS: Final = Path(__file__).resolve().parent
_ROOT: Final = _DOCS.parent
_TARGET: Final = _ROOT / "build/manual"
_INCLUDED: Final = {
    _ROOT / "CHANGELOG.md": _DOCS / "reference/changelog.md",
    _ROOT / "SECURITY.md": _DOCS / "reference/security-policy.md",
    _ROOT / "clients/python/README.md": _DOCS / "use/python-client.md",
    _ROOT / "clients/typescript/README.md": _DOCS / "use/typescript-client.md",
    _ROOT / "tests/README.md": _DOCS / "internals/test-details.md",
}
_PLACES: Final = {**_INCLUDED, _ROOT / "README.md": _DOCS / "index.md"}
_RELATIVE_LINK: Final = re.compile(r"(?<=\]\()[\w./-]+\.\w+(?=[#)])")


def _copy_page(source: Path) -> None:
    place = _PLACES.get(source, source)

    def translate(link: re.Match[str]) -> str:
        linked = (source.parent / link[0]).resolve()
        if not linked.exists():
            return link[0]
        return os.path.relpath(_PLACES.get(linked, linked), place.parent)

    text = _RELATIVE_LINK.sub(translate, source.read_text("utf-8"))
    (_TARGET / place.relative_to(_DOCS)).write_text(text, "utf-8")


if __name__ == "__main__":
    shutil.rmtree(_TARGET, ignore_errors=True)
    shutil.copytree(_DOCS, _TARGET, ignore=shutil.ignore_patterns("*.py"))
    for page in (*_DOCS.rglob("*.md"), *_INCLUDED):
        _copy_page(page)
