"""Claims: locks and reservations that let contending transactions finish.

Claims give progress, and validation gives safety (``read_validation.py``). Dropping any claim at
any moment preserves strict serializability, so claims are not replicated, and need no quorum.
Read committed does rely on its locks, and so proves at its commit that it has not lost them.

- ``replication/locking/claims.py`` defines a claim, and ``claim_table.py`` there grants it.
- ``leader.py`` serves the requests for a server's table.
- ``claimant.py`` acquires the claims of one transaction, through ``requester.py``.
- ``waiting_policy.py`` decides whether a blocked transaction waits, preempts, requeues or fails.
- ``probes.py`` asks the coordinators of other transactions what those are doing.
- ``write_check.py`` refuses a write that meets a claim. The writer aborts its intents, acquires a
  claim of its own, and tries again. So nobody waits for a claim while holding an intent.

What a Cypher transaction claims, and when, is in ``coordinator/statements/execution/``.
"""
