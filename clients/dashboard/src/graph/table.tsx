/** Table view of a result, which is also the accessible alternative to the graph view. */

import { useSignal } from "@preact/signals";
import type {
  Counted,
  Edge,
  Entity,
  Graph,
  Node,
  PathRow,
  Row,
  TraversedEdge,
  TraversedNode,
} from "kotoba-client";
import { useEffect } from "preact/hooks";
import { number } from "../parts.js";
import { type Answer, answer, more } from "./asking.js";
import { drawing, extend, selected } from "./drawing.js";
import { lineOf, typedText } from "./json.js";
import { EdgeSymbol, NodeSymbol } from "./looks.js";
import { isEdge, nameOf, namingOf, shortCid } from "./names.js";

const COLUMNS_MAX = 8;
/** The number of rows rendered at a time. */
export const ROWS = 500;

export function Table() {
  const shown = answer.value;
  const room = useSignal(ROWS);
  useEffect(() => {
    room.value = ROWS;
  }, [shown?.query]);
  if (shown === undefined) return null;
  const { rows, known } = shown;
  const isCount = rows.every((row) => "count" in row);
  const all = isCount ? rows : rows.flatMap(entitiesOf);
  const first = all.slice(0, room.value);
  const isHiding = all.length > first.length;
  const showMore = async (): Promise<void> => {
    if (!isHiding) await more();
    room.value += ROWS;
  };
  return (
    <div class="table" tabIndex={0} role="region" aria-label="The result as a table">
      {isCount ? (
        <Counts rows={first as Counted[]} known={known} />
      ) : (
        <Entities entities={first as Entity[]} known={known} />
      )}
      {isHiding || shown.cursor !== null ? (
        <More shown={first.length} onMore={showMore} />
      ) : (
        shown.truncated && <p class="quiet">The result was truncated.</p>
      )}
    </div>
  );
}

export function More({ shown, onMore }: { shown: number; onMore: () => Promise<void> }) {
  const isBusy = useSignal(false);
  const load = async (): Promise<void> => {
    isBusy.value = true;
    await onMore().finally(() => (isBusy.value = false));
  };
  return (
    <p class="more">
      <button type="button" disabled={isBusy.value} onClick={() => void load()}>
        More rows
      </button>{" "}
      {number(shown)} so far
    </p>
  );
}

interface Known {
  readonly known: Answer["known"];
}

function Counts({ rows, known }: Known & { rows: readonly Counted[] }) {
  const largest = Math.max(...rows.map(({ count }) => count), 1);
  return (
    <table class="counts">
      <thead>
        <tr>
          <th scope="col">group</th>
          <th scope="col" class="number">
            count
          </th>
          <th aria-hidden="true" />
        </tr>
      </thead>
      <tbody>
        {rows.map(({ group, count }) => {
          const node = known.get(String(group));
          return (
            <tr key={String(group)}>
              <th scope="row">
                {node ? <NodeButton node={node} /> : group === null ? "all" : groupText(group)}
              </th>
              <td class="number">{number(count)}</td>
              <td class="bar" aria-hidden="true">
                <i style={{ width: `${(100 * count) / largest}%` }} />
              </td>
            </tr>
          );
        })}
      </tbody>
    </table>
  );
}

function groupText(group: unknown): string {
  return valueText(group ?? null);
}

function Entities({ entities, known }: Known & { entities: readonly Entity[] }) {
  const columns = columnsOf(entities);
  return (
    <table>
      <thead>
        <tr>
          <th scope="col">name</th>
          <th scope="col">label</th>
          {columns.map((name) => (
            <th scope="col" key={name}>
              {name}
            </th>
          ))}
        </tr>
      </thead>
      <tbody>
        {entities.map((one, i) => (
          <tr key={`${one.cid}${i}`} class={one.cid === selected.value ? "chosen" : ""}>
            <th scope="row">
              {isEdge(one) ? <EdgeName edge={one} known={known} /> : <NodeButton node={one} />}
            </th>
            <td>{isEdge(one) ? one.label : one.labels.join(", ")}</td>
            {columns.map((name) => (
              <td key={name}>{valueText(one.properties[name])}</td>
            ))}
          </tr>
        ))}
      </tbody>
    </table>
  );
}

function entitiesOf(row: Row): Entity[] {
  if ("nodes" in row) return [...(row as Graph | PathRow).nodes, ...(row as Graph | PathRow).edges];
  if ("node" in row) return [(row as TraversedNode).node];
  if ("edge" in row) return [(row as TraversedEdge).edge];
  return [row as Entity];
}

/** Returns the most common properties. */
function columnsOf(entities: readonly Entity[]): string[] {
  const uses = new Map<string, number>();
  for (const entity of entities) {
    const naming = isEdge(entity) ? undefined : namingOf(entity); // the row header
    for (const name of Object.keys(entity.properties)) {
      if (name !== naming) uses.set(name, (uses.get(name) ?? 0) + 1);
    }
  }
  return [...uses]
    .sort(([, a], [, b]) => b - a)
    .slice(0, COLUMNS_MAX)
    .map(([name]) => name);
}

export function valueText(value: unknown): string {
  if (value === undefined) return "";
  return typeof value === "string" ? value : (typedText(value) ?? lineOf(value));
}

export function NodeButton({ node }: { node: Node }) {
  const choose = (): void => {
    if (!drawing.value.nodes.has(node.cid)) extend({ nodes: [node], edges: [] });
    selected.value = node.cid;
  };
  return (
    <button type="button" class="node" onClick={choose}>
      <NodeSymbol label={node.labels[0]} size={10} /> {nameOf(node)}
    </button>
  );
}

function EdgeName({ edge, known }: { edge: Edge; known: ReadonlyMap<string, Node> }) {
  const nameAt = (cid: string): string => {
    const node = known.get(cid);
    return node ? nameOf(node) : shortCid(cid);
  };
  return (
    <button type="button" class="node" onClick={() => (selected.value = edge.cid)}>
      {nameAt(edge.source_cid)} <EdgeSymbol label={edge.label} /> {nameAt(edge.target_cid)}
    </button>
  );
}
