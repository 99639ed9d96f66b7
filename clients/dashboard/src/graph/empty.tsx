/** Empty state of the graph page, with three ways to add data. */

import { useSignal } from "@preact/signals";
import { database } from "../client.js";
import { Command } from "../parts.js";
import { CREATE_EXAMPLE } from "../query/examples.js";
import { openingStatement } from "../query/opening.js";
import { ask } from "../query/run.js";
import { lookAt } from "./looks.js";
import { KNOWS, loadSample, PEOPLE, PROJECTS, WORKS_ON } from "./sample.js";

const IMPORT =
  "kotoba import --nodes Person=people.csv \\\n  --edges KNOWS=knows.csv" +
  (database === undefined ? "" : ` --database ${database}`);

export function Empty() {
  const why = useSignal("");
  const load = async (): Promise<void> => {
    try {
      await loadSample();
      await ask(await openingStatement());
    } catch (error) {
      why.value = error instanceof Error ? error.message : String(error);
    }
  };
  return (
    <div class="empty">
      <h1>The graph is empty</h1>
      <p>The cluster is ready. Three ways to begin:</p>
      <section class="see">
        <div>
          <h2>Try a sample</h2>
          <p>
            People, projects, and who works on what: 8 nodes, 10 relationships. One click removes it
            again.
          </p>
          <button type="button" class="main" onClick={() => void load()}>
            Load the sample
          </button>
          {why.value && (
            <p class="wrong" role="alert">
              {why.value}
            </p>
          )}
        </div>
        <Drawing />
      </section>
      <section>
        <h2>Import files</h2>
        <p>Rows become nodes or relationships, and columns become properties.</p>
        <Command>{IMPORT}</Command>
      </section>
      <section>
        <h2>Write Cypher</h2>
        <p>Run a statement in the editor above, or from your program.</p>
        <Command>{CREATE_EXAMPLE.statement}</Command>
      </section>
    </div>
  );
}

function Drawing() {
  const places = new Map<string, readonly [number, number]>(
    Object.entries({ ...PEOPLE, ...PROJECTS }),
  );
  const line = ([source, target]: readonly [string, string], isDashed: boolean) => {
    const [x1 = 0, y1 = 0] = places.get(source) ?? [];
    const [x2 = 0, y2 = 0] = places.get(target) ?? [];
    return (
      <line
        key={source + target}
        x1={x1}
        y1={y1}
        x2={x2}
        y2={y2}
        stroke-dasharray={isDashed ? "2 2.5" : undefined}
      />
    );
  };
  return (
    <svg viewBox="0 0 330 240" aria-hidden="true">
      <g class="lines">
        {WORKS_ON.map((pair) => line(pair, false))}
        {KNOWS.map((pair) => line(pair, true))}
      </g>
      {[...places].map(([name, [x, y]]) => {
        const { colour, path } = lookAt(name in PEOPLE ? 0 : 1);
        const isBelow = y > 150;
        return (
          <g key={name} transform={`translate(${x} ${y})`}>
            <path d={path} fill={colour} transform="translate(-6 -6)" />
            <text
              y={name in PROJECTS ? 4 : isBelow ? 20 : -11}
              x={name in PROJECTS ? 12 : 0}
              text-anchor={name in PROJECTS ? "start" : "middle"}
            >
              {name}
            </text>
          </g>
        );
      })}
    </svg>
  );
}
