/** Schema page: how labels are connected, their properties, and the indexes and constraints. */

import { useComputed, useSignal } from "@preact/signals";
import { type Edge, KotobaError, type Node } from "kotoba-client";
import type { ComponentChildren } from "preact";
import { useEffect } from "preact/hooks";
import { pageClient } from "../client.js";
import { edgeLabels, nodeLabels } from "../graph/contents.js";
import { drawingOf } from "../graph/drawing.js";
import { EdgeSymbol, NodeSymbol } from "../graph/looks.js";
import { number } from "../parts.js";
import { Picture } from "../picture/picture.js";
import { nodesStatement, relationshipsStatement } from "../query/examples.js";
import { ask } from "../query/run.js";
import { OWN } from "../statements/own.js";
import { propertyKeys } from "./catalog.js";
import { PolicyRow, usePolicies } from "./expiry.js";

/** A row of `SHOW INDEXES` or `SHOW CONSTRAINTS`. */
interface Declaration {
  readonly name: string;
  readonly type: string;
  readonly labelsOrTypes: readonly string[] | null;
  readonly properties: readonly string[] | null;
  readonly state?: string;
  readonly populationPercent?: number;
}

interface Schema {
  readonly nodes: Node[];
  readonly relationships: Edge[];
  readonly indexes: readonly Declaration[];
  readonly constraints: readonly Declaration[];
}

/** The number of labels, and of types, whose property keys are sampled. */
const SAMPLED_MAX = 50;

export function SchemaPage() {
  const schema = useSignal<Schema | undefined>(undefined);
  const error = useSignal("");
  const policies = usePolicies().value;
  const selected = useSignal<string | undefined>(undefined);
  const drawing = useComputed(() => {
    const { nodes = [], relationships = [] } = schema.value ?? {};
    return drawingOf({ nodes, edges: relationships }, schema.value ? 1 : 0);
  });
  useEffect(() => {
    readSchema()
      .then((found) => (schema.value = found))
      .catch((cause: unknown) => {
        if (!(cause instanceof KotobaError)) throw cause;
        error.value = cause.message;
      });
  }, []);
  const open = (cid: string): void => {
    const label = drawing.value.nodes.get(cid)?.labels[0];
    if (label !== undefined) void ask(nodesStatement(label));
  };
  return (
    <div class="schema">
      <div class="answer">
        <Picture drawing={drawing} selected={selected} onExpand={open} />
        <p class={`summary ${error.value ? "wrong" : ""}`} role="status">
          {error.value ||
            (schema.value ? "Connections and properties come from a sample." : "Loading…")}
        </p>
      </div>
      <div class="declarations" tabIndex={0} role="region" aria-label="Schema details">
        <Names title="Labels" counts={nodeLabels.value} isType={false} />
        <Names title="Relationship types" counts={edgeLabels.value} isType />
        <Declarations title="Indexes" rows={schema.value?.indexes} />
        {policies.length > 0 && (
          <Section title="Expiry" count={policies.length}>
            {policies.map((policy) => (
              <PolicyRow key={policy.name} {...policy} />
            ))}
          </Section>
        )}
        <Declarations title="Constraints" rows={schema.value?.constraints} />
      </div>
    </div>
  );
}

async function readSchema(): Promise<Schema> {
  const columns = "name, type, labelsOrTypes, properties";
  const [[graph], indexes, constraints] = await Promise.all([
    pageClient.cypher<Pick<Schema, "nodes" | "relationships">>(
      `CALL db.schema.visualization() YIELD nodes, relationships RETURN *, ${OWN}`,
    ),
    pageClient.cypher<Declaration>(
      `SHOW INDEXES YIELD ${columns}, state, populationPercent RETURN *, ${OWN}`,
    ),
    pageClient.cypher<Declaration>(`SHOW CONSTRAINTS YIELD ${columns} RETURN *, ${OWN}`),
  ]);
  return { nodes: [], relationships: [], ...graph, indexes, constraints };
}

function Section({
  title,
  count,
  children,
}: {
  title: string;
  count: number | undefined;
  children: ComponentChildren;
}) {
  return (
    <section aria-label={title}>
      <h2>
        {title} <span>{number(count)}</span>
      </h2>
      {count === 0 ? <p class="quiet">None</p> : <ul>{children}</ul>}
    </section>
  );
}

function Names({
  title,
  counts,
  isType,
}: {
  title: string;
  counts: readonly (readonly [string, number])[] | undefined;
  isType: boolean;
}) {
  const statementOf = isType ? relationshipsStatement : nodesStatement;
  return (
    <Section title={title} count={counts?.length}>
      {counts?.map(([name, count], i) => (
        <li key={name}>
          <button type="button" class="node" onClick={() => void ask(statementOf(name))}>
            {isType ? <EdgeSymbol label={name} /> : <NodeSymbol label={name} />} {name}
          </button>
          <span class="count">{number(count)}</span>
          {i < SAMPLED_MAX && <Keys name={name} isType={isType} />}
        </li>
      ))}
    </Section>
  );
}

function Keys({ name, isType }: { name: string; isType: boolean }) {
  const keys = useSignal<readonly string[]>([]);
  useEffect(() => void propertyKeys(name, isType).then((found) => (keys.value = found)), []);
  return <p>{keys.value.join(", ")}</p>;
}

function Declarations({ title, rows }: { title: string; rows: Schema["indexes"] | undefined }) {
  return (
    <Section title={title} count={rows?.length}>
      {rows?.map(({ name, type, labelsOrTypes, properties, state, populationPercent }) => (
        <li key={name}>
          <code>
            :{labelsOrTypes?.join("|")}({properties?.join(", ")})
          </code>
          <span class="count">
            {state === "POPULATING" ? `${Math.floor(populationPercent ?? 0)} %` : wordsOf(state)}
          </span>
          <p>
            {wordsOf(type)} · {name}
          </p>
        </li>
      ))}
    </Section>
  );
}

function wordsOf(constant = ""): string {
  return constant.toLowerCase().replaceAll("_", " ");
}
