/** Formats cluster events as sentences, merging bursts of similar events. */

import type { ClusterEvent, ClusterEventType } from "kotoba-client";

export interface Said {
  readonly id: string;
  readonly at: string;
  readonly text: string;
  readonly isTrouble: boolean;
}

const TOGETHER_MS = 3_000;

const SENTENCES: Readonly<Record<ClusterEventType, (event: ClusterEvent) => string>> = {
  NodeJoined: ({ node_id }) => `${node_id} joined`,
  NodeLeft: ({ node_id }) => `${node_id} left`,
  NodeSuspected: ({ node_id }) => `${node_id} stopped answering`,
  NodeFailed: ({ node_id }) => `${node_id} counts as failed`,
  NodeRecovered: ({ node_id }) => `${node_id} is back`,
  LeaderElected: ({ node_id, partition }) =>
    partition === undefined
      ? `${node_id} leads the cluster`
      : `${node_id} leads partition ${partition}`,
  PartitionMoved: ({ partition }) => `Partition ${partition} moved`,
  ConfigChanged: ({ node_id, detail }) => `${node_id}: ${detail ?? "changed"}`,
  StorageFull: ({ node_id }) => `The disk of ${node_id} is full`,
  StorageRecovered: ({ node_id }) => `The disk of ${node_id} has room again`,
  ReplicaDiverged: ({ node_id, partition }) =>
    `The replica of partition ${partition} on ${node_id} has diverged`,
  ReplicaRebuilt: ({ node_id, partition }) =>
    `The replica of partition ${partition} on ${node_id} was rebuilt`,
  CertificateRefused: ({ node_id }) => `The new certificate of ${node_id} was refused`,
  RestoreChanged: ({ detail }) => `Restore: ${(detail ?? "").replace("_", " ")}`,
  FollowChanged: ({ detail }) => `Standby: ${(detail ?? "").replace("_", " ")}`,
  BackupFinished: () => "A backup finished",
  BackupFailed: () => "A backup failed",
};

const TROUBLE: readonly ClusterEventType[] = [
  "NodeSuspected",
  "NodeFailed",
  "StorageFull",
  "ReplicaDiverged",
  "CertificateRefused",
  "BackupFailed",
];

/** Returns the sentences newest first, in the same order as `events`. */
export function sayEvents(events: readonly ClusterEvent[]): Said[] {
  const groups: ClusterEvent[][] = [];
  for (const event of events) {
    const group = groups.find(([first]) => first !== undefined && belongTogether(first, event));
    if (group) group.push(event);
    else groups.push([event]);
  }
  return groups.flatMap((group) => {
    const [first] = group;
    if (first === undefined) return [];
    return {
      id: first.id,
      at: first.at,
      text: say(group, first),
      isTrouble: TROUBLE.includes(first.type),
    };
  });
}

/** Only frequent event types are merged, since their individual details matter little. */
function belongTogether(one: ClusterEvent, other: ClusterEvent): boolean {
  if (one.type === "BackupFinished") return other.type === one.type;
  return (
    one.type === other.type &&
    (one.type === "LeaderElected" || one.type === "PartitionMoved") &&
    one.partition !== undefined &&
    other.partition !== undefined &&
    Math.abs(Date.parse(one.at) - Date.parse(other.at)) < TOGETHER_MS
  );
}

function say(group: readonly ClusterEvent[], first: ClusterEvent): string {
  if (group.length === 1) return SENTENCES[first.type]?.(first) ?? first.type;
  if (first.type === "BackupFinished") return `${group.length} backups finished`;
  const partitions = new Set(group.map(({ partition }) => partition)).size;
  return first.type === "LeaderElected"
    ? `${partitions} partitions had new leaders`
    : `${partitions} partitions moved`;
}
