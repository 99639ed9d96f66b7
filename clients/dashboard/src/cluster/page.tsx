/** Cluster page: servers, replica placement, write rates and recent events. */

import { signal, useSignal } from "@preact/signals";
import type { ListedMember, Partition } from "kotoba-client";
import { client } from "../client.js";
import { beat, rateNow, rateOf } from "../now/changes.js";
import { Chart } from "../now/chart.js";
import { Command, number, Time } from "../parts.js";
import { Backups } from "./backups.js";
import { Keys } from "./keys.js";
import {
  type Cluster,
  cluster,
  examine,
  happened,
  isAdmin,
  isMovingPaused,
  issues,
  refresh,
} from "./live.js";
import { startCommand } from "./member.js";
import { cellOf, MemberMap } from "./map.js";
import { ClusterPanel, isPanelOpen } from "./panel.js";
import { sayEvents } from "./story.js";
import { sentence } from "./verdict.js";

export function ClusterPage() {
  const known = cluster.value;
  const chosen = useSignal(0);
  if (known === undefined) return null;
  return (
    <div class={`cluster ${isPanelOpen() ? "with-panel" : ""}`}>
      <Notes known={known} />
      <MemberMap
        known={known}
        chosen={chosen.value}
        onChoose={(partition) => (chosen.value = partition)}
      />
      <div class="thirds">
        <PartitionCard partition={known.partitions[chosen.value]} />
        <RatesCard members={known.members} />
        <StoryCard />
      </div>
      {isAdmin.value && (
        <div class="thirds">
          <Backups />
          <Keys />
        </div>
      )}
      <ClusterPanel />
    </div>
  );
}

const isAdding = signal(false);

/** Administrator actions, shown in the health banner. */
export function ClusterActions() {
  const isPaused = isMovingPaused.value;
  const pause = async (): Promise<void> => {
    await client.request("POST", "/v1/rebalance", { body: { paused: !isPaused } });
    await examine();
  };
  return (
    <div class="buttons">
      <button type="button" onClick={() => void pause()}>
        {isPaused ? "Resume moves" : "Pause moves"}
      </button>
      <button
        type="button"
        class="main"
        aria-expanded={isAdding.value}
        onClick={() => (isAdding.value = !isAdding.value)}
      >
        Add a member…
      </button>
    </div>
  );
}

/** Notices shown above the placement map. */
function Notes({ known: { members } }: { known: Cluster }) {
  return (
    <div class="notes">
      {issues.value
        .filter(({ severity }) => severity === "notice")
        .map(({ code, summary }) => (
          <p key={code}>{sentence(summary)}</p>
        ))}
      {isAdding.value && (
        <div class="adding">
          <p>
            Start it with an empty folder, an address where the others reach it, and that of any
            member. It joins by itself, and takes its share.
          </p>
          <Command>{startCommand(`node${members.length + 1}`, "10.0.0.9:8080", members)}</Command>
        </div>
      )}
    </div>
  );
}

function PartitionCard({ partition }: { partition: Partition | undefined }) {
  const why = useSignal("");
  if (partition === undefined) return null;
  const lead = async (node: string): Promise<void> => {
    why.value = "";
    try {
      await client.request("POST", `/v1/partitions/${partition.partition}/leader`, {
        body: { node_id: node },
      });
      await refresh();
    } catch (error) {
      why.value = error instanceof Error ? error.message : String(error);
    }
  };
  return (
    <section>
      <h2>
        Partition {partition.partition} <span>log entries</span>
      </h2>
      <ul class="rows">
        {partition.replicas.map(({ node_id, role, match_index }) => (
          <li key={node_id}>
            <b>{node_id}</b>
            <span>{cellOf({ node_id }, partition)}</span>
            {isAdmin.value && role === "voter" && node_id !== partition.leader && (
              <button type="button" class="link" onClick={() => void lead(node_id)}>
                let it lead
              </button>
            )}
            <span class="number">
              {entriesText(node_id === partition.leader ? partition.commit_index : match_index)}
            </span>
          </li>
        ))}
      </ul>
      {why.value && (
        <p class="wrong" role="alert">
          {why.value}
        </p>
      )}
    </section>
  );
}

/** Formats a log index. A server knows it only for the partitions that it hosts. */
function entriesText(entries: number | null): string {
  return entries ? number(entries) : "–";
}

function RatesCard({ members }: { members: readonly ListedMember[] }) {
  beat.value;
  return (
    <section>
      <h2>
        Changes led, per second <span>5 min</span>
      </h2>
      <ul class="rows">
        {members.map(({ member_id, node_id }) => (
          <li key={member_id}>
            <b>{node_id}</b>
            <Chart values={rateOf(node_id)} label={`Changes led by ${node_id}`} />
            <span class="number">{number(Math.round(rateNow(node_id)))}</span>
          </li>
        ))}
        <li class="sum">
          <span>Whole cluster</span>
          <b class="number">{number(Math.round(rateNow()))}</b>
        </li>
      </ul>
    </section>
  );
}

function StoryCard() {
  const said = sayEvents(happened.value);
  return (
    <section>
      <h2>What happened</h2>
      {said.length === 0 && <p class="quiet">No events since this page was opened.</p>}
      <ol class="story">
        {said.slice(0, 12).map(({ id, at, text, isTrouble }) => (
          <li key={id} class={isTrouble ? "trouble" : ""}>
            <Time at={at} /> <span>{text}</span>
          </li>
        ))}
      </ol>
    </section>
  );
}
