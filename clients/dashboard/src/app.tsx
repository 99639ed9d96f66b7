/** Application shell: navigation, the health banner and the pages. */

import { ActivityPage } from "./activity/page.js";
import { Band } from "./cluster/band.js";
import { madeKey } from "./cluster/keys.js";
import { cluster, isAdmin, refusal } from "./cluster/live.js";
import { ClusterActions, ClusterPage } from "./cluster/page.js";
import { ClusterPanel } from "./cluster/panel.js";
import { Complaint } from "./complaint.js";
import { DatabaseSelector, isDatabaseMissing, MissingDatabase } from "./databases.js";
import { Logo } from "./icons.js";
import { QueryPage } from "./query/page.js";
import { page, PAGES } from "./route.js";
import { SchemaPage } from "./schema/page.js";
import { SignIn, SignOut } from "./sign-in.js";
import { StatementsPage } from "./statements/page.js";

const CONTENTS = {
  graph: QueryPage,
  schema: SchemaPage,
  statements: StatementsPage,
  activity: ActivityPage,
  cluster: ClusterPage,
};

export function App() {
  if (refusal.value && madeKey.value === undefined) return <SignIn />;
  return (
    <>
      <header class="top">
        <a class="brand" href="#graph">
          <Logo /> kotoba
        </a>
        <DatabaseSelector />
        <nav aria-label="Pages">
          {Object.entries(PAGES).map(([name, title]) => (
            <a key={name} href={`#${name}`} aria-current={name === page.value ? "page" : undefined}>
              {title}
            </a>
          ))}
        </nav>
        <div class="side">
          {cluster.value && (
            <span>
              connected to <b>{cluster.value.status.node_id}</b>
            </span>
          )}
          <SignOut />
          <a href="docs">API</a>
        </div>
      </header>
      {isDatabaseMissing.value ? <MissingDatabase /> : <Page />}
    </>
  );
}

function Page() {
  const isCluster = page.value === "cluster";
  const Content = CONTENTS[page.value];
  return (
    <>
      <Band>{isCluster && isAdmin.value ? <ClusterActions /> : undefined}</Band>
      <main class={`at-${page.value}`}>
        <Content />
        {page.value !== "graph" && <ClusterPanel />}
      </main>
      <Complaint />
    </>
  );
}
