/** The opening view: a statement that shows a legible part of the graph. */

import { KotobaError, type Node } from "kotoba-client";
import { pageClient, pageDatabase } from "../client.js";
import { literal, quoted } from "../cypher/quoting.js";
import { countAll, edgeLabels, edgeTotal, indexes, isEmpty, nodeTotal } from "../graph/contents.js";
import { selected } from "../graph/drawing.js";
import { captionProperty } from "../graph/names.js";
import { restricted } from "../graph/restricted.js";
import { OWN } from "../statements/own.js";
import { CREATE_EXAMPLE, relationshipsStatement, SAMPLE } from "./examples.js";
import { run } from "./run.js";
import { editorDatabase, text } from "./state.js";

/** A graph with at most this many nodes is shown in full. */
const WHOLE_MAX = 60;
const WHOLE = `MATCH (n) RETURN n LIMIT ${WHOLE_MAX}`;
/** In a larger graph, the central node is looked up only through an index. */
const SCANNED_MAX = 100_000;
/** The preferred number of neighbours of the central node. */
const NEIGHBOURS = 20;
const CANDIDATES = 100;
const TIMEOUT_MS = 3_000;
const LOOK_MS = 2_000;

/**
 * Shows the opening view, and refreshes it whenever the node or edge count doubles, as during a
 * first import. Stops once the user edits the statement, or selects something.
 */
export async function keepOpeningView(): Promise<void> {
  const used = editorDatabase.peek();
  if (used !== pageDatabase && !text.peek()) {
    text.value = used === "system" ? "SHOW DATABASES" : WHOLE;
    return run({ isRemembered: false });
  }
  let [own, before] = ["", { nodes: -1, edges: -1 }];
  const isUntouched = (): boolean => text.peek() === own && selected.peek() === undefined;
  while (isUntouched()) {
    const now = { nodes: nodeTotal.peek() ?? 0, edges: edgeTotal.peek() ?? 0 };
    if (now.nodes > 2 * before.nodes || now.edges > 2 * before.edges) {
      if (before.nodes >= 0) await countAll(); // indexes may have been created since
      const statement = await openingStatement();
      if (!isUntouched()) return;
      text.value = own = statement;
      if (statement !== CREATE_EXAMPLE.statement) await run({ isRemembered: false });
      before = now;
    }
    await new Promise((resolve) => setTimeout(resolve, LOOK_MS));
  }
}

export async function openingStatement(): Promise<string> {
  if (isEmpty.peek() && !restricted.peek().has(pageDatabase)) return CREATE_EXAMPLE.statement;
  const [type] = edgeLabels.peek()?.[0] ?? [];
  if ((nodeTotal.peek() ?? 0) <= WHOLE_MAX || type === undefined) return WHOLE;
  const centre = await findCentre(type);
  const pattern = centre && patternOf(centre);
  return pattern
    ? `MATCH (n${pattern})-[r]-(m) RETURN n, r, m LIMIT ${SAMPLE}`
    : relationshipsStatement(type);
}

/** Picks a node of moderate degree from a sample. */
async function findCentre(type: string): Promise<Node | undefined> {
  try {
    const [row] = await pageClient.using({ timeoutMs: TIMEOUT_MS }).cypher<{ n: Node }>(
      `MATCH (n)-[:${quoted(type)}]-() WITH DISTINCT n LIMIT ${CANDIDATES}
       WITH n, COUNT { MATCH (n)--(m) RETURN DISTINCT m } AS degree WHERE degree > 3
       RETURN n, ${OWN} ORDER BY abs(degree - ${NEIGHBOURS}) LIMIT 1`,
    );
    return row?.n;
  } catch (error) {
    if (!(error instanceof KotobaError)) throw error;
    return undefined;
  }
}

/** Returns a pattern such as `:Person {name: 'Ada'}` that finds the node quickly, if there is one. */
function patternOf(node: Node): string | undefined {
  const unique = indexes
    .peek()
    .find(
      ({ label, properties, unique, state }) =>
        unique && state === "ready" && properties.length === 1 && node.labels.includes(label),
    );
  const isScanCheap = (nodeTotal.peek() ?? 0) <= SCANNED_MAX;
  const label = unique?.label ?? node.labels[0];
  const key = unique?.properties[0] ?? (isScanCheap ? captionProperty(node) : undefined);
  if (label === undefined || key === undefined) return undefined;
  const value = node.properties[key];
  if (typeof value !== "string" && !Number.isSafeInteger(value)) return undefined;
  return `:${quoted(label)} {${quoted(key)}: ${literal(value as string | number)}}`;
}
