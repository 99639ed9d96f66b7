"""Runtime: executes the planner's pipeline of operators on batches of rows.

``pipeline.py`` pushes batches (``batches.py``, ``vectors.py``) through the operators, and
``context.py`` accounts for their time and memory.

- Relational operators work on vectors: filter, projection and limit (``rows.py``), ``sorting.py``,
  ``aggregation.py``, and subqueries (``calls.py``).
- Access operators read the column cache (``cached/``) or the store (``scans.py``, ``expand.py``,
  ``var_length.py``). ``shortest_path.py`` reads either. Quantified path patterns (``repeat.py``)
  and path selectors (``select_paths.py``, ``path_search.py``) run subplans of these.
- Writes (``updates.py``) work on rows.
- An expression runs as array kernels (``vectorized.py``, ``kernels.py``) where the types of its
  vectors allow it, and otherwise as a closure (``evaluators.py``, ``closures.py``).
"""
