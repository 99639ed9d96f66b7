/** Table view of a result, which is also the accessible alternative to the graph view. */

import { useSignal } from "@preact/signals";
import { isEdge, isNode, isPath, type Node, type Path } from "kotoba-client";
import { type ComponentChildren, createContext, Fragment } from "preact";
import { useContext, useMemo } from "preact/hooks";
import { quoted } from "../cypher/quoting.js";
import { drawing, drawnDatabase, extend, selected } from "../graph/drawing.js";
import { drawable } from "../graph/exact.js";
import { isNumber, isOpen, lineOf, typedText } from "../graph/json.js";
import { EdgeSymbol, NodeSymbol } from "../graph/looks.js";
import { nameOf } from "../graph/names.js";
import { number } from "../parts.js";
import { columnsOf } from "./columns.js";
import type { Result } from "./result.js";

/** The number of rows rendered at a time. */
const ROWS = 500;
/** The maximum number of list items in a cell. The JSON view shows all of them. */
const ITEMS_MAX = 20;

/** The entities of a pinned result cannot be selected: the drawing may be of another database. */
const IsPinned = createContext(false);

export function Table({ result, isPinned = false }: { result: Result; isPinned?: boolean }) {
  const extended = useSignal({ result, rows: ROWS });
  const rows = result.rows.slice(0, extended.value.result === result ? extended.value.rows : ROWS);
  const columns = useMemo(() => columnsOf(result), [result]);
  const classes = columns.map(({ valueIn }) =>
    rows.some((row) => isNumber(valueIn(row))) ? "number" : "",
  );
  return (
    <div
      class="table"
      tabIndex={0}
      role="region"
      aria-label={isPinned ? "The pinned rows" : "The result as a table"}
    >
      <table>
        <thead>
          <tr>
            {columns.map(({ title }, i) => (
              <th scope="col" key={i} class={classes[i]}>
                {title}
              </th>
            ))}
          </tr>
        </thead>
        <IsPinned.Provider value={isPinned}>
          <tbody>
            {rows.map((row, place) => (
              <tr key={place}>
                {columns.map(({ valueIn }, i) => (
                  <td key={i} class={classes[i]}>
                    {cellOf(valueIn(row))}
                  </td>
                ))}
              </tr>
            ))}
          </tbody>
        </IsPinned.Provider>
      </table>
      {result.rows.length > rows.length && (
        <p class="more">
          <button
            type="button"
            onClick={() => (extended.value = { result, rows: rows.length + ROWS })}
          >
            More rows
          </button>{" "}
          {number(rows.length)} so far
        </p>
      )}
    </div>
  );
}

function cellOf(value: unknown) {
  return typeof value === "string" || value === undefined ? value : <Value value={value} />;
}

function Value({ value }: { value: unknown }) {
  if (isNode(value)) return <NodeButton node={value} />;
  if (isPath(value)) return <PathValue path={value} />;
  if (isEdge(value)) {
    return (
      <EntityButton onClick={() => (selected.value = value.cid)}>
        <EdgeSymbol label={value.label} /> {value.label}
      </EntityButton>
    );
  }
  if (Array.isArray(value)) return <Items entries={value.map((one) => ["", one])} within="[]" />;
  const isMap = isOpen(value) && !("/" in value);
  return isMap ? (
    <Items entries={Object.entries(value)} within="{}" />
  ) : (
    <>{typedText(value) ?? lineOf(value)}</>
  );
}

function Items({ entries, within }: { entries: [string, unknown][]; within: string }) {
  return (
    <>
      {within[0]}
      {entries.slice(0, ITEMS_MAX).map(([key, value], i) => (
        <Fragment key={i}>
          {i > 0 && ", "}
          {key && `${quoted(key)}: `}
          <Value value={value} />
        </Fragment>
      ))}
      {entries.length > ITEMS_MAX && ", …"}
      {within[1]}
    </>
  );
}

function PathValue({ path: { nodes, edges } }: { path: Path }) {
  return (
    <>
      {nodes.map((node, i) => (
        <Fragment key={i}>
          {i > 0 && (edges[i - 1]?.target_cid === node.cid ? " → " : " ← ")}
          <NodeButton node={node} />
        </Fragment>
      ))}
    </>
  );
}

function NodeButton({ node }: { node: Node }) {
  const choose = (): void => {
    if (!drawing.value.nodes.has(node.cid))
      extend(drawnDatabase.value, { nodes: [drawable(node) as Node], edges: [] });
    selected.value = node.cid;
  };
  return (
    <EntityButton onClick={choose}>
      <NodeSymbol label={node.labels[0]} size={10} /> {nameOf(node)}
    </EntityButton>
  );
}

function EntityButton({ onClick, children }: { onClick(): void; children: ComponentChildren }) {
  if (useContext(IsPinned)) return <span>{children}</span>;
  return (
    <button type="button" class="node" onClick={onClick}>
      {children}
    </button>
  );
}
