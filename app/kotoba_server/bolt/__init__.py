"""Bolt server: the protocol of Neo4j's drivers, versions 4.0 to 6.1.

::

    bytes ──► framing ──► packstream ──► messages ──► session      state machine, no I/O
                                                         │
    bytes ◄── connection ◄─────────────────────────── handler      calls the executor

``handshake`` agrees on the version first.
``values``, ``summaries`` and ``failures`` translate results and errors into Bolt's terms,
``routing`` lists the servers for a driver, and ``consistency`` chooses strong or causal reads.
For a driver in a browser, ``websocket`` stands between the socket and the connection.
The protocol is specified at https://neo4j.com/docs/bolt/current/.
"""
