/**
 * Write operations in their HTTP API form, for the client's `write`, `transact` and `writeMany`.
 *
 * A node is identified by its CID or by a {@link ByKey}. Within a transaction, `"$a"` identifies
 * the node created by the operation whose `ref` is `"a"`.
 */

import type {
  BatchCreateEdge,
  BatchCreateNode,
  BatchDeleteEdge,
  BatchDeleteNode,
  BatchOperation,
  BatchUpdateEdge,
  BatchUpdateNode,
  JsonValue,
} from "./schema.js";

/**
 * A property value. Integers that a `number` cannot hold exactly are `bigint`, and bytes are
 * `Uint8Array`. `{"/": "<cid>"}` is a link to any CID, `{"/": {date: "1984-10-11"}}` a date, and
 * `{"/": {point: {srid: 4326, x: 13.4, y: 52.5}}}` a point. `vector()` and `uuid()` build the others.
 */
export type Value = JsonValue;

export type Properties = Readonly<Record<string, Value>>;

/** Any plain object of values, including your own interfaces. Undefined fields are omitted. */
export type Plain<Shape> = { readonly [Name in keyof Shape]: Value | undefined };

/**
 * A node reference by unique key. Requires a unique index on `label` and the key's properties:
 * `{ label: "Person", key: { email: "ann@example.org" } }`.
 */
export interface ByKey {
  readonly label: string;
  readonly key: Properties;
}

export type NodeRef = string | ByKey;

/** `Shape`, with `Fields` also accepting a node reference by key. */
export type Naming<Shape, Fields extends keyof Shape> = Omit<Shape, Fields> & {
  [Field in Fields]: Shape[Field] | ByKey;
};

export type CreateNode = BatchCreateNode;
export type UpdateNode = Naming<BatchUpdateNode, "cid">;
export type DeleteNode = Naming<BatchDeleteNode, "cid">;
export type CreateEdge = Naming<BatchCreateEdge, "source_cid" | "target_cid">;
export type UpdateEdge = Naming<BatchUpdateEdge, "source_cid">;
export type DeleteEdge = Naming<BatchDeleteEdge, "source_cid">;

/**
 * Finds or creates the node with this unique key. `labels` and `properties` are always applied,
 * `on_create` only to a new node, where it overrides `properties`.
 */
export interface MergeNode extends ByKey {
  readonly op: "merge_node";
  readonly labels?: readonly string[];
  readonly properties?: Properties;
  readonly on_create?: Properties;
  readonly ref?: string;
}

/**
 * Finds or creates the edge with this label between two nodes, and applies `properties`. With a
 * `key`, there can be one edge per key value.
 */
export interface MergeEdge {
  readonly op: "merge_edge";
  readonly label: string;
  readonly source_cid: NodeRef;
  readonly target_cid: NodeRef;
  readonly key?: Properties;
  readonly properties?: Properties;
  readonly ref?: string;
}

type Operations = ForAll<
  BatchOperation["op"],
  {
    create_node: CreateNode;
    update_node: UpdateNode;
    delete_node: DeleteNode;
    merge_node: MergeNode;
    create_edge: CreateEdge;
    update_edge: UpdateEdge;
    delete_edge: DeleteEdge;
    merge_edge: MergeEdge;
  }
>;
export type Operation = Operations[keyof Operations];

/** `Types`, checked at compile time to cover all `Names`, because the OpenAPI document can grow. */
export type ForAll<Names extends string, Types extends Record<Names, object>> = Types;

/** Returns the CID that determines the partition of `operation`, if there is one. */
export function placeOf(operation: Operation): string | undefined {
  const named =
    "source_cid" in operation
      ? operation.source_cid
      : "cid" in operation
        ? operation.cid
        : undefined;
  return typeof named === "string" ? named : undefined;
}
