/** The counts of the editor's database. Unless it is the page's, they get no live updates. */

import { computed, signal } from "@preact/signals";
import { KotobaError } from "kotoba-client";
import { clientOf, pageDatabase } from "../client.js";
import { editorDatabase } from "../query/state.js";
import { countsOf, edgeLabels, nodeLabels, nodeTotal, sorted } from "./contents.js";
import { type Census, jsonOrCypher, visibleCounts } from "./restricted.js";

interface Contents {
  readonly database: string;
  readonly nodeTotal?: number | undefined;
  readonly nodeLabels?: readonly (readonly [string, number])[] | undefined;
  readonly edgeLabels?: readonly (readonly [string, number])[] | undefined;
}

const counted = signal<Contents>();

export const usedContents = computed((): Contents => {
  const database = editorDatabase.value;
  if (database !== pageDatabase)
    return counted.value?.database === database ? counted.value : { database };
  return {
    database,
    nodeTotal: nodeTotal.value,
    nodeLabels: nodeLabels.value,
    edgeLabels: edgeLabels.value,
  };
});

export async function countUsed(): Promise<void> {
  const database = editorDatabase.peek();
  if (database === pageDatabase || database === "system") return;
  const client = clientOf(database);
  try {
    const [nodes, edges, total] = await jsonOrCypher<Census>(
      database,
      () =>
        Promise.all([
          client.query({ kind: "count", of: "nodes", group_by: "@label" }),
          client.query({ kind: "count", of: "edges", group_by: "@label" }),
          client.query({ kind: "count", of: "nodes" }),
        ]),
      () => visibleCounts(database),
    );
    if (database !== editorDatabase.peek()) return;
    counted.value = {
      database,
      nodeTotal: total[0]?.count ?? 0,
      nodeLabels: sorted(countsOf(nodes)),
      edgeLabels: sorted(countsOf(edges)),
    };
  } catch (error) {
    if (!(error instanceof KotobaError)) throw error; // the next statement reports it
  }
}
