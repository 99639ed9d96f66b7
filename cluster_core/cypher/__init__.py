"""Cypher query engine: turns the text of a statement into result rows and graph changes.

A statement passes through five stages::

    text -> parser -> binder -> logical plan -> physical planner -> runtime -> rows

- ``parser/`` tokenizes the text and builds the abstract syntax tree.
- ``binder/`` resolves variables to row slots, infers types and reports semantic errors.
- ``rewriter.py`` rewrites the bound tree by the rules of ``logical/``, such as predicate pushdown,
  and then by those of ``write_order/``, which give writes the order that they have in Neo4j.
- ``planner/`` chooses access paths and a join order from cardinality estimation, and emits a
  pipeline of operators.
- ``runtime/`` executes the operators on batches of rows, within time and memory limits.

``engine.py`` is the entry point: it caches statements, and ``prepared/`` runs them. The engine
reads and writes the graph only through the interface in ``store.py``, which
:mod:`cluster_core.coordinator.statements` implements with snapshots and transactions.
``functions/`` and ``procedures/`` hold the built-in functions and procedures, ``semantics/`` the
operations on values, and ``schema/`` the meaning of indexes, constraints and expiry.
"""
