"""Tests the status of ingest jobs."""

from cluster_core.catalog.credentials import Accounts, User
from cluster_core.jobs.ingest.job import (
    IngestJob,
    OtherDatabases,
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
