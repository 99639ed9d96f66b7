/** Lazy query results, with iteration and pagination. */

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
/** Row limit of a response that is not paginated. */
export const ROWS_MAX = 10_000;

/** The start and size of a page. */
export interface Cut {
  readonly cursor: string | null;
  readonly limit: number;
}

/** A function that fetches one page. */
export type AskPage<Row> = (cut: Cut) => Promise<Page<Row>>;

/**
 * Lazy query result. No request is sent until you iterate with `for await` or call a method.
 *
 * Iteration reads all pages from one snapshot. If a server limit cut the result short, it throws
 * {@link Truncated} after the last row.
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

  /** Fetches one page, which includes the `cursor` of the next page. */
  page({ cursor = null, limit = 100 }: Partial<Cut> = {}): Promise<Page<Row>> {
    return this.#ask({ cursor, limit: Math.min(limit, this.#pageRows) });
  }

  /** Returns the first row, or undefined if the result is empty. Throws `Truncated`. */
  async first(): Promise<Row | undefined> {
    let page = await this.page({ limit: 1 });
    while (!page.length && page.cursor) page = await this.page({ cursor: page.cursor, limit: 1 });
    if (page.truncated && !page.length) throw new Truncated(page.bound);
    return page[0];
  }

  /** Returns all rows as an array. */
  async all(): Promise<Row[]> {
    const rows: Row[] = [];
    for await (const row of this) rows.push(row);
    return rows;
  }
}

/** Query result of the nodes or edges that satisfy a condition. */
export class Found<Row extends Node | Edge> extends Rows<Row> {
  readonly #ask: Ask;
  readonly #query: FindNodes | FindEdges;

  constructor(ask: Ask, query: FindNodes | FindEdges, limit?: number) {
    super((cut) => ask({ ...query, ...cut }) as Promise<Page<Row>>, limit);
    this.#ask = ask;
    this.#query = query;
  }

  /** Counts the matches, using only an index where possible. Throws {@link Truncated}. */
  async count(): Promise<number> {
    return (await this.#count(null))[0]?.count ?? 0;
  }

  /** Counts the matches grouped by a property, or by label with `"@label"`. */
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

/** Traversal result. Iteration yields each reached node once, at its minimum depth. */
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

  /** Returns the traversed edges. */
  edges(): Rows<TraversedEdge> {
    const ask: AskPage<TraversedEdge> = ({ limit }) =>
      this.#ask({ ...this.#query, return: "edges", limit });
    return new Rows(ask, this.#limit, ROWS_MAX);
  }

  /**
   * Returns the traversed subgraph: the start nodes, the edges followed and their end nodes.
   * Without a limit, throws {@link Truncated} if there are more than 10,000 edges.
   */
  async graph(): Promise<Graph> {
    const limit = this.#limit ?? ROWS_MAX;
    const page = await this.#ask({ ...this.#query, return: "graph", limit });
    if (page.truncated && this.#limit === undefined) throw new Truncated(page.bound);
    return page[0] ?? { nodes: [], edges: [] };
  }

  /** Counts the reached nodes. The row limit does not apply. */
  async count(): Promise<number> {
    const page = await this.#ask({ ...this.#query, return: "count" });
    if (page.truncated) throw new Truncated(page.bound);
    return page[0]?.count ?? 0;
  }
}
