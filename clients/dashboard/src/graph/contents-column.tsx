/** Sidebar with labels, their counts, and indexes. Clicking a label shows a sample. */

import type { Index } from "kotoba-client";
import { number } from "../parts.js";
import { edgeLabels, edgeTotal, indexes, nodeLabels, nodeTotal } from "./contents.js";
import { Find } from "./find.js";
import { EdgeSymbol, NodeSymbol } from "./looks.js";
import { removeSample, sample } from "./sample.js";
import { askForEdges, askForNodes } from "./questions.js";

export function Contents() {
  return (
    <nav class="contents" aria-label="What is in the graph">
      <Find />
      <section>
        <h2>
          Nodes <span>{number(nodeTotal.value)}</span>
        </h2>
        {nodeLabels.value?.length === 0 && (
          <p class="quiet">Labels appear here with their counts.</p>
        )}
        <ul>
          {nodeLabels.value?.map(([label, count]) => (
            <li key={label}>
              <button
                type="button"
                title={`Show some of ${label}`}
                onClick={() => void askForNodes(label)}
              >
                <NodeSymbol label={label} />
                <span class="name">{label}</span> <span class="count">{number(count)}</span>
              </button>
            </li>
          ))}
        </ul>
      </section>
      <section>
        <h2>
          Edges <span>{number(edgeTotal.value)}</span>
        </h2>
        {edgeLabels.value?.length === 0 && <p class="quiet">So do the types of edges.</p>}
        <ul>
          {edgeLabels.value?.map(([label, count]) => (
            <li key={label}>
              <button
                type="button"
                title={`Show some of ${label}`}
                onClick={() => void askForEdges(label)}
              >
                <EdgeSymbol label={label} />
                <span class="name">{label}</span> <span class="count">{number(count)}</span>
              </button>
            </li>
          ))}
        </ul>
      </section>
      {indexes.value.length > 0 && (
        <section class="indexes">
          <h2>
            Indexes <span>{indexes.value.length}</span>
          </h2>
          <ul>
            {indexes.value.map((index) => (
              <li key={`${index.name}.${index.label}.${index.properties.join()}.${index.unique}`}>
                <span class="name">
                  {index.label ? `${index.label}.${index.properties.join(", ")}` : index.name}
                </span>
                <span class="count">{stateOf(index)}</span>
              </li>
            ))}
          </ul>
        </section>
      )}
      {sample.value.length > 0 && (
        <button type="button" class="link sample" onClick={() => void removeSample()}>
          Remove the sample
        </button>
      )}
    </nav>
  );
}

function stateOf({ state, unique, population_percent }: Index): string {
  if (state === "building") return `${Math.floor(population_percent ?? 0)} %`;
  return state === "ready" && unique ? "unique" : state;
}
