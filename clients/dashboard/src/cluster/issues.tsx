/** Issues panel: the problems that the cluster reports, and their remedies. */

import type { Issue } from "kotoba-client";
import { WarningIcon } from "../icons.js";
import { Command, Panel, count } from "../parts.js";
import { issues } from "./live.js";
import { shown } from "./shown.js";
import { sentence } from "./verdict.js";

export function IssuesPanel() {
  const found = issues.value;
  return (
    <Panel
      label="Issues"
      symbol={found.length > 0 && <WarningIcon size={18} />}
      title="What to do"
      text={
        found.length
          ? `${count(found.length, "issue")}, most severe first`
          : "All issues are resolved."
      }
      onClose={() => (shown.value = undefined)}
    >
      <Issues issues={found} />
    </Panel>
  );
}

export function Issues({ issues }: { issues: readonly Issue[] }) {
  return (
    <ul class="issues">
      {issues.map(({ code, nodes, summary, action, command }) => (
        <li key={`${code} ${nodes.join()}`}>
          <h3>{sentence(summary)}</h3>
          <p>{sentence(action)}</p>
          <Command>{command}</Command>
        </li>
      ))}
    </ul>
  );
}
