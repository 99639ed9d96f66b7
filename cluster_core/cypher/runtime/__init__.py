"""Runtime: executes the planner's pipeline of operators on batches of rows.

``pipeline.py`` pushes batches through the operators, and ``context.py`` accounts for their time and
memory. The operators are scans and seeks (``scans.py``), expansions (``expand.py``,
``var_length.py``, ``shortest_path.py``), filter, projection, sort and limit (``rows.py``),
aggregation (``aggregation.py``), subqueries and procedure calls (``calls.py``), and writes
(``updates.py``). Expressions are evaluated by ``evaluators.py`` and ``closures.py``.
"""
