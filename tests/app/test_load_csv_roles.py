"""Tests that ``LOAD CSV`` needs the role ``writer``, over HTTP and over Bolt."""

import httpx
import pytest
from neo4j import READ_ACCESS, AsyncGraphDatabase
from neo4j.exceptions import ClientError

from kotoba_server.gateway.access import digest_of
from tests.fuzz.runs import serving

pytestmark = pytest.mark.slow

KEY = "a" * 64
LOAD = "CALL () { LOAD CSV FROM 'file:///a.csv' AS row RETURN row } RETURN row"


@pytest.mark.parametrize(
    ("role", "status", "code", "cause"),
    [
        ("reader", 403, "Security.Forbidden", "writer"),
        ("writer", 422, "Statement.ExternalResourceFailed", "--import-dir"),
    ],
)
async def test_only_a_writer_reaches_the_import_settings(role, status, code, cause):
    async with serving(keys=True) as (cluster, address):
        await cluster.create_key("shop", role, digest_of(KEY))
        async with httpx.AsyncClient(headers={"authorization": f"Bearer {KEY}"}) as http:
            url = f"http://{address}/v1/cypher"
            answer = await http.post(url, json={"statement": LOAD}, timeout=60)
        assert (answer.status_code, cause in answer.text) == (status, True)
        url = f"bolt://{cluster.bolt_addresses()[0]}"
        async with (
            AsyncGraphDatabase.driver(url, auth=("shop", KEY)) as driver,
            driver.session(default_access_mode=READ_ACCESS) as session,
        ):
            with pytest.raises(ClientError, match=cause) as raised:
                await session.run(LOAD)
        assert raised.value.code == f"Neo.ClientError.{code}"
