"""Reads the recipes of docs/operate/identity-providers.md."""

import re

from tests.documents import ROOT


def recipe(provider, language="text"):
    page = (ROOT / "docs/operate/identity-providers.md").read_text()
    return re.search(rf"## {provider}\n.*?```{language}\n(.*?)```", page, re.DOTALL)[1]
