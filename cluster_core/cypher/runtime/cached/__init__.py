"""Access operators on the column cache: the counterparts of the operators that read the store.

They produce batches of entity numbers, and create no Python object per row. The planner emits them
once the cache has the statement's snapshot, but not while it writes (``planner/phases.py``).
"""
