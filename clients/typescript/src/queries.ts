/** Query types and the row type of each kind of query. */

import type { ForAll, Naming, NodeRef } from "./operations.js";
import type {
  Counted,
  CountQuery,
  Edge,
  Entity,
  FindEdges,
  FindNodes,
  Graph,
  Node,
  PathRow,
  Query as AnyQuery,
  QueryAnswer,
  ShortestPath as AnyPath,
  Traverse as AnyTraverse,
  TraversedEdge,
  TraversedNode,
} from "./schema.js";

export interface Get {
  kind: "get";
  cids: readonly NodeRef[];
}
export type Traverse = Omit<AnyTraverse, "start"> & { start: readonly NodeRef[] };
export type ShortestPath = Naming<AnyPath, "source" | "target">;

/** A query in its HTTP API form, discriminated by `kind`. */
export type Query = Get | FindNodes | FindEdges | CountQuery | Traverse | ShortestPath;

type RowsOfKind = ForAll<
  Exclude<AnyQuery["kind"], "traverse">,
  {
    get: Entity;
    find_nodes: Node;
    find_edges: Edge;
    count: Counted;
    shortest_path: PathRow;
  }
>;

type RowsOfTraversal = ForAll<
  NonNullable<AnyTraverse["return"]>,
  {
    nodes: TraversedNode;
    edges: TraversedEdge;
    graph: Graph;
    count: Counted;
  }
>;

export type Kind = Query["kind"];
export type Returned = keyof RowsOfTraversal;

/** The row type for query kind `K`. For a traversal it depends on `return`. */
export type RowOf<K extends Kind, R extends Returned = "nodes"> = K extends keyof RowsOfKind
  ? RowsOfKind[K]
  : RowsOfTraversal[R];

/** A query of kind `K`. */
export type QueryOf<K extends Kind, R extends Returned> = { kind: K; return?: R } & Extract<
  Query,
  { kind: K }
>;

/** A function that runs any query. */
export type Ask = <K extends Kind, R extends Returned = "nodes">(
  query: QueryOf<K, R>,
) => Promise<Page<RowOf<K, R>>>;

/** One page of rows, with the other response fields as properties. */
export type Page<Row> = Row[] & Readonly<Omit<QueryAnswer, "rows">>;

/** Returns the rows with the other fields as non-enumerable properties, so it logs as an array. */
export function pageOf<Row>(answer: unknown): Page<Row> {
  const { rows, ...known } = answer as Omit<QueryAnswer, "rows"> & { rows: Row[] };
  const listed = Object.entries(known).map(([name, value]) => [name, { value }]);
  return Object.defineProperties(rows, Object.fromEntries(listed)) as Page<Row>;
}
