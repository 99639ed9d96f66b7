"""The calls whose meaning depends on the statement's prefix, ``CYPHER 5`` or ``CYPHER 25``.

Without a prefix, a statement gets the answer of Cypher 5. Where that is an error, it gets the
answer of Cypher 25.
"""

from dataclasses import replace

from cluster_core.cypher.binder.scopes import StatementInfo
from cluster_core.cypher.binder.type_inference import kind, require
from cluster_core.cypher.parser.expressions import Call, Comprehension, Expression, Slot, Unary
from cluster_core.cypher.semantics.stringification import SCALARS

__all__ = ["in_version"]


def in_version(call: Call, info: StatementInfo) -> Expression:
    """Return what a bound call means in the statement's version."""
    match info.version, call:
        case "5", Call("tostring", [value]) if kind(value, info) not in SCALARS:
            require(value, SCALARS, info, "toString()")
            return replace(call, arguments=[Unary("SCALAR", value, start=call.start)])
        case "25", Call("tostringornull"):
            return replace(call, name="tostring")
        case "25", Call("tostringlist", [items]):
            info.uses.append(slot := info.slot())
            text = Call("tostring", [Slot(slot)], start=call.start)
            return Comprehension(Slot(slot), items, None, text, start=call.start, end=call.end)
    return call
