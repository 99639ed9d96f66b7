/** Sidebar with the search box, and the labels and relationship types with their counts. */

import type { ComponentType } from "preact";
import { number } from "../parts.js";
import { nodesStatement, relationshipsStatement } from "../query/examples.js";
import { ask } from "../query/run.js";
import { edgeLabels, edgeTotal, nodeLabels, nodeTotal } from "./contents.js";
import { EdgeSymbol, NodeSymbol } from "./looks.js";
import { removeSample, sample } from "./sample.js";
import { SearchBox } from "./search-box.js";

export function Sidebar() {
  return (
    <nav class="contents" aria-label="What is in the graph">
      <SearchBox />
      <div class="lists">
        <Counts
          title="Nodes"
          total={nodeTotal.value}
          counts={nodeLabels.value}
          Icon={NodeSymbol}
          statementOf={nodesStatement}
        />
        <Counts
          title="Relationships"
          total={edgeTotal.value}
          counts={edgeLabels.value}
          Icon={EdgeSymbol}
          statementOf={relationshipsStatement}
        />
        {sample.value.length > 0 && (
          <button type="button" class="link sample" onClick={() => void removeSample()}>
            Remove the sample
          </button>
        )}
      </div>
      <p class="hints">Click a node to inspect it. Double-click to add its neighbours.</p>
    </nav>
  );
}

function Counts({
  title,
  total,
  counts,
  Icon,
  statementOf,
}: {
  title: string;
  total: number | undefined;
  counts: readonly (readonly [string, number])[] | undefined;
  Icon: ComponentType<{ label: string }>;
  statementOf: (name: string) => string;
}) {
  return (
    <section>
      <h2>
        {title} <span>{number(total)}</span>
      </h2>
      <ul>
        {counts?.map(([name, count]) => (
          <li key={name}>
            <button
              type="button"
              title={statementOf(name)}
              onClick={() => void ask(statementOf(name))}
            >
              <Icon label={name} />
              <span class="name">{name}</span> <span class="count">{number(count)}</span>
            </button>
          </li>
        ))}
      </ul>
    </section>
  );
}
