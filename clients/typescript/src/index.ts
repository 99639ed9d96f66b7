/**
 * TypeScript client for Kotoba, a distributed property-graph database. Start with {@link Client}.
 *
 * @module
 */

export type { BulkOptions, Outcome } from "./bulk.js";
export * from "./client.js";
export type { CredentialOptions } from "./credentials.js";
export { isEdge, isNode, isPath, type Path, type Table } from "./cypher.js";
export * from "./errors.js";
export type { WebSocketClass } from "./events.js";
export { float } from "./json.js";
export type {
  ByKey,
  CreateEdge,
  CreateNode,
  DeleteEdge,
  DeleteNode,
  MergeEdge,
  MergeNode,
  NodeRef,
  Operation,
  Plain,
  Properties,
  UpdateEdge,
  UpdateNode,
  Value,
} from "./operations.js";
export type { Page, Query, RowOf, ShortestPath, Traverse } from "./queries.js";
export { Found, Rows, Traversal } from "./rows.js";
export type * from "./schema.js";
export { type CoordinateType, uuid, vector } from "./values.js";
