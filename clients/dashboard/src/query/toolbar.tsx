/** The bar above a result: views, the choice of statement, downloads, examples and history. */

import { download } from "../download.js";
import { drawing } from "../graph/drawing.js";
import { Menu } from "../parts.js";
import { CaptionMenu } from "../picture/caption-menu.js";
import { downloadPicture } from "../picture/picture.js";
import { StyleMenu } from "../picture/style-menu.js";
import { csvOf } from "./csv.js";
import { type Example, examples } from "./examples.js";
import { forgetHistory, history } from "./history.js";
import { ask, chooseView, show } from "./run.js";
import { SavedMenu } from "./saved-menu.js";
import { load, pinned, result, results, type View, view } from "./state.js";

const STATEMENT_CHARACTERS_MAX = 80;

export function Toolbar() {
  const shown = result.value;
  const views: readonly (readonly [View, string, unknown])[] = [
    ["graph", "Graph", view.value === "graph" || drawing.value.nodes.size],
    ["table", "Table", true],
    ["plan", "Plan", shown?.plan],
    ["json", "JSON", true],
  ];
  return (
    <div class="answer-bar">
      <div class="views" role="group" aria-label="Show the result as">
        {views
          .filter(([, , isOffered]) => isOffered)
          .map(([name, title]) => (
            <button
              key={name}
              type="button"
              aria-pressed={view.value === name}
              onClick={() => chooseView(name)}
            >
              {title}
            </button>
          ))}
      </div>
      {results.value.length > 1 && <StatementChoice />}
      <div class="menus">
        {shown && (
          <button
            type="button"
            class="bare"
            title="Keep this result beside the next ones"
            aria-pressed={pinned.value === shown}
            onClick={() => (pinned.value = pinned.value === shown ? undefined : shown)}
          >
            Pin
          </button>
        )}
        {view.value === "graph" && <StyleMenu />}
        {view.value === "graph" && <CaptionMenu />}
        <Downloads />
        <Menu title="Examples">
          {examples.value.map((example) => (
            <button key={example.title} type="button" class="example" onClick={() => take(example)}>
              {example.title} <code>{example.statement}</code>
            </button>
          ))}
        </Menu>
        <SavedMenu />
        <History />
      </div>
    </div>
  );
}

function StatementChoice() {
  const all = results.value;
  return (
    <select
      aria-label="Statement whose result is shown"
      onChange={({ currentTarget }) => {
        const chosen = all[currentTarget.selectedIndex];
        if (chosen) void show(chosen);
      }}
    >
      {all.map((one, i) => (
        <option key={i} selected={one === result.value}>
          {i + 1}. {one.statement.slice(0, STATEMENT_CHARACTERS_MAX)}
        </option>
      ))}
    </select>
  );
}

function Downloads() {
  const shown = result.value;
  const saveCsv = (): void =>
    shown && download("result.csv", new Blob([csvOf(shown)], { type: "text/csv" }));
  return (
    <Menu title="Download" isNarrow>
      <button type="button" disabled={!shown?.columns.length} onClick={saveCsv}>
        Table as CSV
      </button>
      <button type="button" disabled={!drawing.value.nodes.size} onClick={downloadPicture}>
        Graph as PNG
      </button>
    </Menu>
  );
}

function take({ statement, writes }: Example): void {
  if (writes) load(statement);
  else void ask(statement);
}

/** An entry is loaded but not run, because it may write. */
function History() {
  return (
    <Menu title="History">
      {history.value.map((query) => (
        <button key={query} type="button" title={query} onClick={() => load(query)}>
          <code>{query}</code>
        </button>
      ))}
      {history.value.length ? (
        <button type="button" class="quiet" onClick={forgetHistory}>
          Clear the history
        </button>
      ) : (
        <p class="quiet">Queries that you run appear here.</p>
      )}
    </Menu>
  );
}
