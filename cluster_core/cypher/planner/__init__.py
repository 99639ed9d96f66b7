"""Query planner: turns the binder's bound tree into a pipeline of operators for the runtime.

``queries.plan_statement`` is the entry point, and plans clause by clause. For each pattern:

1. ``match_fusion.py`` merges consecutive ``MATCH`` clauses into one query graph.
2. ``conditions.py`` finds the predicates that an index or a scan can use, and ``point_ranges.py``
   the spatial ones among them.
3. ``optimizer.py`` chooses access paths and a join order by cost, using the cardinality estimation
   in ``cardinality.py``.
4. ``patterns.py`` emits the operators, with predicate pushdown: comparisons go into scans, and
   each filter runs as soon as its variables are bound.

``projections.py`` plans aggregation, sorting and limits, ``subplans.py`` batches subqueries, and
``expressions.py`` compiles expressions to evaluators. ``fragments.py`` splits a statement on a
sharded database into the part that runs where the data is, and the rest. ``paging.py`` gives
``SKIP`` an order that no plan changes.
"""
