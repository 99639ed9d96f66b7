"""Distributed transactions: two-phase commit over Raft groups.

**Execution.** A write runs at the leader of its *home* partition (``executor.py`` for single
operations, ``atomic.py`` for multi-operation transactions and statements). If it touches only that
partition, it is one Raft log entry and needs no commit protocol. Transactions are one-shot: all
their operations are known before the first intent is logged.

**Two-phase commit** (``two_phase_commit.py``). The home's leader is the coordinator. Each other
participant evaluates its parts and logs a *write intent*, which holds their locks and provisional
writes (``participant.py``). Once all those are applied, the home commits: one entry holds its own
versions and a COMMITTED *transaction record* (``records.py``). The client then gets its response.
In the background, *intent resolution* turns the intents into MVCC versions, and the record is
deleted (``resolution.py``).

**Concurrency control.** Locks are held until their intent is resolved. *Wait-die* prevents
deadlock: an older transaction waits briefly for a younger one, and a younger one aborts and retries
(``backoff.py``) with its original begin timestamp. Single-partition writes hold no locks, so they
may always wait. Statements read a snapshot without locks and are made serializable by optimistic
*read-set validation* at commit (``read_validation.py``). If a statement has searched, the
partitions that it only read validate without a log entry (``unlocked_reads.py``,
``validation_round.py``). *Claims* keep other writers away from what a statement has changed or
read, so that it finishes. Serializability never depends on them. Read committed does, and
validates what a lost one protected (``claims/``).

**Recovery** (``recovery.py``, driven by ``sweep.py``). If a coordinator falls silent, the home's
current leader decides from the record. A missing record means abort.

**Exactly-once retries.** An *idempotency record* is logged with the write that it describes, and a
retry returns the stored response (``idempotency.py``).

``edge_batches.py`` commits many new edges in one transaction, ``detach.py`` deletes high-degree
vertices in chunks, and ``edge_repair.py`` reconciles edges after quorum-loss recovery.
"""
