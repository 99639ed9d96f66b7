"""Physical planner: turns a logical plan into a pipeline of operators for the runtime.

``queries.plan_statement`` is the entry point. For each pattern:

1. ``conditions.py`` finds the predicates that an index or a scan can use, and ``point_ranges.py``
   the spatial ones among them.
2. ``optimizer.py`` chooses access paths and a join order by cost, using the cardinality estimation
   in ``cardinality.py``.
3. ``patterns.py`` emits the operators, with predicate pushdown: comparisons go into scans, and
   each filter runs as soon as its variables are bound (``pattern_state.py``).
   ``variable_length.py`` emits the searches for paths. ``cached_patterns.py`` substitutes the
   operators of the column cache for those of the store, and ``graphs.py`` chooses between the two.

``projections.py`` plans aggregation, sorting and limits, ``subplans.py`` batches subqueries, and
``expressions.py`` compiles expressions to evaluators.
"""
