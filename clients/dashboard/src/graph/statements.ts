/** Example Cypher statements, built from the labels in the graph. */

import { computed } from "@preact/signals";
import { edgeLabels, nodeLabels } from "./contents.js";
import { quoted } from "./cypher.js";

export interface Example {
  readonly words: string;
  readonly statement: string;
  /** If true, the statement is put into the query box but not run. */
  readonly writes?: boolean;
}

const WRITE: Example = {
  words: "Make two people who know each other",
  statement: "CREATE p = (:Person {name: 'Ada'})-[:KNOWS]->(:Person {name: 'Bob'}) RETURN p",
  writes: true,
};

export const examples = computed<readonly Example[]>(() => {
  const [label] = nodeLabels.value?.[0] ?? [];
  const [type] = edgeLabels.value?.[0] ?? [];
  return [...(label ? ofNodes(label) : []), ...(type ? ofEdges(type) : []), WRITE];
});

function ofNodes(label: string): Example[] {
  return [
    { words: `Some of ${label}`, statement: `MATCH (n:${quoted(label)}) RETURN n LIMIT 25` },
    {
      words: "How many have which labels?",
      statement: "MATCH (n) RETURN labels(n) AS labels, count(*) AS nodes ORDER BY nodes DESC",
    },
  ];
}

function ofEdges(type: string): Example[] {
  const edge = `-[:${quoted(type)}]->`;
  const most = `MATCH (n)${edge}() RETURN n, count(*) AS edges ORDER BY edges DESC LIMIT 10`;
  return [
    {
      words: `Two steps of ${type}`,
      statement: `MATCH p = ()${edge}()${edge}() RETURN p LIMIT 25`,
    },
    { words: `Who has most ${type}?`, statement: most },
    { words: "How is that query planned?", statement: `PROFILE ${most}` },
  ];
}
