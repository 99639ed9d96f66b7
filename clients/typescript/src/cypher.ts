/** Cypher result types and their decoding. */

import type { CypherAnswer, Edge, Node } from "./schema.js";

/** A path in traversal order. Edge *i* joins nodes *i* and *i* + 1, in either direction. */
export interface Path {
  readonly nodes: Node[];
  readonly edges: Edge[];
}

/** The result rows, keyed by column name, with the other response fields as properties. */
export type Table<Row = Record<string, unknown>> = Row[] & Readonly<Omit<CypherAnswer, "rows">>;

/** Marks decoded nodes, edges and paths, because a plain map can have the same keys. */
const kinds = new WeakMap<object, string>();

export function isNode(value: unknown): value is Node {
  return kinds.get(value as object) === "node";
}

export function isEdge(value: unknown): value is Edge {
  return kinds.get(value as object) === "edge";
}

export function isPath(value: unknown): value is Path {
  return kinds.get(value as object) === "path";
}

export function tableOf<Row>({ rows, ...rest }: CypherAnswer): Table<Row> {
  const named = rows.map((row) =>
    Object.fromEntries(rest.columns.map((column, i) => [column, valueOf(row[i])])),
  );
  // Non-enumerable, so that a table compares and prints as a plain array of rows.
  for (const [name, value] of Object.entries(rest)) Object.defineProperty(named, name, { value });
  return named as Table<Row>;
}

function valueOf(json: unknown): unknown {
  if (Array.isArray(json)) return json.map(valueOf);
  if (!isMap(json)) return json;
  if (!looksTyped(json)) return mapped(json, valueOf);
  const [kind, content] = (isMap(json["/"]) && Object.entries(json["/"])[0]) || [];
  switch (kind) {
    case "float":
      return Number(content);
    case "map":
      // `fromJson` cannot see that a map which looks like a float was escaped.
      if (typeof content === "number") return { "/": { float: String(content) } };
      return mapped(content as object, valueOf);
    case "path":
      for (const node of (content as Path).nodes) kinds.set(node, "node");
      for (const edge of (content as Path).edges) kinds.set(edge, "edge");
      return known(content as object, kind);
    case "node":
    case "edge":
      return known(content as object, kind);
    default:
      return json;
  }
}

function known(part: object, kind: string): object {
  kinds.set(part, kind);
  return part;
}

function isMap(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && !!value && Object.getPrototypeOf(value) === Object.prototype;
}

function looksTyped(map: object): boolean {
  return "/" in map && Object.keys(map).length === 1;
}

function mapped(map: object, change: (value: unknown) => unknown): object {
  return Object.fromEntries(Object.entries(map).map(([key, value]) => [key, change(value)]));
}
