/** Runs a JSON query or operation of the REST API, and presents its rows like a Cypher result. */

import type { Client, CypherAnswer, Operation } from "kotoba-client";
import { tableOf } from "kotoba-client/cypher";
import { parseExactly, plain } from "../graph/exact.js";
import type { Result } from "./result.js";

export function isJson(text: string): boolean {
  return /^\s*\{/.test(text);
}

export async function runJson(client: Client, statement: string): Promise<Result> {
  const request = parse(statement);
  if ("op" in request) {
    const operation = request as Operation;
    const { cid } = await client.write(operation);
    const rows = operation.op.startsWith("delete") ? [] : await client.getMany([cid]);
    return { statement, ...tabulate(rows), changes: `${operation.op} applied` };
  }
  const page = await client.query(request as never);
  const truncated = page.truncated || page.cursor !== null;
  return {
    statement,
    ...tabulate(page),
    changes: "",
    truncated,
    statistics: plain(page.statistics),
  };
}

function parse(json: string): object {
  try {
    JSON.parse(json); // reports positions in the text as it was typed
  } catch (error) {
    const why = (error as Error).message.replace(/ in JSON| \(line.*/g, "");
    throw new SyntaxError(`This is not valid JSON: ${why}. Names and strings need double quotes.`);
  }
  const request = parseExactly(json) as object;
  return "query" in request && request.query instanceof Object ? request.query : request;
}

function tabulate(found: readonly object[]): Pick<Result, "columns" | "rows"> {
  const records = found.map((row) => ("cid" in row ? { [kindOf(row)]: row } : row));
  const columns = [...new Set(records.flatMap(Object.keys))];
  const rows = records.map((record) =>
    columns.map((column) => typed((record as Record<string, unknown>)[column] ?? null)),
  );
  return {
    columns: columns.length ? columns : ["result"],
    rows: tableOf({ columns, rows } as CypherAnswer),
  };
}

/** Wraps nodes and edges as a Cypher response does. */
function typed(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(typed);
  return value instanceof Object && "cid" in value ? { "/": { [kindOf(value)]: value } } : value;
}

function kindOf(entity: object): string {
  return "source_cid" in entity ? "edge" : "node";
}
