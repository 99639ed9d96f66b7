/** Form that edits a node's labels and properties, or an edge's properties. */

import { useSignal } from "@preact/signals";
import { type Entity, KotobaError, PreconditionFailed, type Value } from "kotoba-client";
import { fromJson, toJson } from "kotoba-client/json";
import { clientOf } from "../client.js";
import { CloseIcon } from "../icons.js";
import { countAll } from "./contents.js";
import { drawnDatabase, renew } from "./drawing.js";
import { lineOf } from "./json.js";
import { inReadingOrder, isEdge } from "./names.js";

interface Field {
  readonly id: number;
  name: string;
  value: string;
}

export function EntityForm({ entity: newest, onDone }: { entity: Entity; onDone: () => void }) {
  // Keep the version that filled the form. Saving against a later one would undo its changes.
  const entity = useSignal(newest).value;
  const fields = useSignal<readonly Field[]>(fieldsOf(entity));
  const labels = useSignal(isEdge(entity) ? "" : entity.labels.join(", "));
  const why = useSignal("");
  const change = (id: number, part: Partial<Field>): void => {
    fields.value = fields.value.map((field) => (field.id === id ? { ...field, ...part } : field));
  };
  const save = async (): Promise<void> => {
    try {
      await write(entity, fields.value, labels.value);
      onDone();
    } catch (error) {
      if (!(error instanceof KotobaError || error instanceof RangeError)) throw error;
      why.value =
        error instanceof PreconditionFailed
          ? "It was changed concurrently. Cancel, review the new values, and edit it again."
          : error.message;
    }
  };
  return (
    <form
      class="editing"
      aria-label="Edit"
      onSubmit={(event) => {
        event.preventDefault();
        void save();
      }}
    >
      {!isEdge(entity) && (
        <label class="labels">
          <span>labels</span>
          <input
            value={labels.value}
            onInput={(event) => (labels.value = event.currentTarget.value)}
          />
        </label>
      )}
      {fields.value.map(({ id, name, value }) => (
        <div key={id} class="field">
          <input
            aria-label="Property"
            placeholder="property"
            value={name}
            onInput={(event) => change(id, { name: event.currentTarget.value })}
          />
          <input
            aria-label={`Value of ${name || "the new property"}`}
            placeholder="value"
            value={value}
            onInput={(event) => change(id, { value: event.currentTarget.value })}
          />
          <button
            type="button"
            class="bare"
            aria-label={`Remove ${name}`}
            onClick={() => (fields.value = fields.value.filter((one) => one.id !== id))}
          >
            <CloseIcon />
          </button>
        </div>
      ))}
      <button
        type="button"
        class="link"
        onClick={() => (fields.value = [...fields.value, newField(fields.value)])}
      >
        Add a property
      </button>
      <p class="quiet">
        Values are JSON, or else strings. Put a number in double quotes to keep it a string.
      </p>
      {why.value && (
        <p class="wrong" role="alert">
          {why.value}
        </p>
      )}
      <div class="buttons end">
        <button type="submit" class="main">
          Save
        </button>
        <button type="button" onClick={onDone}>
          Cancel
        </button>
      </div>
    </form>
  );
}

function fieldsOf({ properties }: Entity): Field[] {
  return inReadingOrder(Object.keys(properties)).map((name, id) => ({
    id,
    name,
    value: fieldText(properties[name]),
  }));
}

function newField(fields: readonly Field[]): Field {
  return { id: Math.max(-1, ...fields.map(({ id }) => id)) + 1, name: "", value: "" };
}

/** Shows a string unquoted, unless it would parse as another type or lose its line breaks. */
function fieldText(value: unknown): string {
  return typeof value === "string" && valueOf(value) === value && !/[\r\n]/.test(value)
    ? value
    : lineOf(value);
}

const STRING_OR_NON_FINITE = /"[^"\\]*(?:\\.[^"\\]*)*"|NaN|-?Infinity/g;

function valueOf(text: string): Value {
  const json = text.replace(STRING_OR_NON_FINITE, (token) =>
    token.startsWith('"') ? token : toJson(Number(token)),
  );
  try {
    return fromJson(json) as Value;
  } catch {
    return text;
  }
}

/** Writes only the changed properties. Removed ones are sent as null. */
async function write(entity: Entity, fields: readonly Field[], labels: string): Promise<void> {
  const wanted = new Map(
    fields.filter(({ name }) => name).map(({ name, value }) => [name, valueOf(value)]),
  );
  const before = new Map(Object.entries(entity.properties));
  const removed = [...before.keys()]
    .filter((name) => !wanted.has(name))
    .map((name) => [name, null] as const);
  const changed = [...wanted].filter(
    ([name, value]) => !before.has(name) || lineOf(before.get(name)) !== lineOf(value),
  );
  const properties = Object.fromEntries([...removed, ...changed]);
  const database = drawnDatabase.peek();
  const client = clientOf(database);
  const ifVersion = entity.version;
  if (isEdge(entity)) {
    await client.updateEdge(entity.cid, properties, { source: entity.source_cid, ifVersion });
    renew(database, await client.getEdge(entity.cid, { source: entity.source_cid }));
    return;
  }
  const isRelabelled = labels !== entity.labels.join(", "); // a label may contain a comma
  const named = labels
    .split(",")
    .map((label) => label.trim())
    .filter(Boolean);
  await client.updateNode(entity.cid, properties, {
    labels: isRelabelled ? named : entity.labels,
    ifVersion,
  });
  renew(database, await client.getNode(entity.cid));
  if (isRelabelled) void countAll();
}
