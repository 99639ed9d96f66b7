/** Live activity panel: write rate, latency and the latest changes. */

import { cluster, happened } from "../cluster/live.js";
import { sayEvents } from "../cluster/story.js";
import { selected } from "../graph/drawing.js";
import { EdgeSymbol, NodeSymbol } from "../graph/looks.js";
import { isEdge, nameOf, shortCid } from "../graph/names.js";
import { reveal } from "../graph/asking.js";
import { PauseIcon, PlayIcon } from "../icons.js";
import { number, Time } from "../parts.js";
import { beat, isPaused, latest, rateNow, rateOf, type Seen, SECONDS } from "./changes.js";
import { Chart, type Mark } from "./chart.js";
import { latencies, latency } from "./latency.js";

const MARKS_MAX = 8;

export function Now() {
  beat.value;
  const rate = rateNow();
  return (
    <section class="now" aria-label="What happens now">
      <div class="rates">
        <h2>Now</h2>
        <p>
          <b>{number(rate < 10 ? Math.round(rate * 10) / 10 : Math.round(rate))}</b> changes/s
        </p>
        {latency.value !== null && (
          <p class="latency">
            <b>
              {latency.value < 10 ? latency.value.toFixed(1) : number(Math.round(latency.value))}
            </b>{" "}
            ms, p99 at {cluster.value?.status.node_id}
          </p>
        )}
      </div>
      <div class="charts">
        <Chart
          values={rateOf()}
          label="Changes per second over five minutes"
          isFilled
          marks={marks()}
        />
        <Chart values={latencies.value} label="Latency over five minutes" />
        <p class="axis" aria-hidden="true">
          {["5 min ago", "4", "3", "2", "1", "now"].map((time) => (
            <span key={time}>{time}</span>
          ))}
        </p>
      </div>
      <Latest />
    </section>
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
    <div class="latest">
      <h2>
        Latest changes
        <button type="button" class="bare" onClick={() => (isPaused.value = !isPaused.value)}>
          {isPaused.value ? <PlayIcon /> : <PauseIcon />} {isPaused.value ? "Go on" : "Pause"}
        </button>
      </h2>
      {latest.value.length === 0 && <p class="quiet">Every write shows here as it happens.</p>}
      <ol>
        {latest.value.slice(0, 12).map((seen) => (
          <li key={`${seen.change.cid}${seen.change.timestamp}`}>
            <Line seen={seen} />
          </li>
        ))}
      </ol>
    </div>
  );
}

function Line({ seen: { change, at } }: { seen: Seen }) {
  const { op, cid, entity, label, labels } = change;
  const isOfEdge = op.endsWith("_edge");
  const name =
    entity === undefined ? shortCid(cid) : isEdge(entity) ? entity.label : nameOf(entity);
  const show = (): void => {
    if (entity === undefined) return;
    if (isEdge(entity)) selected.value = cid;
    else void reveal(entity);
  };
  return (
    <button type="button" disabled={entity === undefined} onClick={show}>
      <Time at={at} />
      {isOfEdge ? <EdgeSymbol label={label ?? ""} /> : <NodeSymbol label={labels[0]} size={10} />}
      <span class="name">{isOfEdge ? (label ?? "") : name}</span>
      <span class="what">
        {op.startsWith("create") ? "created" : op.startsWith("delete") ? "deleted" : "changed"}
      </span>
    </button>
  );
}
