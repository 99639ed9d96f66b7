"""Path operators: variable-length expansion, shortest paths and quantified path patterns.

``shortest_path.py`` reads the store or the column cache. Quantified path patterns (``repeat.py``)
and path selectors (``select_paths.py``, ``path_search.py``) run subplans of other operators.
"""
