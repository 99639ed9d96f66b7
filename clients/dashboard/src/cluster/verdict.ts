/** Health summary: reduces the cluster state to a headline and an explanation. */

import type { Issue, IssueCode, ListedMember, Partition } from "kotoba-client";
import { count } from "../parts.js";
import type { Cluster } from "./live.js";

export interface Verdict {
  /** `worry`: the cluster works but needs attention. `stopped`: some or all of it does not. */
  readonly tone: "well" | "worry" | "stopped";
  readonly title: string;
  readonly text: string;
  /** The affected server, if there is exactly one. */
  readonly member?: ListedMember | undefined;
}

/** Issues that the polled {@link Cluster} state reveals sooner. */
const SEEN_ANYWAY: readonly IssueCode[] = ["no_cluster_leader", "partition_without_leader"];

export function verdictOf(cluster: Cluster, issues: readonly Issue[]): Verdict {
  const silent = cluster.members.filter(isSilent);
  const gone = new Set(silent.map(({ node_id }) => node_id));
  const { leaderless } = cluster;
  const lost = leaderless.filter((partition) => spareOf(partition, gone) < 0);
  const worst = issues.find(
    ({ severity, code }) => severity === "critical" && !SEEN_ANYWAY.includes(code),
  );
  const warnings = issues.filter(({ severity }) => severity === "warning");

  if (!cluster.status.membership.has_quorum) return stopped(cluster, silent);
  if (lost.length) return partlyStopped(lost.length, silent);
  if (worst) return { tone: "worry", title: sentence(worst.summary), text: sentence(worst.action) };
  if (silent.length) return silentOnes(cluster, silent);
  if (leaderless.length) {
    return {
      tone: "worry",
      title: `${count(leaderless.length, "partition")} ${leaderless.length === 1 ? "has" : "have"} no leader`,
      text: "Writes there wait until one is elected, which takes a second or two.",
    };
  }
  const short = cluster.status.partitions.under_replicated;
  if (short) {
    return {
      tone: "worry",
      title: `${count(short, "partition")} ${short === 1 ? "is" : "are"} under-replicated`,
      text: "Do not stop a server until the missing replicas are up to date.",
    };
  }
  const [warning] = warnings;
  if (warning === undefined) return { tone: "well", title: "All is well", text: calm(cluster) };
  return {
    tone: "well",
    title: `It works, with ${warnings.length === 1 ? "a warning" : count(warnings.length, "warning")}`,
    text: sentence(warning.summary),
  };
}

export function isSilent({ heard, state }: ListedMember): boolean {
  return heard !== "active" && state !== "removed";
}

/** Returns the partition's preferred leader. */
export function homeOf({ preferred, leader }: Partition): string | null {
  return preferred[0] ?? leader;
}

function stopped({ members }: Cluster, silent: readonly ListedMember[]): Verdict {
  const answering = members.filter((one) => !isSilent(one));
  const needed = Math.floor(members.length / 2) + 1;
  return {
    tone: "stopped",
    title: "Writes have stopped",
    text:
      `Only ${list(namesOf(answering))} of ${members.length} ` +
      `${answering.length === 1 ? "answers" : "answer"}, and ${needed} are needed. ` +
      `Start ${list(namesOf(silent), "or")}.`,
  };
}

function partlyStopped(lost: number, silent: readonly ListedMember[]): Verdict {
  return {
    tone: "stopped",
    title: `${count(lost, "partition")} of the graph ${lost === 1 ? "has" : "have"} stopped`,
    text: `Most of their replicas are on ${list(namesOf(silent))}, and the rest are no majority.`,
  };
}

function silentOnes({ partitions }: Cluster, silent: readonly ListedMember[]): Verdict {
  const leaderless = partitions.filter(({ leader }) => leader === null).length;
  const names = list(namesOf(silent));
  const isMany = silent.length > 1;
  const member = isMany ? undefined : silent[0];
  if (leaderless) {
    return {
      tone: "worry",
      title: `${names} ${isMany ? "do" : "does"} not answer`,
      text: `The others are taking over: ${count(leaderless, "partition")} to go.`,
      member,
    };
  }
  const gone = new Set(namesOf(silent));
  const weak = partitions.filter((partition) => spareOf(partition, gone) === 0).length;
  const stops =
    weak === partitions.length
      ? "would stop writes"
      : `could stop writes to ${count(weak, "partition")}`;
  return {
    tone: "worry",
    title: `${names} ${isMany ? "are" : "is"} down. Reads and writes go on.`,
    text: weak
      ? `Nothing acknowledged is lost. Until ${isMany ? "they are" : "it is"} back, another failure ${stops}.`
      : "Nothing acknowledged is lost, and every partition would survive another failure.",
    member,
  };
}

/** Returns how many more voters the partition can lose and keep its quorum. */
function spareOf({ replicas }: Partition, gone: ReadonlySet<string>): number {
  const voters = replicas.filter(({ role }) => role !== "learner");
  const left = voters.filter(({ node_id }) => !gone.has(node_id)).length;
  return left - (Math.floor(voters.length / 2) + 1);
}

function calm({ members, partitions, status }: Cluster): string {
  const all =
    members.length === 1 ? "The only server is up." : `All ${members.length} servers are up.`;
  const joining = members.find(({ state }) => state === "joining");
  const moving = status.partitions.moving;
  if (joining !== undefined) return `${all} ${joining.node_id} is joining.`;
  if (moving)
    return `${all} ${count(moving, "partition")} ${moving === 1 ? "is" : "are"} on the way.`;
  const copies = Math.min(status.partitions.replication_factor, members.length);
  const subject =
    partitions.length === 1 ? "The partition has" : `All ${partitions.length} partitions have`;
  return `${all} ${subject} a leader and ${count(copies, "replica")}.`;
}

function namesOf(members: readonly ListedMember[]): string[] {
  return members.map(({ node_id }) => node_id);
}

function list(names: readonly string[], word = "and"): string {
  const last = names.at(-1) ?? "nobody";
  return names.length < 2 ? last : `${names.slice(0, -1).join(", ")} ${word} ${last}`;
}

/** Turns a fragment into a sentence, with a capital letter and a full stop. */
export function sentence(text: string): string {
  return `${text.charAt(0).toUpperCase()}${text.slice(1).replace(/\.$/, "")}.`;
}
