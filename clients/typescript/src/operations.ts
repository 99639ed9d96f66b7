/**
 * Everything that changes the graph, as the HTTP API has it. An operation is executed alone, in a
 * transaction with others, or among very many: see `write`, `transact` and `writeMany` of the client.
 *
 * A node is named by its CID or by a {@link ByKey}; in a transaction also by `"$a"`, if the operation
 * that makes it has the `ref` `"a"`.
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
 * A value of a property. Integers that no `number` holds exactly are a `bigint`, bytes a
 * `Uint8Array`, `{"/": "<cid>"}` is a link to any CID, and `{"/": {date: "1984-10-11"}}` a date.
 */
export type Value = JsonValue;

export type Properties = Readonly<Record<string, Value>>;

/** Any plain object of values, also of an interface of yours; what is undefined is left out. */
export type Plain<Shape> = { readonly [Name in keyof Shape]: Value | undefined };

/**
 * The node that has `label` and these values, for which there is a unique index:
 * `{ label: "Person", key: { email: "ann@example.org" } }`.
 */
export interface ByKey {
  readonly label: string;
  readonly key: Properties;
}

export type NodeRef = string | ByKey;

/** `Shape`, in which these fields may name a node by its key. */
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
 * Find the node with this key or make it. Either way it gets `labels` and `properties`; `on_create`
 * only if it is made.
 */
export interface MergeNode extends ByKey {
  readonly op: "merge_node";
  readonly labels?: readonly string[];
  readonly properties?: Properties;
  readonly on_create?: Properties;
  readonly ref?: string;
}

/**
 * Find the edge of this label between the two nodes or make it; either way it gets `properties`.
 * With a `key` there may be one for each value of it.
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

/** `Types`, and a mistake where one of `Names` is not in it: the document may have more some day. */
export type ForAll<Names extends string, Types extends Record<Names, object>> = Types;

/** The CID that decides which partition executes `operation`, where it has one. */
export function placeOf(operation: Operation): string | undefined {
  const named =
    "source_cid" in operation
      ? operation.source_cid
      : "cid" in operation
        ? operation.cid
        : undefined;
  return typeof named === "string" ? named : undefined;
}
