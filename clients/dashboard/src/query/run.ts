/** Runs the editor's script: one transaction per statement, up to the first error. */

import { batch } from "@preact/signals";
import { type Client, type Graph, KotobaError, ProblemError, Truncated } from "kotoba-client";
import { pageDatabase } from "../client.js";
import { offsetOf, type Statement, statementsIn } from "../cypher/script.js";
import { countAll } from "../graph/contents.js";
import { draw } from "../graph/drawing.js";
import { drawable, exactClientOf } from "../graph/exact.js";
import { graphOf } from "../graph/graphs.js";
import { countUsed } from "../graph/used-contents.js";
import { count } from "../parts.js";
import { goTo } from "../route.js";
import { forgetCatalog } from "../schema/catalog.js";
import { runCommand } from "./commands.js";
import { remember } from "./history.js";
import { isJson, runJson } from "./json-query.js";
import { valuesFor } from "./parameters.js";
import { previewOf, entitiesIn, isGraph, type Result, resultOf } from "./result.js";
import {
  editorDatabase,
  load,
  type Message,
  messages,
  progress,
  result,
  results,
  running,
  text,
  type View,
  view,
} from "./state.js";

const STOPPED: Message = {
  severity: "warning",
  text: "Stopped. A commit that had already begun still takes effect.",
};

/** The view that the user last chose for a result that all views can show. */
let preferred: View = "graph";

/** Puts a statement into the editor and runs it. */
export function ask(statement: string, database = pageDatabase): Promise<void> {
  propose(statement, database);
  return run();
}

/** Opens the editor with a statement for a database, without running it. */
export function propose(statement: string, database = pageDatabase): void {
  goTo("graph");
  editorDatabase.value = database;
  load(statement);
}

export async function run({ isRemembered = true } = {}): Promise<void> {
  const script = text.peek();
  const statements = isJson(script) ? [{ text: script, from: 0 }] : statementsIn(script);
  if (!statements.length) return;
  if (isRemembered) remember(script);
  running.peek()?.abort();
  const controller = new AbortController();
  batch(() => {
    running.value = controller;
    messages.value = [];
  });
  const { done, notes } = await runAll(script, statements, controller.signal);
  if (done.some(({ changes }) => changes)) {
    forgetCatalog();
    void countAll(); // the changefeed reports neither indexes nor a node's previous labels
    void countUsed();
  }
  if (running.peek() !== controller) return; // superseded by a newer run
  messages.value = notes;
  const last = done.at(-1);
  if (last) await show(last, done);
  if (running.peek() === controller) running.value = undefined;
}

async function runAll(
  script: string,
  statements: readonly Statement[],
  signal: AbortSignal,
): Promise<{ done: Result[]; notes: Message[] }> {
  const done: Result[] = [];
  const notes: Message[] = [];
  // Only the script's own `:use` redirects it, not a click while it runs.
  let database = editorDatabase.peek();
  for (const [i, statement] of statements.entries()) {
    progress.value = statements.length > 1 ? `${i + 1} of ${statements.length}` : "";
    try {
      const found = await execute(exactClientOf(database).using({ signal }), statement.text);
      if (found) done.push({ ...found, database: found.database ?? database });
      if (/^:\s*use\b/.test(statement.text)) database = editorDatabase.peek();
      notes.push(...notificationsOf(found, script, statement));
    } catch (error) {
      const failure = signal.aborted ? [STOPPED] : errorsOf(error, script, statement);
      notes.unshift(...failure, ...skipped(i, statements.length));
      break;
    }
  }
  return { done, notes };
}

/** Only so much of a large read is shown, and marked as truncated. */
const PREVIEW_BYTES = 32 << 20;

async function execute(db: Client, statement: string): Promise<Result | undefined> {
  if (isJson(statement)) return runJson(db, statement);
  if (statement.startsWith(":")) return runCommand(db, statement);
  try {
    const limited = db.using({ resultBytesMax: PREVIEW_BYTES });
    return resultOf(statement, await limited.cypher(statement, valuesFor(statement)));
  } catch (error) {
    if (error instanceof Truncated && error.partial) return previewOf(statement, error.partial);
    throw error;
  }
}

/** The result whose graph is being fetched, or was fetched last. */
let wanted: Result | undefined;

/** Displays one of the results `all`, in the view that suits it. */
export async function show(chosen: Result, all = results.peek()): Promise<void> {
  wanted = chosen;
  const { database = pageDatabase } = chosen;
  let graph: Graph | undefined;
  let warning: string | undefined;
  try {
    ({ warning, ...graph } = await graphOf(database, entitiesIn(chosen.rows).map(drawable)));
  } catch (error) {
    if (!(error instanceof KotobaError)) throw error;
    warning = `The graph cannot be drawn: ${error.message}`;
  }
  if (wanted !== chosen) return;
  batch(() => {
    results.value = all;
    result.value = chosen;
    if (warning) messages.value = [...messages.peek(), { severity: "warning", text: warning }];
    draw(database, graph ?? { nodes: [], edges: [] });
    const isSuitable = preferred === "json" || (graph !== undefined && isGraph(chosen));
    view.value = chosen.plan ? "plan" : isSuitable ? preferred : "table";
  });
}

export function chooseView(chosen: View): void {
  const shown = result.peek();
  const isChoice = chosen === "json" || (chosen === "table" && shown && isGraph(shown));
  preferred = isChoice ? chosen : "graph";
  view.value = chosen;
}

function notificationsOf(
  found: Result | undefined,
  script: string,
  statement: Statement,
): Message[] {
  return (found?.notifications ?? []).map(({ severity, description, position }) => ({
    severity: severity === "WARNING" ? "warning" : "info",
    text: description,
    at: { script, offset: offsetOf(statement, position.line, position.column) },
  }));
}

function errorsOf(error: unknown, script: string, statement: Statement): Message[] {
  const severity = "error";
  if (!(error instanceof ProblemError))
    return [{ severity, text: error instanceof Error ? error.message : String(error) }];
  const { errors, detail, title, cypher } = error.problem;
  if (cypher?.line !== undefined && cypher.column !== undefined) {
    // The position of an error in a command refers to the statement that evaluates it.
    const isCommand = statement.text.startsWith(":");
    const offset = isCommand ? statement.from : offsetOf(statement, cypher.line, cypher.column);
    return [{ severity, text: detail, at: { script, offset } }];
  }
  if (!errors?.length) return [{ severity, text: detail || title }];
  return errors.map(({ where, why }) => ({ severity, text: `${where} ${why}`.trim() }));
}

/** Says how far a script got before the statement with index `failed`. */
function skipped(failed: number, total: number): Message[] {
  if (total === 1) return [];
  const earlier = failed ? ` The ${count(failed, "statement")} before it took effect.` : "";
  return [
    {
      severity: "info",
      text: `The script ended at statement ${failed + 1} of ${total}.${earlier}`,
    },
  ];
}
