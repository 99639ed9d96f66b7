/** The sortable table of statement statistics. A row opens to show the statement's last plan. */

import { signal, useSignal } from "@preact/signals";
import type { StatementSummary } from "kotoba-client";
import { DownIcon } from "../icons.js";
import { Plan } from "../query/plan.js";
import { Proposal } from "./advice.js";
import { type Measure, MEASURES, TOTAL_TIME } from "./columns.js";

/** Without a measure, the table is sorted by the statements' text. */
const order = signal<{ measure: Measure | undefined; isDescending: boolean }>({
  measure: TOTAL_TIME,
  isDescending: true,
});

export function StatementTable({ statements }: { statements: readonly StatementSummary[] }) {
  const { measure, isDescending } = order.value;
  const compare = (a: StatementSummary, b: StatementSummary): number =>
    measure ? measure.valueIn(a) - measure.valueIn(b) : a.statement.localeCompare(b.statement);
  const sorted = [...statements].sort((a, b) => (isDescending ? compare(b, a) : compare(a, b)));
  return (
    <div class="table" role="region" aria-label="Statement statistics">
      <table>
        <thead>
          <tr>
            <Heading />
            {MEASURES.map((measure) => (
              <Heading key={measure.title} measure={measure} />
            ))}
          </tr>
        </thead>
        <tbody>
          {sorted.map((summary) => (
            <Row key={summary.statement} summary={summary} />
          ))}
        </tbody>
      </table>
    </div>
  );
}

function Heading({ measure }: { measure?: Measure }) {
  const isSorted = order.value.measure === measure;
  const { isDescending } = order.value;
  const sort = (): void => {
    order.value = { measure, isDescending: isSorted ? !isDescending : measure !== undefined };
  };
  return (
    <th
      scope="col"
      class={measure ? "number" : ""}
      aria-sort={isSorted ? (isDescending ? "descending" : "ascending") : undefined}
    >
      <button type="button" class="bare" onClick={sort}>
        {measure?.title ?? "Statement"}
        {isSorted && <DownIcon />}
      </button>
    </th>
  );
}

function Row({ summary }: { summary: StatementSummary }) {
  const { statement, advice, plan, last_run_at } = summary;
  const isOpen = useSignal(false);
  return (
    <>
      <tr>
        <th scope="row">
          <button
            type="button"
            class="bare statement"
            title="Show the last plan"
            aria-expanded={isOpen.value}
            onClick={() => (isOpen.value = !isOpen.value)}
          >
            <DownIcon />
            <code>{statement}</code>
          </button>
          {advice.map((command) => (
            <Proposal key={command} command={command} />
          ))}
        </th>
        {MEASURES.map(({ title, valueIn, format }) => (
          <td key={title} class="number">
            {format(valueIn(summary))}
          </td>
        ))}
      </tr>
      {isOpen.value && (
        <tr>
          <td colSpan={MEASURES.length + 1}>
            Last run at{" "}
            <time dateTime={last_run_at}>{new Date(last_run_at).toLocaleString("sv")}</time>
            {plan ? (
              <Plan plan={plan} label={`The last plan of ${statement}`} />
            ) : (
              ", without a plan."
            )}
          </td>
        </tr>
      )}
    </>
  );
}
