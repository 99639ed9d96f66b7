"""Full-text search: Lucene's query syntax and BM25 scores, on tantivy.

tantivy finds and ranks candidates. Its scores depend on segment merges and deleted documents, which
differ between servers, so the candidates are scored again with the statistics of the snapshot. The
same code scores the entries that tantivy does not hold yet.

- ``analyzers.py`` turns text into words, with the help of ``stemmers.py``. ``entries.py`` packs
  the words of a property.
- ``parser.py`` turns a query into the tree of ``query.py``, with the help of ``patterns.py``.
- ``statistics.py`` counts words, and ``scoring.py`` decides what matches and with which score.
  ``fuzzy.py`` finds the words that a fuzzy one stands for.
- ``inverted_index.py`` wraps tantivy. ``loads.py`` estimates the cost of a call to it, and
  ``candidates.py`` divides a large query into several calls.
- ``structure.py`` combines the parts.
"""

from typing import TYPE_CHECKING

from cluster_core.search.text.analyzers import ANALYZERS
from cluster_core.search.text.config import text_config
from cluster_core.search.text.parser import escape_query

if TYPE_CHECKING:
    from cluster_core.search.text.structure import TextStructure

__all__ = ["ANALYZERS", "TextStructure", "escape_query", "text_config"]


def __getattr__(name: str) -> object:
    """Import numpy and tantivy only when an index is built."""
    if name != "TextStructure":
        raise AttributeError(name)
    from cluster_core.search.text.structure import TextStructure

    return TextStructure
