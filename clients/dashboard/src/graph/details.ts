/** Details of the selected node: its degree by type and direction, and its partition. */

import { computed, effect, signal } from "@preact/signals";
import { type Client, KotobaError, type PartitionOfKey, Timeout } from "kotoba-client";
import { clientOf } from "../client.js";
import { OWN } from "../statements/own.js";
import { drawing, drawnDatabase, isDrawn, selectedEntity } from "./drawing.js";
import { isEdge, isVirtual } from "./names.js";

const TIMEOUT_MS = 10_000;

/** The number of a node's edges of one type and direction. A loop counts once, as incoming. */
export interface Degree {
  readonly label: string;
  readonly isIn: boolean;
  readonly total: number;
}

export interface Details {
  readonly cid: string;
  /** Undefined if counting took too long. */
  readonly degrees: readonly Degree[] | undefined;
  readonly place: PartitionOfKey;
}

export const details = signal<Details>();

const selectedNode = computed(() => {
  const entity = selectedEntity.value;
  return entity === undefined || isEdge(entity) || isVirtual(entity) ? undefined : entity;
});

/** The drawn edges of the selected node. */
export const drawnEdges = computed(() => {
  const cid = selectedNode.value?.cid;
  if (cid === undefined) return [];
  const edges = [...drawing.value.edges.values()];
  return edges.filter(({ source_cid, target_cid }) => source_cid === cid || target_cid === cid);
});

const drawnDegree = computed(() => drawnEdges.value.length);

/** For each node that is being loaded, true if it has changed since the request was sent. */
const isStale = new Map<string, boolean>();

/** Loads the details when a node is selected, and again when it or its drawn edges change. */
export function watchSelection(): void {
  effect(() => {
    drawnDatabase.value;
    details.value = undefined;
  });
  effect(() => {
    drawnDegree.value;
    if (selectedNode.value) void refresh(selectedNode.value.cid);
  });
}

/** Keeps at most one count of a node in flight, however fast its edges change. */
async function refresh(cid: string): Promise<void> {
  if (isStale.has(cid)) return void isStale.set(cid, true);
  const isSelected = (): boolean => selectedNode.peek()?.cid === cid;
  try {
    do {
      isStale.set(cid, false);
      const database = drawnDatabase.peek();
      const client = clientOf(database);
      const [degrees, place] = await Promise.all([degreesOf(client, cid), placeOf(client, cid)]);
      if (isSelected() && isDrawn(database)) details.value = { cid, degrees, place };
    } while (isStale.get(cid) && isSelected());
  } catch (error) {
    if (!(error instanceof KotobaError)) throw error; // the health banner reports it
  } finally {
    isStale.delete(cid);
  }
}

async function degreesOf(client: Client, cid: string): Promise<readonly Degree[] | undefined> {
  try {
    return await client.using({ timeoutMs: TIMEOUT_MS }).cypher<Degree>(
      `MATCH (n)-[r]-() WHERE elementId(n) = $cid
       RETURN type(r) AS label, endNode(r) = n AS isIn, count(*) AS total, ${OWN}
       ORDER BY toLower(label), isIn DESC`,
      { cid },
    );
  } catch (error) {
    if (!(error instanceof Timeout)) throw error;
    return undefined;
  }
}

function placeOf(client: Client, key: string): Promise<PartitionOfKey> {
  const request = client.request("GET", "/v1/partitions/of", { parameters: { key } });
  return request as Promise<PartitionOfKey>;
}
