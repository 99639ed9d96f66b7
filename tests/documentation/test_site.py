"""Tests the pages that ``make docs`` builds the site from."""

import re
import runpy
from pathlib import Path

from tests.documents import ROOT

DOCS = ROOT / "docs"
PAGES = runpy.run_path(str(DOCS / "assemble.py"))["site_pages"]()


def test_no_link_leaves_the_site():
    linked = {
        (DOCS / page.parent / target).resolve()
        for page, text in PAGES.items()
        for target in re.findall(r"\]\(([\w./-]+)[#)]", text)
    }
    assert DOCS / "reference/changelog.md" in linked
    assert [path for path in linked if not path.is_relative_to(DOCS)] == []


def test_a_link_to_a_source_file_becomes_its_path():
    assert "`examples/citations.ipynb`" in PAGES[Path("use/folders.md")]
    assert (
        "a subclass (`clients/python/kotoba_client/errors.py`)"
        in PAGES[Path("use/python-client.md")]
    )
