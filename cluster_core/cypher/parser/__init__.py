"""Parser: turns the text of a statement into an abstract syntax tree for the binder.

``lexer.py`` produces tokens. A recursive-descent parser without backtracking reads them, in layers
that extend each other: ``token_stream.py``, ``pattern_parser.py``, ``expression_parser.py`` and
``parser.py``, whose ``parse`` is the entry point. The tree's classes are in ``expressions.py`` and
``clauses.py``.
"""
