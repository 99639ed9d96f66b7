"""Assembles the sources of the site for ``make docs``: this folder, and the pages kept elsewhere.

Links are written for the repository, so those from and to such a page are translated. The site
has no source files, so a link to one becomes its path.
"""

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
_RELATIVE_LINK: Final = re.compile(r"\[([^\[\]]*)\]\(([\w./-]+)(#[\w-]+)?\)")


def site_pages() -> dict[Path, str]:
    """Return the text of each page, by its place in the site."""
    sources = (*_DOCS.rglob("*.md"), *_INCLUDED)
    return {_PLACES.get(it, it).relative_to(_DOCS): _translated(it) for it in sources}


def _translated(source: Path) -> str:
    folder = _PLACES.get(source, source).parent

    def translate(link: re.Match[str]) -> str:
        text, target, anchor = link.groups("")
        linked = (source.parent / target).resolve()
        if not linked.exists():
            return link[0]
        if (place := _PLACES.get(linked, linked)).is_relative_to(_DOCS):
            return f"[{text}]({os.path.relpath(place, folder)}{anchor})"
        path = linked.relative_to(_ROOT).as_posix()
        return f"`{path}`" if path.endswith(text.strip("`/")) else f"{text} (`{path}`)"

    return _RELATIVE_LINK.sub(translate, source.read_text("utf-8"))


if __name__ == "__main__":
    shutil.rmtree(_TARGET, ignore_errors=True)
    shutil.copytree(_DOCS, _TARGET, ignore=shutil.ignore_patterns("*.py"))
    for page, content in site_pages().items():
        (_TARGET / page).write_text(content, "utf-8")
