"""Write evaluation: from an operation to the key-value writes of each partition.

``decompose`` splits an operation into ``parts`` by partition, and ``evaluate`` turns a part into
writes. ``decompose_transaction`` and ``evaluate_transaction`` extend this to several operations.
A Cypher statement commits a write set instead (``write_set_builder``), which its ``read_set``
validates.
"""
