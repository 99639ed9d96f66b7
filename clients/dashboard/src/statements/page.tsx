/** Statements page: where the database's time goes, and which indexes would save some of it. */

import { useSignal } from "@preact/signals";
import { KotobaError, type StatementStatistics } from "kotoba-client";
import { useEffect, useRef } from "preact/hooks";
import { pageClient, pageDatabase } from "../client.js";
import { isAdmin } from "../cluster/live.js";
import { Confirm, count, number } from "../parts.js";
import { poll } from "../poll.js";
import { MissingIndexes } from "./advice.js";
import { timeText } from "./columns.js";
import { isOwn } from "./own.js";
import { StatementTable } from "./table.js";

const EVERY_MS = 3_000;

export function StatementsPage() {
  const known = useSignal<StatementStatistics | undefined>(undefined);
  const error = useSignal("");
  const notReset = useSignal<readonly string[]>([]);
  const isResetting = useSignal(false);
  const showsOwn = useSignal(false);
  const requests = useRef(0);
  const refresh = async (): Promise<void> => {
    const request = ++requests.current;
    try {
      const statistics = await pageClient.statementStatistics();
      if (request !== requests.current) return; // it may be from before a reset
      known.value = statistics;
      error.value = "";
    } catch (cause) {
      if (!(cause instanceof KotobaError)) throw cause;
      error.value = cause.message;
    }
  };
  const reset = async (): Promise<void> => {
    notReset.value = (await pageClient.resetStatementStatistics()).unreachable;
    await refresh();
    isResetting.value = false;
  };
  useEffect(() => poll(refresh, EVERY_MS), []);
  const { statements: all = [], advice = [], unreachable = [] } = known.value ?? {};
  const statements = all.filter((summary) => showsOwn.value || !isOwn(summary));
  return (
    <div class="statements">
      <header>
        <div>
          <h2>
            {isAdmin.value ? "Statements" : "Your statements"} in {pageDatabase}
          </h2>
          {known.value && statements.length > 0 && <p class="quiet">{totalsOf(known.value)}</p>}
        </div>
        <div class="buttons">
          <label>
            <input
              type="checkbox"
              checked={showsOwn.value}
              onChange={(event) => (showsOwn.value = event.currentTarget.checked)}
            />
            Show the dashboard's own ({number(all.filter(isOwn).length)})
          </label>
          <button type="button" onClick={() => (isResetting.value = true)}>
            Reset…
          </button>
        </div>
      </header>
      {isResetting.value && (
        <Confirm
          title={`Reset the statistics of ${pageDatabase}?`}
          text={`All servers forget the figures and the advice of ${isAdmin.value ? "every client's" : "your"} statements.`}
          action="Reset"
          onConfirm={reset}
          onCancel={() => (isResetting.value = false)}
        />
      )}
      {error.value && <p class="wrong">{error.value}</p>}
      {unreachable.length > 0 && (
        <p class="wrong">
          No response from {unreachable.join(", ")}. The figures may be incomplete.
        </p>
      )}
      {notReset.value.length > 0 && (
        <p class="wrong">The reset did not reach {notReset.value.join(", ")}.</p>
      )}
      {advice.length > 0 && <MissingIndexes advice={advice} />}
      {statements.length > 0 ? (
        <StatementTable statements={statements} />
      ) : (
        known.value && <NoStatements />
      )}
    </div>
  );
}

function totalsOf({ statements, statement_count, total_ms }: StatementStatistics): string {
  const listed =
    statements.length < statement_count
      ? ` The ${number(statements.length)} with the most time are listed.`
      : "";
  return `${count(statement_count, "distinct statement")} took ${timeText(total_ms)} since the servers started or the last reset.${listed}`;
}

function NoStatements() {
  return (
    <div class="nothing">
      <h2>No statements yet</h2>
      <p>
        Run your application, or a <a href="#graph">query</a>. Each Cypher statement then appears
        here with its time, the rows that it read, and any index that it lacks.
      </p>
    </div>
  );
}
