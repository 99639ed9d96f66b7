"""The functions of ``LOAD CSV``. After that clause the binder replaces them; elsewhere they are
null.
"""

from typing import Final

from cluster_core.cypher.functions.signatures import Function
from cluster_core.cypher.values import Kind

__all__ = ["TABLE"]

TABLE: Final = (
    Function("linenumber", (), Kind.INTEGER, body=lambda: None),
    Function("file", (), Kind.STRING, body=lambda: None),
)
