/** Search for nodes by their property values, ignoring case, and in the full-text indexes. */

import type { Client, Node } from "kotoba-client";
import { literal, quoted } from "../cypher/quoting.js";
import { OWN } from "../statements/own.js";
import { nodeLabels } from "./contents.js";
import { valueText } from "./json.js";
import { captionProperty, mostDistinctive, nameOf, nameProperties, shortCid } from "./names.js";

const FOUND_MAX = 10;
/** The number of matches that are fetched and ranked. */
const CANDIDATES_MAX = 100;
const PROPERTIES_MAX = 12;
const TEXT_HITS_MAX = 50;
/** The longest that the scan for other spellings delays the matches that were already found. */
const MORE_TIMEOUT_MS = 2000;

export interface Match {
  readonly node: Node;
  /** The property that matched, and one that tells the node from others with its caption. */
  readonly detail: string;
}

/** Returns exact matches first, then prefixes, then substrings. */
export async function findByValue(client: Client, text: string): Promise<Match[]> {
  let nodes = await findSpellings(client, text, "CONTAINS");
  if (nodes.length === CANDIDATES_MAX)
    nodes = [...(await findSpellings(client, text, "=")), ...nodes];
  if (!nodes.length) nodes = await findAnywhere(client, text);
  else if (nodes.length < CANDIDATES_MAX) nodes = [...nodes, ...(await findMore(client, text))];
  const best = [...new Map(nodes.map((node) => [node.cid, node])).values()]
    .map((node) => ({ node, ...bestMatch(node, text.toLowerCase()) }))
    .sort((a, b) => a.rank - b.rank || nameOf(a.node).localeCompare(nameOf(b.node)))
    .slice(0, FOUND_MAX);
  return best.map(({ node, key }) => {
    const namesakes = best.map((one) => one.node).filter((one) => nameOf(one) === nameOf(node));
    return { node, detail: detailOf(node, key, namesakes) };
  });
}

/**
 * Compares likely properties with the usual spellings of the text. The partitions evaluate such
 * comparisons themselves, which is far faster than `toLower`.
 */
async function findSpellings(client: Client, text: string, operator: string): Promise<Node[]> {
  const lower = text.toLowerCase();
  const capitalized = lower.replace(/(?<![\p{L}'])\p{L}/gu, (letter) => letter.toUpperCase());
  const spellings = [...new Set([text, lower, capitalized, text.toUpperCase()])];
  const tests = nameProperties()
    .slice(0, PROPERTIES_MAX)
    .flatMap((key) => spellings.map((_, i) => `n.${quoted(key)} ${operator} $text${i}`));
  const parameters = Object.fromEntries(spellings.map((one, i) => [`text${i}`, one]));
  return tests.length ? findWhere(client, tests.join(" OR "), parameters) : [];
}

function findAnywhere(client: Client, text: string): Promise<Node[]> {
  const test = "any(key IN keys(n) WHERE toLower(toStringOrNull(n[key])) CONTAINS toLower($text))";
  return findWhere(client, test, { text });
}

/** Finds mixed-case values, such as McAdam, unless the graph is too large for a quick scan. */
function findMore(client: Client, text: string): Promise<Node[]> {
  return findAnywhere(client.using({ timeoutMs: MORE_TIMEOUT_MS }), text).catch(() => []);
}

async function findWhere(
  client: Client,
  test: string,
  values: Record<string, string>,
): Promise<Node[]> {
  const statement = `MATCH (n) WHERE ${test} RETURN n, ${OWN} LIMIT ${CANDIDATES_MAX}`;
  return (await client.cypher<{ n: Node }>(statement, values)).map(({ n }) => n);
}

/** Returns the property that matches best. A lower rank is better. */
function bestMatch(node: Node, lower: string): { key?: string; rank: number } {
  const caption = captionProperty(node);
  let best: { key?: string; rank: number } = { rank: 6 };
  for (const [key, value] of Object.entries(node.properties)) {
    const text = valueText(value).toLowerCase();
    if (!text.includes(lower)) continue;
    const rank = (text === lower ? 0 : text.startsWith(lower) ? 2 : 4) + Number(key !== caption);
    if (rank < best.rank) best = { key, rank };
  }
  return best;
}

function detailOf(node: Node, matched: string | undefined, namesakes: readonly Node[]): string {
  const caption = captionProperty(node);
  const isAmbiguous = namesakes.length > 1;
  const telling = isAmbiguous ? mostDistinctive(namesakes, caption) : undefined;
  const textOf = (one: Node): string =>
    [...new Set([matched, telling])]
      .filter((key) => key !== undefined && key !== caption && key in one.properties)
      .map((key = "") => `${key}: ${valueText(one.properties[key])}`)
      .join(" · ");
  const twins = namesakes.filter(
    (one) => textOf(one) === textOf(node) && one.labels[0] === node.labels[0],
  );
  return [node.labels.join(", "), textOf(node), twins.length > 1 && shortCid(node.cid)]
    .filter(Boolean)
    .join(" · ");
}

export interface TextHits {
  readonly count: number;
  /** A statement that returns them. */
  readonly statement: string;
}

/** Counts the best hits of all full-text indexes. Returns undefined if there is no such index. */
export async function findByText(client: Client, text: string): Promise<TextHits | undefined> {
  const indexes = await client.cypher<{ name: string; state: string; entityType: string }>(
    `SHOW FULLTEXT INDEXES YIELD name, state, entityType RETURN *, ${OWN}`,
  );
  if (!indexes.length) return undefined;
  // Lower case, and without punctuation, the words contain no query operators.
  const words = literal(
    text
      .toLowerCase()
      .replace(/[+\-&|!(){}[\]^"~*?:\\/]/g, " ")
      .trim(),
  );
  const calls = indexes
    .filter(({ state }) => state === "ONLINE" && words !== "''")
    .map(({ name, entityType }) => {
      const [procedure, column] =
        entityType === "NODE" ? ["queryNodes", "node"] : ["queryRelationships", "relationship"];
      const call = `CALL db.index.fulltext.${procedure}(${literal(name)}, ${words})`;
      return `${call} YIELD ${column} RETURN ${column} AS hit LIMIT ${TEXT_HITS_MAX}`;
    });
  const statement = calls.join("\nUNION\n");
  return { count: statement ? (await client.cypher(statement)).length : 0, statement };
}

/** Returns an example statement that creates a full-text index. */
export function indexExample(): string {
  const label = quoted(nodeLabels.value?.[0]?.[0] ?? "Document");
  return `CREATE FULLTEXT INDEX FOR (n:${label}) ON EACH [n.${quoted(nameProperties()[0] ?? "text")}]`;
}
