"""Write order: gives statements that run in batches the results of Neo4j's row-by-row execution.

Here each write clause runs for all rows before the next one starts. Neo4j takes one row through
all clauses, up to an ``Eager`` barrier. Programs see the difference in two places:

1. Two clauses write the same property or label. The later row wins, if the statement's text orders
   the rows. ``write_groups.py`` finds such clauses, ``row_positions.py`` gives each row a position,
   and ``stamps.py`` compares the positions at run time.
2. A clause reads after a procedure that writes. A row sees its own call and those of earlier rows.
   ``lazy_calls.py`` runs the call row by row, and as few of the following clauses as possible.

``passes.py`` applies both rewrites to a logical plan. ``docs/internals/write-order.md`` has the
rules, and a walk through the other files. The results are frozen: ``tests/oracle/pinned/``.
"""
