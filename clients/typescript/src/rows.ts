/** What queries find, to be walked through or asked for a page at a time. */

import { Truncated } from "./errors.js";
import type { Ask, Page, Traverse } from "./queries.js";
import type {
  Counted,
  Edge,
  FindEdges,
  FindNodes,
  Graph,
  Node,
  TraversedEdge,
  TraversedNode,
} from "./schema.js";

const PAGE_ROWS = 1_000;
/** Of an answer without pages. */
const ROWS_MAX = 10_000;

/** Where a page begins, and how long it is. */
export interface Cut {
  readonly cursor: string | null;
  readonly limit: number;
}

/** Asks for one page. */
export type AskPage<Row> = (cut: Cut) => Promise<Page<Row>>;

/**
 * What a query finds. Nothing is asked before you walk through it with `for await`, which goes through
 * all pages, in one snapshot of the graph, or call one of its methods.
 *
 * Throws {@link Truncated} behind the last row that came, if a bound of the database has cut the
 * others.
 */
export class Rows<Row> implements AsyncIterable<Row> {
  readonly #ask: AskPage<Row>;
  readonly #limit: number;
  readonly #pageRows: number;

  constructor(ask: AskPage<Row>, limit = Number.POSITIVE_INFINITY, pageRows = PAGE_ROWS) {
    this.#ask = ask;
    this.#limit = limit;
    this.#pageRows = pageRows;
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Row, void, undefined> {
    let left = this.#limit;
    let cursor: string | null = null;
    while (left > 0) {
      const page: Page<Row> = await this.page({ cursor, limit: left });
      yield* page;
      left -= page.length;
      cursor = page.cursor;
      if (cursor !== null) continue;
      if (page.truncated && left > 0) throw new Truncated(page.bound);
      return;
    }
  }

  /** One page; its `cursor` asks for the next: for who shows them one at a time. */
  page({ cursor = null, limit = 100 }: Partial<Cut> = {}): Promise<Page<Row>> {
    return this.#ask({ cursor, limit: Math.min(limit, this.#pageRows) });
  }

  /** The first row, or undefined where there is none. */
  async first(): Promise<Row | undefined> {
    return (await this.page({ limit: 1 }))[0];
  }

  /** All rows at once. */
  async all(): Promise<Row[]> {
    const rows: Row[] = [];
    for await (const row of this) rows.push(row);
    return rows;
  }
}

/** Nodes or edges that satisfy a condition. */
export class Found<Row extends Node | Edge> extends Rows<Row> {
  readonly #ask: Ask;
  readonly #query: FindNodes | FindEdges;

  constructor(ask: Ask, query: FindNodes | FindEdges, limit?: number) {
    super((cut) => ask({ ...query, ...cut }) as Promise<Page<Row>>, limit);
    this.#ask = ask;
    this.#query = query;
  }

  /** How many there are, without reading them where an index can tell. Throws {@link Truncated}. */
  async count(): Promise<number> {
    return (await this.#count(null))[0]?.count ?? 0;
  }

  /** How many there are of each value of a property, or by `"@label"`. */
  countBy(group: string): Promise<Counted[]> {
    return this.#count(group);
  }

  async #count(group: string | null): Promise<Counted[]> {
    const { kind, order_by: _, ...conditions } = this.#query;
    const of = kind === "find_nodes" ? "nodes" : "edges";
    const page = await this.#ask({ kind: "count", of, ...conditions, group_by: group });
    if (page.truncated) throw new Truncated(page.bound);
    return page;
  }
}

/** The nodes that are reached, each once, at its smallest depth, and what else there is to know. */
export class Traversal extends Rows<TraversedNode> {
  readonly #ask: Ask;
  readonly #query: Traverse;
  readonly #limit: number | undefined;

  constructor(ask: Ask, query: Traverse, limit?: number) {
    super(({ limit }) => ask({ ...query, via: true, return: "nodes", limit }), limit, ROWS_MAX);
    this.#ask = ask;
    this.#query = query;
    this.#limit = limit;
  }

  /** The edges that are followed. */
  edges(): Rows<TraversedEdge> {
    const ask: AskPage<TraversedEdge> = ({ limit }) =>
      this.#ask({ ...this.#query, return: "edges", limit });
    return new Rows(ask, this.#limit, ROWS_MAX);
  }

  /**
   * All of it, ready to be drawn: the nodes of the start, the edges that are followed, and the nodes at
   * their ends. Throws {@link Truncated} if there are more edges than the limit, or 10,000.
   */
  async graph(): Promise<Graph> {
    const limit = this.#limit ?? ROWS_MAX;
    const page = await this.#ask({ ...this.#query, return: "graph", limit });
    if (page.truncated && this.#limit === undefined) throw new Truncated(page.bound);
    return page[0] ?? { nodes: [], edges: [] };
  }

  /** How many nodes are reached; there is no limit to that. */
  async count(): Promise<number> {
    const page = await this.#ask({ ...this.#query, return: "count" });
    if (page.truncated) throw new Truncated(page.bound);
    return page[0]?.count ?? 0;
  }
}
