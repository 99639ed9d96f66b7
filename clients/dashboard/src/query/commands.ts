/** Editor commands, with the syntax of Neo4j Browser. */

import { batch } from "@preact/signals";
import type { Client } from "kotoba-client";
import { toJson } from "kotoba-client/json";
import { pageClient, pageDatabase } from "../client.js";
import { unquoted } from "../cypher/quoting.js";
import { draw } from "../graph/drawing.js";
import { lineOf } from "../graph/json.js";
import { goTo } from "../route.js";
import { isValidJson, parameters, setParameter, typeOf, valuesFor } from "./parameters.js";
import type { Result } from "./result.js";
import { editorDatabase, pinned, result, results, view } from "./state.js";

const HELP = [
  [":auto statement", "Runs the statement. The prefix is optional: each one commits by itself."],
  [":clear", "Removes the results, also a pinned one."],
  [":help", "Lists the commands."],
  [":param name => value", "Sets a parameter. :param {name: value} sets several."],
  [":params", "Lists the parameters. :params clear removes them."],
  [":schema", "Opens the Schema page."],
  [":use name", "Runs statements in another database. :use alone goes back."],
] as const;

export const COMMANDS = HELP.map(([usage]) => usage.slice(1).replace(/ .*/, ""));

const ASSIGNMENT = /^(?<name>(?:`[^`]*`)+|[\p{L}\p{N}_]+)\s*(?:=>|:)\s*(?<expression>[^]+)$/u;

/** Runs a command. Returns undefined if it has no result to show. */
export async function runCommand(client: Client, statement: string): Promise<Result | undefined> {
  const [, name = "", argument = ""] = /^:\s*(\w*)\s*([^]*)$/.exec(statement) ?? [];
  switch (name) {
    case "auto": // `statementsIn` removes it in front of a statement
      throw new SyntaxError("Write a statement after :auto.");
    case "clear":
      return void clear();
    case "help": {
      const rows = HELP.map(([command, effect]) => ({ command, effect }));
      return { statement, columns: ["command", "effect"], rows, changes: "" };
    }
    case "param":
    case "params":
      return runParam(client, statement, argument);
    case "schema":
      return void goTo("schema");
    case "use":
      return void (await use(unquoted(argument).toLowerCase() || pageDatabase));
    default:
      throw new SyntaxError(`Unknown command :${name}. Use :${COMMANDS.join(", :")}.`);
  }
}

function clear(): void {
  batch(() => {
    results.value = [];
    result.value = pinned.value = undefined;
    view.value = "graph";
    draw(pageDatabase, { nodes: [], edges: [] });
  });
}

async function use(database: string): Promise<void> {
  const names = [pageDatabase, "system"];
  if (
    !names.includes(database) &&
    !(await pageClient.databases()).some(({ name, aliases = [] }) =>
      [name, ...aliases].includes(database),
    )
  )
    throw new Error(`The database ${database} does not exist, or you may not access it.`);
  editorDatabase.value = database;
}

async function runParam(client: Client, statement: string, argument: string): Promise<Result> {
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
    const json = isValidJson(expression) ? expression : jsonOf(await evaluate(client, expression));
    setParameter(unquoted(name), json);
  } else if (argument.startsWith("{")) {
    for (const [key, value] of Object.entries((await evaluate(client, argument)) ?? {}))
      setParameter(key, jsonOf(value));
  } else throw new SyntaxError("Write :param name => value, or :param {name: value}.");
}

/** Formats a value for a parameter's field, which would take `NaN` or `Infinity` for a string. */
function jsonOf(value: unknown): string {
  const line = lineOf(value);
  return isValidJson(line) ? line : toJson(value);
}

async function evaluate(client: Client, expression: string): Promise<unknown> {
  const [row] = await client.cypher(`RETURN ${expression} AS value`, valuesFor(expression));
  return row?.value;
}
