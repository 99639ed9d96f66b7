/** Activity page: running statements, write rate, latency and the latest changes. */

import { cluster, happened } from "../cluster/live.js";
import { sayEvents } from "../cluster/story.js";
import { reveal } from "../graph/explore.js";
import { EdgeSymbol, NodeSymbol } from "../graph/looks.js";
import { nameOf, isEdge, shortCid } from "../graph/names.js";
import { PauseIcon, PlayIcon } from "../icons.js";
import { rounded, Time } from "../parts.js";
import {
  beat,
  isFeedForbidden,
  isPaused,
  latest,
  rateNow,
  rateOf,
  type Seen,
  SECONDS,
} from "./changes.js";
import { Chart, type Mark } from "./chart.js";
import { EVERY_S, isLatencyForbidden, latencies, latency } from "./latency.js";
import { Running } from "./running.js";

const MARKS_MAX = 8;
const NO_FEED = "Changes are shown only to users who may read the whole graph.";

export function ActivityPage() {
  return (
    <div class="activity">
      <div tabIndex={0} role="region" aria-label="Load">
        <Charts />
        <Running />
      </div>
      <Latest />
    </div>
  );
}

function Charts() {
  beat.value;
  return (
    <div class="charts">
      <section>
        <h2>
          Changes per second {!isFeedForbidden.value && <span>{rounded(rateNow())} now</span>}
        </h2>
        {isFeedForbidden.value ? (
          <p class="quiet">{NO_FEED}</p>
        ) : (
          <Chart
            values={rateOf()}
            stepS={1}
            label="Changes per second over five minutes"
            marks={marks()}
          />
        )}
      </section>
      <section>
        <h2>
          p99 latency at {cluster.value?.status.node_id}, in ms
          {latency.value !== null && <span>{rounded(latency.value)} last</span>}
        </h2>
        {isLatencyForbidden.value ? (
          <p class="quiet">
            This chart covers all databases of the server, so it needs access to all of them.
          </p>
        ) : (
          <Chart values={latencies.value} stepS={EVERY_S} label="Latency over five minutes" />
        )}
      </section>
    </div>
  );
}

/** Marks only server failures and recoveries. More markers would obscure the chart. */
function marks(): Mark[] {
  return sayEvents(
    happened.value.filter(({ type }) => type === "NodeSuspected" || type === "NodeRecovered"),
  )
    .map(({ at, text, isTrouble }) => ({
      second: (Date.parse(at) - Date.now()) / 1_000,
      text,
      isTrouble,
    }))
    .filter(({ second }) => second > 2 - SECONDS)
    .slice(0, MARKS_MAX);
}

function Latest() {
  return (
    <section class="latest" aria-label="Latest changes">
      <h2>
        Latest changes
        <button type="button" class="bare" onClick={() => (isPaused.value = !isPaused.value)}>
          {isPaused.value ? <PlayIcon /> : <PauseIcon />} {isPaused.value ? "Resume" : "Pause"}
        </button>
      </h2>
      {latest.value.length === 0 && (
        <p class="quiet">
          {isFeedForbidden.value ? NO_FEED : "Every write shows here as it happens."}
        </p>
      )}
      <ol>
        {latest.value.map((seen) => (
          <li key={`${seen.change.cid}${seen.change.timestamp}`}>
            <Line seen={seen} />
          </li>
        ))}
      </ol>
    </section>
  );
}

function Line({ seen: { change, at } }: { seen: Seen }) {
  const { op, cid, entity, label, labels } = change;
  const isOfEdge = op.endsWith("_edge");
  const name =
    entity === undefined ? shortCid(cid) : isEdge(entity) ? entity.label : nameOf(entity);
  return (
    <button
      type="button"
      disabled={entity === undefined}
      onClick={() => entity && void reveal(entity)}
    >
      <Time at={at} />
      {isOfEdge ? <EdgeSymbol label={label ?? ""} /> : <NodeSymbol label={labels[0]} size={10} />}
      <span class="name">{isOfEdge ? (label ?? "") : name}</span>
      <span class="what">
        {op.startsWith("create") ? "created" : op.startsWith("delete") ? "deleted" : "changed"}
      </span>
    </button>
  );
}
