"""A denial ends an open result, even if all its rows are already computed."""

import pytest
from neo4j import AsyncGraphDatabase, bearer_auth
from neo4j.exceptions import ClientError

from kotoba_server.daemon.dev_cluster import HOST
from tests.app.oidc.test_sign_on import serving

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("impersonated", [None, "ada"])
@pytest.mark.parametrize("is_explicit", [False, True])
async def test_a_denial_fails_the_next_pull(impersonated, is_explicit):
    async with serving() as (server, provider):
        await server.administer(
            "UNWIND range(1, 9) AS i CREATE ({salary: 1})",
            "CREATE ROLE staff AS COPY OF reader",
            "CREATE USER ada SET PASSWORD 'battery staple' CHANGE NOT REQUIRED",
            "GRANT ROLE staff TO ada",
            "GRANT IMPERSONATE (ada) ON DBMS TO staff",
        )
        auth = bearer_auth(provider.token(groups="staff"))
        async with (
            AsyncGraphDatabase.driver(f"bolt://{HOST}:{server.bolt.number}", auth=auth) as driver,
            driver.session(fetch_size=1, impersonated_user=impersonated) as session,
        ):
            runner = await session.begin_transaction() if is_explicit else session
            result = await runner.run("MATCH (n) RETURN n.salary")
            await server.administer("DENY READ {salary} ON GRAPH other TO staff")
            assert [row[0] for row in await result.fetch(3)] == [1, 1, 1]
            await server.administer("DENY READ {salary} ON GRAPH neo4j TO staff")
            with pytest.raises(ClientError, match="read privileges have changed"):
                await result.fetch(2)
