/** Sidebar with the search box, and the labels and types of the editor's database with counts. */

import type { ComponentType } from "preact";
import { pageDatabase } from "../client.js";
import { number } from "../parts.js";
import { nodesStatement, relationshipsStatement } from "../query/examples.js";
import { ask } from "../query/run.js";
import { totalOf } from "./contents.js";
import { EdgeSymbol, NodeSymbol } from "./looks.js";
import { restricted } from "./restricted.js";
import { removeSample, sample } from "./sample.js";
import { SearchBox } from "./search-box.js";
import { usedContents } from "./used-contents.js";

export function Sidebar() {
  const { database, nodeTotal, nodeLabels, edgeLabels } = usedContents.value;
  const isElsewhere = database !== pageDatabase;
  return (
    <nav class="contents" aria-label="What is in the graph">
      <SearchBox />
      <div class="lists">
        {isElsewhere && <h2>In {database}</h2>}
        <Counts
          title="Nodes"
          total={nodeTotal}
          counts={nodeLabels}
          Icon={NodeSymbol}
          statementOf={nodesStatement}
        />
        <Counts
          title="Relationships"
          total={totalOf(edgeLabels)}
          counts={edgeLabels}
          Icon={EdgeSymbol}
          statementOf={relationshipsStatement}
        />
        {!isElsewhere && sample.value.length > 0 && (
          <button type="button" class="link sample" onClick={() => void removeSample()}>
            Remove the sample
          </button>
        )}
      </div>
      {restricted.value.has(database) && (
        <p class="hints">Your roles let you read a part of this graph.</p>
      )}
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
              onClick={() => void ask(statementOf(name), usedContents.peek().database)}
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
