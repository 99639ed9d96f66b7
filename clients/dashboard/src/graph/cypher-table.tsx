/** Result table and query plan of a Cypher statement. */

import { useSignal } from "@preact/signals";
import { isEdge, isNode, isPath, type Path, type PlanStep, type Table } from "kotoba-client";
import { Fragment } from "preact";
import { useEffect } from "preact/hooks";
import { number } from "../parts.js";
import { quoted } from "./cypher.js";
import { selected } from "./drawing.js";
import { lineOf, typedText } from "./json.js";
import { EdgeSymbol } from "./looks.js";
import { More, NodeButton, ROWS } from "./table.js";

/** The maximum number of list items in a cell. The JSON view shows all of them. */
const ITEMS_MAX = 20;

export function CypherTable({ table }: { table: Table }) {
  const room = useSignal(ROWS);
  useEffect(() => {
    room.value = ROWS;
  }, [table]);
  const rows = table.slice(0, room.value);
  const classOf = (column: string): string =>
    rows.some((row) => typeof row[column] === "number") ? "number" : "";
  const classes = table.columns.map(classOf);
  return (
    <div class="table" tabIndex={0} role="region" aria-label="The result as a table">
      <table class="rows">
        <thead>
          <tr>
            {table.columns.map((column, i) => (
              <th scope="col" key={column} class={classes[i]}>
                {column}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row, place) => (
            <tr key={place}>
              {table.columns.map((column, i) => (
                <td key={column} class={classes[i]}>
                  {typeof row[column] === "string" ? row[column] : <Shown value={row[column]} />}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
      {table.length > rows.length ? (
        <More shown={rows.length} onMore={async () => void (room.value += ROWS)} />
      ) : (
        table.truncated && <p class="quiet">The result was truncated.</p>
      )}
    </div>
  );
}

function Shown({ value }: { value: unknown }) {
  if (isNode(value)) return <NodeButton node={value} />;
  if (isPath(value)) return <Walk path={value} />;
  if (isEdge(value)) {
    return (
      <button type="button" class="node" onClick={() => (selected.value = value.cid)}>
        <EdgeSymbol label={value.label} /> {value.label}
      </button>
    );
  }
  if (Array.isArray(value)) return <Items entries={value.map((one) => ["", one])} within="[]" />;
  const isMap =
    typeof value === "object" && value && !(value instanceof Uint8Array || "/" in value);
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
          <Shown value={value} />
        </Fragment>
      ))}
      {entries.length > ITEMS_MAX && ", …"}
      {within[1]}
    </>
  );
}

function Walk({ path: { nodes, edges } }: { path: Path }) {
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

/** The plan tree. Rows flow upwards, and line thickness reflects the row count. */
export function Plan({ plan }: { plan: PlanStep }) {
  return (
    <div class="plan" tabIndex={0} role="region" aria-label="The plan">
      <Step step={plan} />
    </div>
  );
}

function Step({ step }: { step: PlanStep }) {
  return (
    <div class="step">
      <div class="operator">
        <b>{step.name}</b>
        {step.details && <code>{step.details}</code>}
        <span>{measuresOf(step)}</span>
      </div>
      {step.children.length > 0 && (
        <ul>
          {step.children.map((child, i) => (
            <li key={i} style={{ "--flow": `${thicknessOf(child)}px` }}>
              <Step step={child} />
            </li>
          ))}
        </ul>
      )}
    </div>
  );
}

function measuresOf({ rows, estimated_rows, scanned, time_ms }: PlanStep): string {
  return [
    rows !== null && `${number(rows)} ${rows === 1 ? "row" : "rows"}`,
    estimated_rows !== null && `${number(Math.round(estimated_rows))} estimated`,
    scanned && `${number(scanned)} read`,
    typeof time_ms === "number" && `${time_ms.toFixed(2)} ms`,
  ]
    .filter(Boolean)
    .join(" · ");
}

function thicknessOf({ rows, estimated_rows }: PlanStep): number {
  return Math.min(16, Math.round(1 + 2 * Math.log10(1 + (rows ?? estimated_rows ?? 0))));
}
