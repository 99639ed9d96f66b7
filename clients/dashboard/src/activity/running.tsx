/** The statements that are running on any server, each with a button that terminates it. */

import { useSignal } from "@preact/signals";
import {
  KotobaError,
  NotFound,
  type RunningTransaction,
  type RunningTransactions,
} from "kotoba-client";
import { useEffect } from "preact/hooks";
import { client } from "../client.js";
import { number } from "../parts.js";
import { poll } from "../poll.js";

const EVERY_MS = 1_000;
const COLUMNS = ["Statement", "Server", "Client", "Isolation", "State"];
const MEASURES = ["Time", "Waited", "Locks", "Read", "Changes"];

export function Running() {
  const listed = useSignal<RunningTransactions | undefined>(undefined);
  const error = useSignal("");
  const outcome = useSignal("");
  useEffect(
    () =>
      poll(async () => {
        try {
          listed.value = await client.runningTransactions();
          error.value = "";
        } catch (cause) {
          if (!(cause instanceof KotobaError)) throw cause;
          error.value = cause.message;
        }
      }, EVERY_MS),
    [],
  );
  const stop = async (id: string): Promise<void> => {
    try {
      outcome.value = (await client.terminateTransaction(id)).message;
    } catch (cause) {
      if (!(cause instanceof NotFound)) throw cause;
      outcome.value = "The transaction has already ended.";
    }
  };
  const { transactions = [], unreachable = [] } = listed.value ?? {};
  return (
    <section class="running" aria-label="Running statements">
      <h2>
        Running statements <span role="status">{outcome.value}</span>
      </h2>
      {error.value && <p class="wrong">{error.value}</p>}
      {unreachable.length > 0 && (
        <p class="wrong">No response from {unreachable.join(", ")}. The list may be incomplete.</p>
      )}
      {listed.value && !transactions.length && <p class="quiet">No statement is running.</p>}
      {transactions.length > 0 && (
        <div class="table">
          <table>
            <thead>
              <tr>
                {[...COLUMNS, ...MEASURES].map((title) => (
                  <th key={title} scope="col" class={MEASURES.includes(title) ? "number" : ""}>
                    {title}
                  </th>
                ))}
                <td />
              </tr>
            </thead>
            <tbody>
              {transactions.map((one) => (
                <Row key={one.id} transaction={one} onStop={() => void stop(one.id)} />
              ))}
            </tbody>
          </table>
        </div>
      )}
    </section>
  );
}

function seconds(ms: number): string {
  return `${(ms / 1_000).toFixed(1)} s`;
}

/** The last digits of a transaction's id, which is too wide for the table. */
function ShortId({ id }: { id: string }) {
  return <div title={id}>…{id.slice(-6)}</div>;
}

function Row({ transaction, onStop }: { transaction: RunningTransaction; onStop: () => void }) {
  const { id, statement, server, username, protocol, client_address, state } = transaction;
  const {
    blocked_by = [],
    lock_count = 0,
    waited_ms = 0,
    isolation = "serializable",
  } = transaction;
  const isBlocked = blocked_by.length > 0 && state !== "terminated";
  return (
    <tr>
      <th scope="row" title={id}>
        <code>{statement ?? "(between statements)"}</code>
        <div class="quiet">
          <ShortId id={id} />
        </div>
      </th>
      <td>{server}</td>
      <td>{[username, protocol, client_address].filter(Boolean).join(" · ")}</td>
      <td>{isolation}</td>
      <td>
        {isBlocked ? <span class="wrong">blocked by</span> : state}
        {isBlocked && blocked_by.map((blocker) => <ShortId key={blocker} id={blocker} />)}
      </td>
      <td class="number">{seconds(transaction.elapsed_ms)}</td>
      <td class="number">{seconds(waited_ms)}</td>
      <td class="number">{number(lock_count)}</td>
      <td class="number">{number(transaction.scanned)}</td>
      <td class="number">{number(transaction.changes)}</td>
      <td>
        <div class="buttons">
          <button type="button" disabled={state === "terminated"} onClick={onStop}>
            Stop
          </button>
        </div>
      </td>
    </tr>
  );
}
