/** Editor commands, with the syntax of Neo4j Browser: `:param`, `:params` and `:schema`. */

import type { Client } from "kotoba-client";
import { unquoted } from "../cypher/quoting.js";
import { lineOf } from "../graph/json.js";
import { goTo } from "../route.js";
import { isValidJson, parameters, setParameter, typeOf, valuesFor } from "./parameters.js";
import type { Result } from "./result.js";

export const COMMANDS = ["param", "params", "schema"];

const ASSIGNMENT = /^(?<name>(?:`[^`]*`)+|[\p{L}\p{N}_]+)\s*(?:=>|:)\s*(?<expression>[^]+)$/u;

/** Runs a command. Returns undefined if it has no result to show. */
export async function runCommand(client: Client, statement: string): Promise<Result | undefined> {
  const [, name = "", argument = ""] = /^:\s*(\w*)\s*([^]*)$/.exec(statement) ?? [];
  if (!COMMANDS.includes(name))
    throw new SyntaxError(`Unknown command :${name}. Use :${COMMANDS.join(", :")}.`);
  if (name === "schema") return void goTo("schema");
  if (argument === "clear" || /^\{\s*\}$/.test(argument)) parameters.value = new Map();
  else if (argument) await assign(client, argument);
  const rows = [...parameters.peek()].map(([name, value]) => ({
    name,
    value,
    type: typeOf(value),
  }));
  return { statement, columns: ["name", "value", "type"], rows, changes: "" };
}

async function assign(client: Client, argument: string): Promise<void> {
  const { name, expression } = ASSIGNMENT.exec(argument)?.groups ?? {};
  if (name && expression) {
    const json = isValidJson(expression) ? expression : lineOf(await evaluate(client, expression));
    setParameter(unquoted(name), json);
  } else if (argument.startsWith("{")) {
    for (const [key, value] of Object.entries((await evaluate(client, argument)) ?? {}))
      setParameter(key, lineOf(value));
  } else throw new SyntaxError("Write :param name => value, or :param {name: value}.");
}

async function evaluate(client: Client, expression: string): Promise<unknown> {
  const [row] = await client.cypher(`RETURN ${expression} AS value`, valuesFor(expression));
  return row?.value;
}
