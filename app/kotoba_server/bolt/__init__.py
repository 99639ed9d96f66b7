"""Bolt server: the protocol of Neo4j's drivers, versions 5.0 to 5.8.

::

    bytes ──► framing ──► packstream ──► messages ──► session      state machine, no I/O
                                                         │
    bytes ◄── connection ◄─────────────────────────── handler      calls the database

``values``, ``summaries`` and ``failures`` translate results and errors into Bolt's terms. The
protocol is specified at https://neo4j.com/docs/bolt/current/.
"""
