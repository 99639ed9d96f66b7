"""Restoring: an empty cluster gets the graph of a backup, or of a first load, through its logs.

``job.py``         what the meta group remembers of it, and what is counted
``restores.py``    what operators ask for
``driver.py``      the leader of the meta group takes it from step to step
``segment_loader.py``       any node makes keys of a page
``batch_encoder.py``       the short way for most rows
``pair_batch.py``       keys and values as they are sorted and sent
``partitions.py``  the leader of each partition puts them into its log, and enters modes
``key_buffer.py``   it makes few and large entries of them
``external_sort.py``        each is a sorted run, and all are merged in the end
``sst_builder.py``      it writes them as table files, which each replica takes in as a whole
``verifier.py``    it indexes what it has got, and counts it
``tally.py``    what it makes of records and of the entries of edges
``step_cache.py``        what it remembers between the steps of writing and checking
``backpressure.py``   a bound on what is under way
``byte_matrix.py``    the fields of many strings at once, by numpy
"""
