"""Graph benchmark: import rate, query latency and correctness on a large graph.

``python -m benchmarks json-queries``
"""
