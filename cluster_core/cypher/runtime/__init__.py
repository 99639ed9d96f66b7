"""Runtime: executes the planner's pipeline of operators on batches of rows.

``pipeline.py`` pushes batches (``batches.py``, ``vectors.py``) through the operators, and
``context.py`` accounts for their time and memory. ``operators/`` and ``paths/`` read the store,
``cached/`` has their counterparts on the column cache, and all of them evaluate ``expressions/``.
``compiled/`` replaces the operators of a frequent small read by one function.
"""
