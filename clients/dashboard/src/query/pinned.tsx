/** An earlier result, shown beside the current one for comparison. It is never updated. */

import { CloseIcon } from "../icons.js";
import { count } from "../parts.js";
import { Plan } from "./plan.js";
import { costOf, type Result } from "./result.js";
import { pinned, view } from "./state.js";
import { Table } from "./table.js";

export function Pinned({ result }: { result: Result }) {
  const { statement, database, columns, rows, changes, truncated, plan } = result;
  const facts = [changes, count(rows.length, "row"), truncated && "truncated", costOf(result)];
  return (
    <section class="pinned" aria-label="Pinned result">
      <header>
        <h2>Pinned from {database}</h2>
        <button
          type="button"
          class="bare"
          aria-label="Unpin"
          onClick={() => (pinned.value = undefined)}
        >
          <CloseIcon />
        </button>
      </header>
      <code title={statement}>{statement}</code>
      {plan && (view.value === "plan" || !columns.length || !rows.length) ? (
        <Plan plan={plan} label="The pinned plan" />
      ) : (
        <Table result={result} isPinned />
      )}
      <p>{facts.filter(Boolean).join(" · ")}</p>
    </section>
  );
}
