/** Cypher support: detection, syntax highlighting and result inspection. */

import { type Entity, isEdge, isNode, isPath, type Table } from "kotoba-client";
import type { Token } from "./json.js";

/** Distinguishes Cypher from JSON by the first character. */
export function isCypher(text: string): boolean {
  return /^\s*[^\s{["]/.test(text);
}

const TOKEN = /\/\/.*|'(?:[^'\\]|\\.)*'?|"(?:[^"\\]|\\.)*"?|[:.$]?(?:`[^`]*`?|[\p{L}\d_]+)|[^]/gu;
const KEYWORDS = new Set(
  `all and as asc by call case constraint contains create delete desc detach distinct drop else end
  ends exists explain for foreach in index is limit match merge not null on optional or order profile
  remove require return set show skip starts then union unique unwind when where with xor yield`.split(
    /\s+/,
  ),
);

export function cypherTokensOf(statement: string): Token[] {
  return [...statement.matchAll(TOKEN)].map(([text]) => ({ kind: kindOf(text), text }));
}

function kindOf(token: string): Token["kind"] {
  if (token.startsWith("//")) return "name";
  if (/^['"]/.test(token)) return "text";
  if (/^:[^\d]/.test(token)) return "label";
  return KEYWORDS.has(token.toLowerCase()) ? "keyword" : "other";
}

/** Quotes a label, type or property name for use in a statement, if necessary. */
export function quoted(name: string): string {
  return /^[\p{L}_][\p{L}\d_]*$/u.test(name) ? name : `\`${name.replaceAll("`", "``")}\``;
}

/** Returns the distinct nodes and edges in these values, at any depth of lists and maps. */
export function entitiesIn(values: readonly unknown[]): Entity[] {
  const found = new Map<string, Entity>();
  const look = (value: unknown): void => {
    if (isNode(value) || isEdge(value)) found.set(value.cid, value);
    else if (isPath(value)) [...value.nodes, ...value.edges].forEach(look);
    else if (typeof value === "object" && value && !(value instanceof Uint8Array))
      Object.values(value).forEach(look);
  };
  values.forEach(look);
  return [...found.values()];
}

/** Summarizes the changes, as in `2 nodes created, 1 property set`. Empty if there are none. */
export function changesOf({ statistics }: Table): string {
  const { scanned, elapsed_ms, consistency, ...changes } = statistics;
  return Object.entries(changes)
    .filter(([, count]) => count > 0)
    .map(([name, count]) => {
      const words = count === 1 ? name.replace("ies_", "y_").replace(/(?:(?<=x)e)?s_/, "_") : name;
      return `${count.toLocaleString("en")} ${words.replace("_", " ")}`;
    })
    .join(", ");
}
