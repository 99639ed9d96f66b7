"""``apoc.help``, which lists APOC's names. Programs also call it to detect APOC."""

from collections.abc import Callable, Iterable, Mapping
from functools import partial

from cluster_core.cypher.functions import Signature
from cluster_core.cypher.functions.descriptions import described
from cluster_core.cypher.procedures.signatures import Procedure, Records, function_signature
from cluster_core.cypher.store import Store
from cluster_core.cypher.values import Kind

__all__ = ["help_procedure"]

_Functions = Callable[[], Iterable[Signature]]


async def _help(
    procedures: Mapping[str, Procedure], functions: _Functions, _store: Store, wanted: str | None
) -> Records:
    """Search the names, and with a trailing ``+`` the descriptions too."""
    words = (wanted or "").strip().lower()
    entries = [("procedure", it.name, it.description, it.signature) for it in procedures.values()]
    entries += [
        ("function", it.name, described(it)[1], function_signature(it)) for it in functions()
    ]
    return [
        [kind, name, text, signature, None, None, True, False]
        for kind, name, text, signature in sorted(entries, key=lambda entry: entry[1])
        if name.startswith("apoc.")
        and words.removesuffix("+") in (f"{name}\n{text}" if words.endswith("+") else name).lower()
    ]


def help_procedure(procedures: Mapping[str, Procedure], functions: _Functions) -> Procedure:
    """The arguments are read at each call, so that they include what plugins have added."""
    return Procedure(
        "apoc.help",
        {"proc": Kind.STRING},
        {
            **dict.fromkeys(("type", "name", "text", "signature"), Kind.STRING),
            "roles": Kind.LIST,
            **dict.fromkeys(("writes", "core", "isDeprecated"), Kind.BOOLEAN),
        },
        partial(_help, procedures, functions),
        "Lists APOC's procedures and functions whose names contain a text.",
        privilege="access",
    )
