/** Query execution: runs the query box's text and stores the result rows and their graph. */

import { batch, signal } from "@preact/signals";
import {
  type Direction,
  type Entity,
  KotobaError,
  type Node,
  type Operation,
  ProblemError,
  type Query,
  type Row,
  type Statistics,
  type Table,
} from "kotoba-client";
import { fromJson } from "kotoba-client/json";
import { client } from "../client.js";
import { countAll } from "./contents.js";
import { entitiesIn, isCypher } from "./cypher.js";
import { draw, drawing, extend, selected } from "./drawing.js";
import { edgesAmong, graphOf, graphOfEntities, nodesCounted } from "./graphs.js";
import { remember } from "./history.js";
import { lineOf } from "./json.js";
import { isEdge } from "./names.js";

/** The maximum number of neighbours that a double click adds. */
const NEIGHBOURS_MAX = 60;

export interface Answer {
  readonly query: Query;
  readonly rows: readonly Row[];
  readonly cursor: string | null;
  readonly truncated: boolean;
  readonly statistics: Statistics;
  /** Nodes that the rows reference only by CID. */
  readonly known: ReadonlyMap<string, Node>;
}

export type View = "picture" | "table" | "plan" | "json";

export interface Mistake {
  readonly where?: string | undefined;
  readonly why: string;
  /** The 1-based position in the statement. */
  readonly place?: { readonly line: number; readonly column: number } | undefined;
}

export const text = signal("");
/** A plain-language description of the query, if it has one. */
export const question = signal<string>();
export const answer = signal<Answer>();
/** The result of a Cypher statement, set instead of `answer`. */
export const table = signal<Table>();
/** The type of the last write operation. */
export const written = signal<string>();
export const mistakes = signal<readonly Mistake[]>([]);
export const view = signal<View>("picture");
export const asking = signal<AbortController>();

/** True if the last result had no graph view. The next result may switch back to it. */
let wasPictureless = false;

/** Puts the query into the query box and runs it. */
export function ask(query: object | string, words?: string): Promise<void> {
  text.value = typeof query === "string" ? query : lineOf(query);
  question.value = words;
  return run();
}

export async function run(): Promise<void> {
  asking.value?.abort();
  const controller = new AbortController();
  asking.value = controller;
  try {
    const asked = isCypher(text.value) ? text.value : parse(text.value);
    remember(text.value);
    if (typeof asked === "string") await state(asked, controller.signal);
    else if ("op" in asked) await write(asked as Operation);
    else await read(asked as Query, controller.signal);
    mistakes.value = [];
  } catch (error) {
    if (!controller.signal.aborted) mistakes.value = mistakesIn(error);
  } finally {
    if (asking.value === controller) asking.value = undefined;
  }
}

async function state(statement: string, signal: AbortSignal): Promise<void> {
  const rows = await client.using({ signal }).cypher(statement);
  const entities = entitiesIn(rows);
  // If the result contains edges, show only those, not all edges between their end nodes.
  const graph = await graphOfEntities(entities, { joined: !entities.some(isEdge) });
  if (signal.aborted) return;
  batch(() => {
    written.value = answer.value = undefined;
    table.value = rows;
    if (entities.length) draw(graph);
    const isDrawn = rows.columns.every((column) => rows.some((row) => hasEntities(row[column])));
    show(rows.plan ? "plan" : isDrawn && entities.length ? undefined : "table");
  });
  // The changefeed does not report a node's previous labels.
  const { labels_added, labels_removed, indexes_added, indexes_removed } = rows.statistics;
  if (labels_added + labels_removed + indexes_added + indexes_removed) void countAll();
}

function hasEntities(value: unknown): boolean {
  return entitiesIn([value]).length > 0;
}

/** Switches to the view that a result without a graph needs, or else keeps the user's choice. */
function show(needed: View | undefined): void {
  if (needed !== undefined) view.value = needed;
  else if (wasPictureless && view.value !== "json") view.value = "picture";
  wasPictureless = needed !== undefined;
}

async function write(operation: Operation): Promise<void> {
  const { cid } = await client.write(operation);
  written.value = operation.op;
  table.value = undefined;
  if (view.value === "plan") view.value = "picture";
  if (operation.op.startsWith("delete")) return;
  const [made] = (await client.getMany([cid])) as Entity[];
  if (made !== undefined) extend(await graphOfEntities([made]));
  selected.value = cid;
  view.value = "picture";
}

