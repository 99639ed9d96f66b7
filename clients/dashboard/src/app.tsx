/** Application shell: navigation, the health banner and the two pages. */

import { signal } from "@preact/signals";
import { Band } from "./cluster/band.js";
import { madeKey } from "./cluster/keys.js";
import { cluster, isAdmin, wantsKey } from "./cluster/live.js";
import { ClusterActions, ClusterPage } from "./cluster/page.js";
import { Complaint } from "./complaint.js";
import { GraphPage } from "./graph/page.js";
import { Logo } from "./icons.js";
import { SignIn, SignOut } from "./sign-in.js";

/** The URL fragment, which selects the page. */
const place = signal(location.hash);
addEventListener("hashchange", () => (place.value = location.hash));

export function App() {
  if (wantsKey.value && madeKey.value === undefined) return <SignIn />;
  const isCluster = place.value === "#cluster";
  return (
    <>
      <header class="top">
        <a class="brand" href="#graph">
          <Logo /> kotoba
        </a>
        <nav aria-label="Pages">
          <a href="#graph" aria-current={isCluster ? undefined : "page"}>
            Graph
          </a>
          <a href="#cluster" aria-current={isCluster ? "page" : undefined}>
            Cluster
          </a>
        </nav>
        <div class="side">
          {cluster.value && (
            <span>
              seen by <b>{cluster.value.status.node_id}</b>
            </span>
          )}
          <SignOut />
          <a href="docs">API</a>
        </div>
      </header>
      <Band>{isCluster && isAdmin.value ? <ClusterActions /> : undefined}</Band>
      <main>{isCluster ? <ClusterPage /> : <GraphPage />}</main>
      <Complaint />
    </>
  );
}
