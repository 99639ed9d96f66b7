/** Panel for the selected node or edge: properties, neighbours and edit actions. */

import { useSignal } from "@preact/signals";
import { type Edge, type Entity, KotobaError } from "kotoba-client";
import { clientOf } from "../client.js";
import { hasDatabases } from "../databases.js";
import { Confirm, CopyButton, count, Panel } from "../parts.js";
import { encoding } from "../picture/encoding.js";
import { type Details, details } from "./details.js";
import { drawnDatabase, remove, selected } from "./drawing.js";
import { EntityForm } from "./entity-form.js";
import { originalOf, useExact } from "./exact.js";
import { valueText } from "./json.js";
import { EdgeSymbol, NodeSymbol } from "./looks.js";
import { inReadingOrder, isEdge, isVirtual, nameOf, shortCid } from "./names.js";
import { Neighbours, NodeLink, Parallels } from "./relationships.js";
import { restricted } from "./restricted.js";
import { Versions } from "./versions.js";

/** A virtual entity is not stored, so it only shows its properties. */
type Mode = "virtual" | "look" | "edit" | "delete" | "history";

export function Selection({ entity }: { entity: Entity }) {
  const mode = useSignal<Mode>(isVirtual(entity) ? "virtual" : "look");
  const look = (): void => {
    mode.value = "look";
  };
  const known = details.value?.cid === entity.cid ? details.value : undefined;
  const isRestricted = restricted.value.has(drawnDatabase.value);
  const exact = useExact(isRestricted || isVirtual(entity) ? undefined : entity);
  const isExact = !(exact instanceof KotobaError) && exact?.version === entity.version;
  return (
    <Panel
      label="Selected"
      symbol={
        isEdge(entity) ? (
          <EdgeSymbol label={entity.label} />
        ) : (
          <NodeSymbol label={entity.labels[0]} fill={encoding.value.colouring?.colourOf(entity)} />
        )
      }
      title={isEdge(entity) ? entity.label : nameOf(entity)}
      text={isEdge(entity) ? <Ends edge={entity} /> : entity.labels.join(", ") || "no label"}
      onClose={() => (selected.value = undefined)}
    >
      {mode.value === "edit" ? (
        <EntityForm entity={entity} onDone={look} />
      ) : (
        <Properties properties={(isExact ? exact : originalOf(entity)).properties} />
      )}
      {mode.value === "history" && <Versions cid={entity.cid} />}
      {mode.value === "look" && !isEdge(entity) && known && <Neighbours details={known} />}
      {mode.value === "look" && isEdge(entity) && <Parallels edge={entity} />}
      {mode.value === "look" && <Place cid={entity.cid} details={known} />}
      {mode.value === "delete" && <Deletion entity={entity} details={known} onDone={look} />}
      {(mode.value === "look" || mode.value === "history") && !isRestricted && (
        <div class="buttons end">
          <button type="button" onClick={() => (mode.value = "edit")}>
            Edit
          </button>
          {!isEdge(entity) && (
            <button
              type="button"
              aria-pressed={mode.value === "history"}
              onClick={() => (mode.value = mode.value === "history" ? "look" : "history")}
            >
              History
            </button>
          )}
          <button type="button" onClick={() => (mode.value = "delete")}>
            Delete
          </button>
        </div>
      )}
    </Panel>
  );
}

function Ends({ edge }: { edge: Edge }) {
  return (
    <>
      <NodeLink cid={edge.source_cid} /> to <NodeLink cid={edge.target_cid} />
    </>
  );
}

function Properties({ properties }: { properties: Entity["properties"] }) {
  const all = inReadingOrder(Object.keys(properties));
  if (!all.length) return <p class="quiet">No properties.</p>;
  return (
    <dl class="properties">
      {all.map((name) => (
        <div key={name}>
          <dt title={name}>{name}</dt>
          <dd>{valueText(properties[name])}</dd>
        </div>
      ))}
    </dl>
  );
}

function Place({ cid, details: known }: { cid: string; details: Details | undefined }) {
  const others = known?.place.nodes.filter((server) => server !== known.place.leader) ?? [];
  return (
    <>
      <h3>Storage</h3>
      {known && (
        <p>
          Partition {known.place.partition} on <b>{known.place.leader ?? "no leader"}</b>
          {others.map((server) => `, ${server}`)}
        </p>
      )}
      <p class="cid">
        <code title={cid}>{shortCid(cid)}</code> <CopyButton text={cid} what="its CID" />
      </p>
    </>
  );
}

function Deletion({
  entity,
  details: known,
  onDone,
}: {
  entity: Entity;
  details: Details | undefined;
  onDone: () => void;
}) {
  const edges = known?.degrees?.reduce((sum, { total }) => sum + total, 0);
  const isAlone = isEdge(entity) || edges === 0;
  const attached = edges === undefined ? "relationships" : count(edges, "relationship");
  const name = isEdge(entity) ? `this ${entity.label}` : nameOf(entity);
  const database = drawnDatabase.value;
  const place = hasDatabases.value ? ` from ${database}` : "";
  return (
    <Confirm
      title={`Delete ${name}${isAlone ? "" : ` and its ${attached}`}${place}?`}
      text="Its earlier versions stay readable for the retention period, one day by default."
      action="Delete"
      onConfirm={async () => {
        const client = clientOf(database);
        await (isEdge(entity)
          ? client.deleteEdge(entity.cid, { source: entity.source_cid })
          : client.deleteNode(entity.cid, { detach: true }));
        remove(database, entity.cid);
      }}
      onCancel={onDone}
    />
  );
}