async function read(query: Query, signal: AbortSignal): Promise<void> {
  const asked = client.using({ signal });
  const page = await asked.query(query as never);
  const rows = page as unknown as Row[];
  const { cursor, truncated, statistics } = page;
  const graph = await graphOf(query, rows);
  const known = new Map(
    (graph?.nodes ?? (await nodesCounted(rows))).map((node) => [node.cid, node]),
  );
  if (signal.aborted) return;
  batch(() => {
    written.value = table.value = undefined;
    answer.value = { query, rows, cursor, truncated, statistics, known };
    if (graph !== undefined && rows.length) draw(graph);
    show(query.kind === "count" ? "table" : undefined);
  });
}

/** Fetches the next page and appends it to the result. */
export async function more(): Promise<void> {
  const last = answer.peek();
  if (last?.cursor == null) return;
  const page = await client.query({ ...last.query, cursor: last.cursor } as never);
  const added = page as unknown as Row[];
  const graph = await graphOf(last.query, added);
  const known = new Map([
    ...last.known,
    ...(graph?.nodes ?? []).map((node) => [node.cid, node] as const),
  ]);
  answer.value = { ...last, rows: [...last.rows, ...added], cursor: page.cursor, known };
  if (graph !== undefined) extend(graph);
}

/** Adds a node's neighbours to the graph view, optionally filtered by edge label and direction. */
export async function expand(
  cid: string,
  { label, direction = "both" }: { readonly label?: string; readonly direction?: Direction } = {},
): Promise<void> {
  const around = client.traverse(cid, { direction, edgeLabels: label, limit: NEIGHBOURS_MAX });
  const graph = await around.graph();
  const { nodes } = drawing.peek();
  const added = graph.nodes.filter((node) => !nodes.has(node.cid));
  const edges = await edgesAmong(added, [...nodes.values(), ...added]);
  extend({ nodes: graph.nodes, edges: [...graph.edges, ...edges] });
}

/** Adds a node, such as a search result, to the graph view and selects it. */
export async function reveal(node: Node): Promise<void> {
  if (!drawing.peek().nodes.has(node.cid)) {
    const known = [...drawing.peek().nodes.values()];
    extend({ nodes: [node], edges: await edgesAmong([node], [...known, node]) });
  }
  batch(() => {
    view.value = "picture";
    selected.value = node.cid;
  });
}

/** Replaces the result with these entities, such as the hits of a search. */
export async function showEntities(entities: readonly Entity[]): Promise<void> {
  const graph = await graphOfEntities(entities);
  batch(() => {
    written.value = answer.value = table.value = question.value = undefined;
    view.value = "picture";
    draw(graph);
  });
}

function parse(json: string): object {
  let asked: unknown;
  try {
    asked = fromJson(json);
  } catch (error) {
    throw new NoJson(json, error);
  }
  if (typeof asked !== "object" || asked === null) throw new NoJson(json);
  return "query" in asked && typeof asked.query === "object" && asked.query ? asked.query : asked;
}

class NoJson extends Error {
  constructor(json: string, cause?: unknown) {
    const why = cause instanceof Error ? cause.message.replace(/ in JSON| \(line.*/g, "") : "";
    super(
      json.trim()
        ? `This is not a JSON object${why ? `: ${why}` : ""}. Names and strings need double quotes.`
        : "The box is empty. Choose one of the questions below, or a label on the left.",
    );
  }
}

function mistakesIn(error: unknown): Mistake[] {
  if (error instanceof ProblemError) {
    const { errors, detail, title, cypher } = error.problem;
    if (cypher?.line !== undefined && cypher.column !== undefined) {
      const { line, column } = cypher;
      return [{ where: `Line ${line}, column ${column}:`, why: detail, place: { line, column } }];
    }
    if (errors?.length) return errors.map(({ where, why }) => ({ where: where || undefined, why }));
    return [{ why: detail || title }];
  }
  if (error instanceof KotobaError || error instanceof Error) return [{ why: error.message }];
  return [{ why: String(error) }];
}
