"""Expression evaluation.

An expression runs as array kernels (``vectorized.py``, ``kernels/``) where the types of its
vectors allow it, and otherwise as a closure (``evaluators.py``, ``closures.py``). Loops over
lists have both forms in ``loops.py``.
"""
