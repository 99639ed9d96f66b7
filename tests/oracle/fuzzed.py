"""Corpus: the fuzzer's statements. Their results depend on the plan, so they are only explained."""

import random
import re
from collections.abc import Iterator

from tests.fuzz.statements import PARAMETERS, statement
from tests.oracle.cases import Case, single

__all__ = ["cases"]


def cases(chance: random.Random) -> Iterator[Case]:
    while True:
        text = statement(chance)
        if len(text) < 400 and not re.search(r"^EXPLAIN|^PROFILE|\b(apoc|gds)\.", text):
            parameters = {name: PARAMETERS[name] for name in re.findall(r"\$(\w+)", text)}
            yield single(f"EXPLAIN {text}", parameters)
