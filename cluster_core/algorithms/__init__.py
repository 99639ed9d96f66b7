"""Graph algorithms on arrays. They know nothing of Cypher, snapshots or storage.

An algorithm takes an edge list (``graph.py``) whose nodes are numbered from 0. It is a generator
that yields after each short step, so that its caller can stop it (``steps.py``). A ``*_bytes``
function beside it bounds the memory that it allocates.

Where sorting the edges takes about as long as the algorithm, a separate generator builds a
*layout*: a tuple of arrays that depends on the edge list alone. The algorithm only reads it, so its
caller can keep it for the next run. The ``*_bytes`` function covers both.

A result depends on the numbering of the nodes, but never on the order of the edges: floating-point
sums run over sorted adjacency lists, and ties go to the lowest number, or by a seed.

scipy is imported inside the generators, so neither the server's start nor its event loop waits.
"""
