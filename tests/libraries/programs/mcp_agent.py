"""Starts the MCP server of the entry in the first argument, and prints the result of each tool."""

import asyncio
import json
import sys

from mcp import ClientSession, StdioServerParameters, stdio_client

ARGUMENTS = {
    "read-cypher": {"query": "MATCH (d:Dish)-[:USES]->() RETURN d.name AS name"},
    "write-cypher": {"query": "MATCH (d:Dish) SET d.minutes = 40"},
}


async def main():
    server, results = StdioServerParameters.model_validate_json(sys.argv[1]), {}
    async with stdio_client(server) as streams, ClientSession(*streams) as agent:
        await agent.initialize()
        for tool in (await agent.list_tools()).tools:
            result = await agent.call_tool(tool.name, ARGUMENTS.get(tool.name, {}))
            results[tool.name] = result.content[0].text
    print(json.dumps(results))


asyncio.run(main())
