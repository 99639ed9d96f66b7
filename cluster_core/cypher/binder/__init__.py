"""Binder: semantic analysis, between the parser and the planner.

The binder turns the syntax tree into a bound tree (``bound_tree.py``). It resolves variables to
row slots (``scopes.py``), resolves functions and procedures, infers types
(``type_inference.py``), and converts patterns to query graphs with predicates (``patterns.py``).
It raises the errors that can be found without reading data. The entry point is
``queries.bind_statement``.
"""
