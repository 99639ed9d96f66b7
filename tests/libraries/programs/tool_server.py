"""mcp-neo4j-cypher: an agent inspects the schema, changes the menu and reads it back."""

import asyncio
import json

from fastmcp import Client
from kitchen import PASSWORD, URL, USER, create_menu, query
from mcp_neo4j_cypher.server import create_mcp_server
from neo4j import AsyncGraphDatabase


async def call(agent, tool, **arguments):
    [content] = (await agent.call_tool(tool, arguments)).content
    return json.loads(content.text)


async def main():
    async with (
        AsyncGraphDatabase.driver(URL, auth=(USER, PASSWORD)) as driver,
        Client(create_mcp_server(driver)) as agent,
    ):
        dish = (await call(agent, "get_neo4j_schema"))["Dish"]
        assert dish["properties"].keys() == {"name", "minutes"}
        assert dish["relationships"]["USES"]["labels"] == ["Ingredient"]

        scale = "MATCH ()-[u:USES]->() SET u.grams = u.grams * $factor"
        summary = await call(agent, "write_neo4j_cypher", query=scale, params={"factor": 3})
        assert summary["properties_set"] == 2

        amounts = "MATCH ()-[u:USES]->() RETURN u.grams AS grams ORDER BY grams"
        rows = await call(agent, "read_neo4j_cypher", query=amounts)
        assert rows == [{"grams": 120}, {"grams": 600}]

        deletion = {"query": "MATCH (d:Dish) DETACH DELETE d"}
        refusal = await agent.call_tool("read_neo4j_cypher", deletion, raise_on_error=False)
        assert refusal.is_error
        assert query("MATCH (d:Dish) RETURN count(d)") == [(2,)]


create_menu()
asyncio.run(main())
