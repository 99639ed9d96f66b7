/** Version history of a node. */

import { useSignal } from "@preact/signals";
import type { Version } from "kotoba-client";
import { useEffect } from "preact/hooks";
import { Time } from "../parts.js";
import { drawnDatabase } from "./drawing.js";
import { exactClientOf } from "./exact.js";
import { lineOf } from "./json.js";

export function Versions({ cid }: { cid: string }) {
  const versions = useSignal<readonly Version[]>([]);
  const why = useSignal("");
  useEffect(() => {
    exactClientOf(drawnDatabase.peek())
      .history(cid, { limit: 20 })
      .then((found) => (versions.value = found))
      .catch((error: Error) => (why.value = error.message));
  }, [cid]);
  return (
    <>
      <h3>History</h3>
      {why.value && <p class="wrong">{why.value}</p>}
      <ol class="story">
        {versions.value.map((version, i) => (
          <li key={version.timestamp}>
            <Time at={Number(version.timestamp.split(".")[0])} />{" "}
            <span>{changeOf(version, versions.value[i + 1])}</span>
          </li>
        ))}
      </ol>
    </>
  );
}

function changeOf({ entity }: Version, before: Version | undefined): string {
  if (entity === null) return "deleted";
  if (!before?.entity) return "created";
  const old = new Map(Object.entries(before.entity.properties));
  const now = new Map(Object.entries(entity.properties));
  const names = [...new Set([...old.keys(), ...now.keys()])];
  const changed = names.filter((name) => lineOf(old.get(name)) !== lineOf(now.get(name)));
  const texts = changed.map((name) =>
    now.has(name) ? `${name} was ${lineOf(old.get(name))}` : `${name} removed`,
  );
  return texts.join(", ") || "labels changed";
}
