"""Statement templates. ``«a¦b»`` stands for one of its alternatives, and may be nested."""

import random
import re
from typing import Final

__all__ = ["chosen", "expansions", "lines"]

_INNERMOST: Final = re.compile("«([^«»]*)»")


def lines(text: str) -> list[str]:
    """Split ``text`` into templates. A line that starts with ``…`` continues the previous one."""
    return [line.strip() for line in re.sub(r"\n *…", "", text).splitlines() if line.strip()]


def chosen(chance: random.Random, template: str) -> str:
    while "«" in template:
        template, count = _INNERMOST.subn(lambda m: chance.choice(m[1].split("¦")), template)
        assert count, f"unbalanced: {template}"
    return template


def expansions(template: str) -> list[str]:
    if (choice := _INNERMOST.search(template)) is None:
        return [template]
    before, after = template[: choice.start()], template[choice.end() :]
    texts = (text for part in choice[1].split("¦") for text in expansions(before + part + after))
    return list(dict.fromkeys(texts))
