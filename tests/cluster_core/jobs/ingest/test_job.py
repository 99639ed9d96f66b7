"""Tests the status and the encoding of ingest jobs."""

from hashlib import sha256

from cluster_core.catalog.credentials import Accounts, User
from cluster_core.jobs.ingest.job import (
    IngestJob,
    OtherDatabases,
    decode_job,
    encode_job,
)
from cluster_core.jobs.ingest.new_databases import _with_progress


def test_a_database_that_is_dropped_while_it_loads_is_neither_listed_nor_done():
    others = OtherDatabases(("crm", "shop", "stock", "web"), created=(4, 5, 6), running=(5, 6))
    job = _with_progress(IngestJob(1, others=others), {6: IngestJob(1, state="loading")})
    status = job.status()
    assert (status.other_databases, status.other_databases_done) == (["crm", "stock", "web"], 1)
    assert job.others.names[len(job.others.created)] == "web"


def test_a_user_without_roles_is_listed_with_the_public_one():
    job = IngestJob(1, accounts=Accounts(users=(User("carl", password=None),)))
    assert job.status().api_keys == ["user carl (PUBLIC)"]


def test_an_initial_copy_has_the_bytes_that_a_leader_of_0_7_0_expects():
    job = IngestJob(1, source="primary")
    recorded = "9a11c2949385f511ba5551b52719ec3072ae2b58a2b3da5c9ef5a77bae26a644"
    assert sha256(encode_job(job)).hexdigest() == recorded
    assert decode_job(encode_job(job)) == job
