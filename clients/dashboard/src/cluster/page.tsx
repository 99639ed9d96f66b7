/** Cluster page: load, servers, replica placement, write rates and recent events. */

import { signal, useSignal } from "@preact/signals";
import type { ListedMember, Partition } from "kotoba-client";
import { beat, isFeedForbidden, rateNow, rateOf } from "../activity/changes.js";
import { Sparkline } from "../activity/chart.js";
import { client, pageDatabase } from "../client.js";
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
import { LoadCharts } from "./load.js";
import { startCommand } from "./member.js";
import { cellOf, MemberMap } from "./map.js";
import { isPanelOpen } from "./panel.js";
import { Servers } from "./servers.js";
import { sayEvents } from "./story.js";
import { isSilent, sentence } from "./verdict.js";

export function ClusterPage() {
  const known = cluster.value;
  const chosen = useSignal(0);
  if (known === undefined) return null;
  return (
    <div class={`cluster ${isPanelOpen() ? "with-panel" : ""}`}>
      <Notes known={known} />
      <LoadCharts members={known.members} />
      <Servers known={known} />
      <MemberMap
        known={known}
        chosen={chosen.value}
        onChoose={(partition) => (chosen.value = partition)}
      />
      <div class="thirds">
        <PartitionCard partition={known.partitions[chosen.value]} members={known.members} />
        <RatesCard members={known.members} />
        <StoryCard />
      </div>
      {isAdmin.value && (
        <div class="thirds">
          <Backups />
          <Keys />
        </div>
      )}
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
        Add a server…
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
            Start it with an empty data folder, its own address and that of any member. It joins the
            cluster and receives its share of the partitions. A cluster with users or keys also
            requires its secret, as <code>--cluster-secret-file</code>, or a certificate.
          </p>
          <Command>{startCommand(`node${members.length + 1}`, "10.0.0.9:8080", members)}</Command>
        </div>
      )}
    </div>
  );
}

function PartitionCard({
  partition,
  members,
}: {
  partition: Partition | undefined;
  members: readonly ListedMember[];
}) {
  const why = useSignal("");
  if (partition === undefined) return null;
  const down = new Set(members.filter(isSilent).map(({ node_id }) => node_id));
  const lead = async (server: string): Promise<void> => {
    why.value = "";
    try {
      await client.request("POST", `/v1/partitions/${partition.partition}/leader`, {
        body: { node_id: server },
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
            {down.has(node_id) ? (
              <span class="wrong">down</span>
            ) : (
              <span>{cellOf({ node_id }, partition)}</span>
            )}
            {isAdmin.value &&
              role === "voter" &&
              node_id !== partition.leader &&
              !down.has(node_id) && (
                <button type="button" class="link" onClick={() => void lead(node_id)}>
                  Make leader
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
  if (isFeedForbidden.value) return null;
  beat.value;
  const most = Math.max(
    1,
    ...members.flatMap(({ node_id }) => rateOf(node_id).map((rate) => rate ?? 0)),
  );
  return (
    <section>
      <h2>
        Changes per second <span>5 min, scale 0 to {number(most)}</span>
      </h2>
      <ul class="rows">
        {members.map(({ member_id, node_id }) => (
          <li key={member_id}>
            <b>{node_id}</b>
            <Sparkline most={most} values={rateOf(node_id)} label={`Changes led by ${node_id}`} />
            <span class="number">{number(Math.round(rateNow(node_id)))}</span>
          </li>
        ))}
        <li class="sum">
          <span>All of {pageDatabase}</span>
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
      <h2>Events</h2>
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
