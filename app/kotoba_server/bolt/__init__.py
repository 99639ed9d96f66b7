"""Bolt, the protocol of Neo4j's drivers, in its versions 5.0 to 5.8.

::

    bytes ──► framing ──► packstream ──► messages ──► session      pure: what may come when
                                                         │
    bytes ◄── connection ◄────────────────────────── conversation  asks the database

``values``, ``summaries`` and ``failures`` say in its words what the database has said. The protocol
is described at https://neo4j.com/docs/bolt/current/.
"""
