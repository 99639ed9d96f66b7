"""The cost of operations on a large graph: ``python -m benchmarks maintenance-cost``.

One server has default settings. The graph is generated as a stream, so only the disk limits its
size. The run fails if an answer differs from the generator's. With ``--folder``, the same command
continues a run that has failed or was interrupted.
"""
