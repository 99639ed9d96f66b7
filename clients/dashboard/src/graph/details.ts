/** Details of the selected node: all its edges and its partition. */

import { effect, signal } from "@preact/signals";
import { type Edge, KotobaError, type Node, type PartitionOfKey } from "kotoba-client";
import { client } from "../client.js";
import { selectedEntity } from "./drawing.js";
import { isEdge, isVirtual } from "./names.js";

/** Larger counts are shown as "1,000+". */
const EDGES_MAX = 1_000;

export interface Details {
  readonly cid: string;
  readonly edges: readonly Edge[];
  readonly hasMore: boolean;
  readonly place: PartitionOfKey;
}

export const details = signal<Details>();

export function watchSelection(): void {
  let last: Node | undefined;
  effect(() => {
    const entity = selectedEntity.value;
    const node = entity === undefined || isEdge(entity) || isVirtual(entity) ? undefined : entity;
    if (node === last) return;
    last = node;
    if (node !== undefined) void load(node.cid);
  });
}

export async function load(cid: string): Promise<void> {
  try {
    const [edges, place] = await Promise.all([
      client.edges(cid, { direction: "both" }).page({ limit: EDGES_MAX }),
      client.request("GET", "/v1/partitions/of", {
        parameters: { key: cid },
      }) as Promise<PartitionOfKey>,
    ]);
    details.value = { cid, edges, hasMore: edges.cursor !== null, place };
  } catch (error) {
    if (!(error instanceof KotobaError)) throw error; // the health banner reports it
  }
}
