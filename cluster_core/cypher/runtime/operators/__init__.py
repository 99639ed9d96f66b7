"""Physical operators.

Relational operators work on vectors: filter, projection and limit (``rows.py``), ``sorting.py``,
``aggregation.py``, and subqueries (``calls.py``). Access operators (``scans.py``, ``expand.py``)
and writes (``updates.py``, ``merge.py``) work on rows.
"""
