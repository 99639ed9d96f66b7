/** Replica placement map: servers by zone, and the partitions on each. */

import type { ListedMember, Partition } from "kotoba-client";
import { hasDatabases } from "../databases.js";
import { count, number } from "../parts.js";
import type { Cluster } from "./live.js";
import { stateOf } from "./member.js";
import { shown } from "./shown.js";
import { isSilent } from "./verdict.js";

type Cell = "leads" | "follower" | "arriving" | "leaving" | "none";

const CELLS: readonly (readonly [Cell, string])[] = [
  ["leads", "leads"],
  ["follower", "follower"],
  ["arriving", "arriving"],
  ["leaving", "leaving"],
];

export function MemberMap({
  known,
  chosen,
  onChoose,
}: {
  known: Cluster;
  chosen: number;
  onChoose: (partition: number) => void;
}) {
  const { members, partitions, status } = known;
  const inZones = [...members].sort((a, b) => (a.zone ?? "").localeCompare(b.zone ?? ""));
  const hasZones = members.some(({ zone }) => zone !== null);
  // A user may see one database only, while the servers' counts include the others.
  const countsOthers =
    hasDatabases.value || members.some(({ replicas }) => replicas > partitions.length);
  const press = (event: KeyboardEvent): void => {
    const step = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
    if (step === undefined) return;
    event.preventDefault();
    onChoose((chosen + step + partitions.length) % partitions.length);
  };
  return (
    <div
      class="map"
      tabIndex={0}
      role="region"
      aria-label="Servers and their partitions. Left and right choose a partition."
      onKeyDown={press}
    >
      <table class={hasZones ? "" : "zoneless"}>
        <thead>
          <tr>
            {hasZones && <th scope="col">Zone</th>}
            <th scope="col">Server</th>
            <th scope="col" class="cells">
              <Ruler partitions={partitions} chosen={chosen} />
            </th>
            <th scope="col">Leads</th>
            <th scope="col">Replicas</th>
            <th scope="col">Lag</th>
          </tr>
        </thead>
        <tbody>
          {inZones.map((member, i) => {
            const isFirst = i === 0 || inZones[i - 1]?.zone !== member.zone;
            return (
              <tr
                key={member.member_id}
                class={`${isSilent(member) ? "gone" : ""} ${i && isFirst ? "first" : ""}`}
              >
                {hasZones && <td class="zone">{isFirst && (member.zone ?? "none")}</td>}
                <th scope="row">
                  <MemberButton member={member} />
                </th>
                <td class="cells">
                  <Cells
                    member={member}
                    partitions={partitions}
                    chosen={chosen}
                    onChoose={onChoose}
                  />
                </td>
                <td>{member.leads}</td>
                <td>{member.replicas}</td>
                <td>{lagOf(member, known)}</td>
              </tr>
            );
          })}
        </tbody>
      </table>
      <p class="legend">
        {CELLS.map(([cell, name]) => (
          <span key={cell}>
            <i class={cell} /> {name}
          </span>
        ))}
        <span class="sum">
          {count(partitions.length, "partition")},{" "}
          {count(Math.min(status.partitions.replication_factor, members.length), "replica")} each
          {hasZones && ", in as many zones as there are"}
          {countsOthers && ". Leads and Replicas count all databases."}
        </span>
      </p>
    </div>
  );
}

function MemberButton({ member }: { member: ListedMember }) {
  const isWell = member.state === "active" && member.heard === "active";
  return (
    <button type="button" class="bare" onClick={() => (shown.value = member)}>
      <b>{member.node_id}</b>
      <span>{isWell ? member.address : stateOf(member)}</span>
    </button>
  );
}

function Ruler({ partitions, chosen }: { partitions: readonly Partition[]; chosen: number }) {
  return (
    <span class="row" aria-label="Partitions">
      {partitions.map(({ partition }) => {
        const isMarked = partition % 8 === 0 || partition === partitions.length - 1;
        const isShown = partition === chosen || (isMarked && Math.abs(partition - chosen) > 1);
        return (
          <span key={partition} class={partition === chosen ? "chosen" : ""}>
            {isShown ? partition : ""}
          </span>
        );
      })}
    </span>
  );
}

function Cells({
  member,
  partitions,
  chosen,
  onChoose,
}: {
  member: ListedMember;
  partitions: readonly Partition[];
  chosen: number;
  onChoose: (partition: number) => void;
}) {
  return (
    <span class="row">
      {partitions.map((partition) => {
        const cell = cellOf(member, partition);
        return (
          <button
            key={partition.partition}
            type="button"
            tabIndex={-1}
            class={`${cell} ${partition.partition === chosen ? "chosen" : ""}`}
            title={`Partition ${partition.partition}: ${cell === "none" ? "not here" : cell}`}
            aria-label={`Partition ${partition.partition} at ${member.node_id}: ${cell}`}
            onClick={() => onChoose(partition.partition)}
          />
        );
      })}
    </span>
  );
}

export function cellOf(
  { node_id }: Pick<ListedMember, "node_id">,
  { leader, replicas }: Partition,
): Cell {
  const replica = replicas.find((one) => one.node_id === node_id);
  if (replica === undefined) return "none";
  if (leader === node_id) return "leads";
  return replica.role === "learner"
    ? "arriving"
    : replica.role === "leaving"
      ? "leaving"
      : "follower";
}

function lagOf({ node_id }: ListedMember, { status }: Cluster): string {
  if (node_id === status.node_id) return "here";
  const lag = status.replication.replication_lag_ms[node_id];
  return lag === undefined
    ? "–"
    : `${lag < 10 ? Math.round(lag * 10) / 10 : number(Math.round(lag))} ms`;
}
