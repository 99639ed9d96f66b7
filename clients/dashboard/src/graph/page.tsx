/** Graph page: label sidebar, query box, result and selection panel. */

import { useEffect } from "preact/hooks";
import { ClusterPanel, isPanelOpen } from "../cluster/panel.js";
import { shown } from "../cluster/shown.js";
import { Now } from "../now/now.js";
import { number } from "../parts.js";
import { Picture } from "../picture/picture.js";
import { answer, table, view, written } from "./asking.js";
import { Contents } from "./contents-column.js";
import { isEmpty, nodeLabels } from "./contents.js";
import { CypherTable, Plan } from "./cypher-table.js";
import { changesOf } from "./cypher.js";
import { drawing, DRAWN_MAX, selected, selectedEntity } from "./drawing.js";
import { Empty } from "./empty.js";
import { textOf } from "./json.js";
import { AnswerBar, QueryBox } from "./query-box.js";
import { askForNodes } from "./questions.js";
import { Hints, Selection } from "./selection.js";
import { Table } from "./table.js";

export function GraphPage() {
  useEffect(clearByEscape, []);
  const entity = selectedEntity.value;
  const isBlank = isEmpty.value && drawing.value.nodes.size === 0 && table.value === undefined;
  const hasSelection = isPanelOpen() || entity !== undefined;
  const hasPanel = hasSelection || !isBlank;
  return (
    <div class={`graph ${hasPanel ? "with-panel" : ""} ${hasSelection ? "has-selection" : ""}`}>
      <Contents />
      <div class="work">
        <QueryBox />
        {isBlank ? <Empty /> : <AnswerPart />}
      </div>
      {isPanelOpen() ? (
        <ClusterPanel />
      ) : entity ? (
        <Selection key={entity.cid} entity={entity} />
      ) : (
        !isBlank && <Hints />
      )}
      <Now />
    </div>
  );
}

function clearByEscape(): () => void {
  const press = ({ key, target }: KeyboardEvent): void => {
    const isBusy =
      target instanceof Element && target.closest("input, textarea, select, .menu[open]");
    if (key === "Escape" && !isBusy) shown.value = selected.value = undefined;
  };
  document.addEventListener("keydown", press);
  return () => document.removeEventListener("keydown", press);
}

function AnswerPart() {
  const stated = table.value;
  const rows = stated ?? answer.value?.rows;
  const isNothing = rows?.length === 0 && view.value !== "json" && view.value !== "plan";
  return (
    <>
      <AnswerBar />
      <div class="answer">
        {isNothing && <Nothing />}
        {!isNothing &&
          view.value === "table" &&
          (stated ? <CypherTable table={stated} /> : <Table />)}
        {view.value === "plan" && stated?.plan && <Plan plan={stated.plan} />}
        {view.value === "json" && rows && (
          <pre class="json" tabIndex={0} aria-label="The result as JSON">
            {textOf(rows)}
          </pre>
        )}
        {/* Stays mounted behind the other views, to preserve the layout. */}
        <div class="holder" hidden={isNothing || view.value !== "picture"}>
          <Picture />
        </div>
        <Summary />
      </div>
    </>
  );
}

function Summary() {
  const { nodes, edges } = drawing.value;
  const shown = table.value ?? answer.value;
  const total = (table.value ?? answer.value?.rows)?.length ?? 0;
  const changes = table.value && changesOf(table.value);
  return (
    <p class="summary" role="status">
      {written.value ? "Written. " : changes ? `${changes}. ` : ""}
      {view.value === "picture"
        ? `${number(nodes.size)} ${total > DRAWN_MAX ? `of ${number(total)} ` : ""}nodes, ${number(edges.size)} edges`
        : `${number(total)} ${total === 1 ? "row" : "rows"}`}
      {shown && (
        <span title={`${number(shown.statistics.scanned)} entries scanned`}>
          {" "}
          · {shown.statistics.elapsed_ms.toFixed(1)} ms
        </span>
      )}
    </p>
  );
}

function Nothing() {
  if (table.value?.columns.length === 0) {
    return (
      <div class="nothing">
        <h2>Done</h2>
        <p>{changesOf(table.value) || "Nothing was changed"}.</p>
      </div>
    );
  }
  const query = answer.value?.query;
  const labels = query && "labels" in query ? (query.labels ?? []) : [];
  const [label] = labels;
  const count = nodeLabels.value?.find(([name]) => name === label)?.[1] ?? 0;
  return (
    <div class="nothing">
      <h2>Nothing matches</h2>
      {label !== undefined && (
        <p>
          {count
            ? `${number(count)} nodes have the label ${label}. None of them matches.`
            : `No node has the label ${label}.`}
        </p>
      )}
      {query?.kind === "shortest_path" && (
        <p>There is no path between them in this direction and within this depth.</p>
      )}
      {label !== undefined && count > 0 && (
        <button type="button" onClick={() => void askForNodes(label)}>
          Show some of {label}
        </button>
      )}
    </div>
  );
}
