"""Query compilation: a frequent small read runs as one generated Python function.

A key with a few hops has a handful of rows, so its time is the fixed cost of stages, batches and
vectors. ``generator.py`` and ``expressions.py`` turn its plan into straight-line code without them
(``relation.py``, ``source.py``), which calls ``reader.py`` and ``relational.py``.
``tiering.py`` decides when that code runs.

The operators remain the definition. The function returns their rows in their order, or it
*declines* before a row is sent, and they run on the same view.
"""
