/** Index advice. A command is only ever put into the editor: the user decides whether to run it. */

import type { IndexAdvice } from "kotoba-client";
import { count } from "../parts.js";
import { propose } from "../query/run.js";
import { timeText } from "./columns.js";

export function MissingIndexes({ advice }: { advice: readonly IndexAdvice[] }) {
  return (
    <section class="advice" aria-label="Missing indexes">
      <h3>Missing indexes</h3>
      <ol>
        {advice.map(({ command, index, saved_rows, saved_ms, statements, merge_calls }) => (
          <li key={command}>
            <b>{index}</b>{" "}
            <span class="quiet">
              {merge_calls
                ? `as a unique key would have sped up ${count(merge_calls, "call")} of MERGE`
                : `would have saved ${count(saved_rows, "row")} read and about ${timeText(saved_ms)}`}
              , in {count(statements, "statement")}
            </span>
            <Proposal command={command} />
          </li>
        ))}
      </ol>
    </section>
  );
}

export function Proposal({ command }: { command: string }) {
  return (
    <button
      type="button"
      class="link proposal"
      title="Put into the editor, without running it"
      onClick={() => propose(command)}
    >
      <code>{command}</code>
    </button>
  );
}
