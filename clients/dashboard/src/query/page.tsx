/** Query page: sidebar, editor, result and selection panel. */

import { useEffect, useMemo } from "preact/hooks";
import { pageDatabase } from "../client.js";
import { ClusterPanel, isPanelOpen } from "../cluster/panel.js";
import { shown } from "../cluster/shown.js";
import { isEmpty } from "../graph/contents.js";
import { drawing, DRAWN_MAX, drawnDatabase, selected, selectedEntity } from "../graph/drawing.js";
import { Empty } from "../graph/empty.js";
import { expand } from "../graph/explore.js";
import { textOf } from "../graph/json.js";
import { restricted } from "../graph/restricted.js";
import { Selection } from "../graph/selection.js";
import { Sidebar } from "../graph/sidebar.js";
import { count, isTyping } from "../parts.js";
import { encoding } from "../picture/encoding.js";
import { Picture } from "../picture/picture.js";
import { Pinned } from "./pinned.js";
import { Plan } from "./plan.js";
import { QueryBox } from "./query-box.js";
import { costOf, isGraph, type Result } from "./result.js";
import { editorDatabase, pinned, result, view } from "./state.js";
import { Table } from "./table.js";
import { Toolbar } from "./toolbar.js";

export function QueryPage() {
  useEffect(clearByEscape, []);
  const entity = selectedEntity.value;
  const isBlank =
    isEmpty.value &&
    !restricted.value.has(pageDatabase) &&
    !pinned.value &&
    editorDatabase.value === pageDatabase &&
    !drawing.value.nodes.size &&
    (!result.value || isGraph(result.value));
  return (
    <div class={`graph ${isPanelOpen() || entity ? "with-panel" : ""}`}>
      <Sidebar />
      <div class="work">
        <QueryBox />
        {isBlank ? <Empty /> : <Answer />}
      </div>
      {isPanelOpen() ? <ClusterPanel /> : entity && <Selection key={entity.cid} entity={entity} />}
    </div>
  );
}

function clearByEscape(): () => void {
  const press = (event: KeyboardEvent): void => {
    const isBusy = isTyping(event) || document.querySelector(".menu[open]");
    if (event.key === "Escape" && !isBusy) shown.value = selected.value = undefined;
  };
  document.addEventListener("keydown", press, true);
  return () => document.removeEventListener("keydown", press, true);
}

function Answer() {
  const current = result.value;
  return (
    <>
      <Toolbar />
      <div class="answers">
        {pinned.value && <Pinned result={pinned.value} />}
        <div class="answer">
          {view.value === "table" &&
            current &&
            (current.rows.length ? <Table result={current} /> : <NoRows result={current} />)}
          {view.value === "plan" && current?.plan && <Plan plan={current.plan} />}
          {view.value === "json" && current && <Json result={current} />}
          <Picture
            drawing={drawing}
            encoding={encoding}
            selected={selected}
            onExpand={(cid) => void expand(cid)}
            isHidden={view.value !== "graph"}
          />
          <Summary />
        </div>
      </div>
    </>
  );
}

function Json({ result: { rows } }: { result: Result }) {
  return (
    <pre class="json" tabIndex={0} aria-label="The result as JSON">
      {useMemo(() => textOf(rows), [rows])}
    </pre>
  );
}

function Summary() {
  const { nodes, edges } = drawing.value;
  const { changes, rows = [], truncated } = result.value ?? {};
  const cost = result.value && costOf(result.value);
  const size =
    view.value === "graph"
      ? `${count(nodes.size, "node")}${nodes.size === DRAWN_MAX ? " (the most that are drawn)" : ""}, ${count(edges.size, "relationship")}`
      : count(rows.length, "row");
  return (
    <p class="summary" role="status">
      {[drawnDatabase.value, editorDatabase.value].some((name) => name !== pageDatabase) && (
        <b>In {drawnDatabase.value}: </b>
      )}
      {changes && `${changes}. `}
      {size}
      {truncated && <b> · The result was truncated</b>}
      {cost && ` · ${cost}`}
    </p>
  );
}

function NoRows({ result: { columns, changes } }: { result: Result }) {
  return (
    <div class="nothing">
      <h2>{columns.length && !changes ? "No rows" : "Done"}</h2>
      {(changes || !columns.length) && <p>{changes || "Nothing was changed"}.</p>}
    </div>
  );
}
