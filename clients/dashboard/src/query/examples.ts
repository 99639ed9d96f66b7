/** Statements for clicks and examples, built from the labels and types in the graph. */

import { computed } from "@preact/signals";
import { quoted } from "../cypher/quoting.js";
import { edgeLabels, nodeLabels } from "../graph/contents.js";

export const SAMPLE = 50;

export interface Example {
  readonly title: string;
  readonly statement: string;
  /** If true, the statement is put into the editor but not run. */
  readonly writes?: boolean;
}

export const CREATE_EXAMPLE: Example = {
  title: "Create two people who know each other",
  statement: "CREATE p = (:Person {name: 'Ada'})-[:KNOWS]->(:Person {name: 'Bob'}) RETURN p",
  writes: true,
};

export function nodesStatement(label: string): string {
  return `MATCH (n:${quoted(label)}) RETURN n LIMIT ${SAMPLE}`;
}

export function relationshipsStatement(type: string): string {
  return `MATCH (a)-[r:${quoted(type)}]->(b) RETURN a, r, b LIMIT ${SAMPLE}`;
}

export const examples = computed<readonly Example[]>(() => {
  const [label] = nodeLabels.value?.[0] ?? [];
  const [type] = edgeLabels.value?.[0] ?? [];
  return [...(label ? ofNodes(label) : []), ...(type ? ofType(type) : []), CREATE_EXAMPLE];
});

function ofNodes(label: string): Example[] {
  return [
    {
      title: "Count nodes by label",
      statement: "MATCH (n) RETURN labels(n) AS labels, count(*) AS nodes ORDER BY nodes DESC",
    },
    {
      title: "Use a parameter",
      statement: `:param limit => 10\nMATCH (n:${quoted(label)}) RETURN n LIMIT $limit`,
    },
  ];
}

function ofType(type: string): Example[] {
  const hop = `-[:${quoted(type)}]->`;
  const hubs = `MATCH (n)${hop}() RETURN n, count(*) AS degree ORDER BY degree DESC LIMIT 10`;
  return [
    { title: "Paths of two hops", statement: `MATCH p = ()${hop}()${hop}() RETURN p LIMIT 25` },
    { title: "The most connected nodes", statement: hubs },
    { title: "Profile a query", statement: `PROFILE ${hubs}` },
  ];
}
