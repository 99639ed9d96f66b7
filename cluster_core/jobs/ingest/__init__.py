"""Ingest for restore and bulk load: fills an empty database through its Raft logs.

- ``job.py``: the job's state in the meta group, and its counters.
- ``restores.py``: operator and client requests.
- ``planning.py``: the job that restores a backup chain.
- ``new_databases.py``: the databases that a restore creates.
- ``driver.py``: the meta leader advances the job.
- ``segment_loader.py``: any server converts a segment to keys.
- ``batch_encoder.py``: the vectorized fast path for most rows.
- ``pair_batch.py``: key-value batches for sorting and sending.
- ``partitions.py``: partition leaders change modes and log the keys.
- ``key_buffer.py``: combines keys into few, large log entries.
- ``external_sort.py``: stores each entry as a sorted run and merges the runs.
- ``sst_builder.py``: writes the merged keys as SST files, which every replica ingests.
- ``verifier.py``: builds index entries and verifies the loaded data.
- ``tally.py``: counts records and adjacency entries for the verifier.
- ``step_cache.py``: a leader's cache between steps.
- ``backpressure.py``: bounds the bytes in flight.
- ``segment_memory.py``: charges the segments in flight to the memory budget.
- ``byte_matrix.py``: numpy operations on the fields of many byte strings.
"""
