"""Logical plan: what a statement computes, independent of indexes, statistics and storage.

A plan is a ``Query`` whose branches are sequences of the operators in ``operators.py``.
``cypher/rewriter.py`` makes it from the bound tree: ``paging.py`` makes the order of pages
explicit, and each rule of ``rules/`` runs once. The result depends only on the statement's text.

Rules and the physical planner share ``analysis.py`` (slots, barriers), ``fallibility.py`` (errors),
``demand.py`` (duplicates) and ``dependencies.py`` (writes). ``fragments.py`` cuts the plan for a
sharded database, and ``printer.py`` shows it.
"""
