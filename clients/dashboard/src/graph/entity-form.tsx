/** Form that edits a node's labels and properties, or an edge's properties. */

import { useSignal } from "@preact/signals";
import { type Entity, KotobaError, PreconditionFailed, type Value } from "kotoba-client";
import { clientOf } from "../client.js";
import { CloseIcon } from "../icons.js";
import { countAll } from "./contents.js";
import { drawnDatabase, renew } from "./drawing.js";
import { useExact } from "./exact.js";
import { type Field, fieldOf, typeOfField, TYPES, valueOf } from "./fields.js";
import { lineOf } from "./json.js";
import { inReadingOrder, isEdge } from "./names.js";

interface Props {
  readonly entity: Entity;
  readonly onDone: () => void;
}

export function EntityForm({ entity, onDone }: Props) {
  // Read only once. Saving against a later version than the form's would undo its changes.
  const exact = useExact(useSignal(entity).value);
  if (exact === undefined) return null;
  if (!(exact instanceof KotobaError)) return <Form entity={exact} onDone={onDone} />;
  return (
    <div class="editing">
      <p class="wrong" role="alert">
        {exact.message}
      </p>
      <button type="button" onClick={onDone}>
        Cancel
      </button>
    </div>
  );
}

function Form({ entity, onDone }: Props) {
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
      {fields.value.map((field) => (
        <FieldRow
          key={field.id}
          field={field}
          onChange={(part) => change(field.id, part)}
          onRemove={() => (fields.value = fields.value.filter(({ id }) => id !== field.id))}
        />
      ))}
      <button
        type="button"
        class="link"
        onClick={() => (fields.value = [...fields.value, newField(fields.value)])}
      >
        Add a property
      </button>
      <div class="buttons end">
        {why.value && (
          <p class="wrong" role="alert">
            {why.value}
          </p>
        )}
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

function FieldRow({
  field,
  onChange,
  onRemove,
}: {
  field: Field;
  onChange: (part: Partial<Field>) => void;
  onRemove: () => void;
}) {
  const { name, text, stored } = field;
  const subject = name || "the new property";
  const valueProps = {
    "aria-label": `Value of ${subject}`,
    placeholder: "value",
    value: text,
    onInput: (event: { currentTarget: { value: string } }) =>
      onChange({ text: event.currentTarget.value }),
  };
  const hasLines = typeof stored === "string" && stored.includes("\n");
  return (
    <div class="field">
      <input
        aria-label="Property"
        placeholder="property"
        value={name}
        onInput={(event) => onChange({ name: event.currentTarget.value })}
      />
      <select
        aria-label={`Type of ${subject}`}
        value={typeOfField(field)}
        onChange={(event) => onChange({ type: event.currentTarget.value })}
      >
        {TYPES.map((type) => (
          <option key={type}>{type}</option>
        ))}
      </select>
      {hasLines ? <textarea rows={3} {...valueProps} /> : <input {...valueProps} />}
      <button type="button" class="bare" aria-label={`Remove ${name}`} onClick={onRemove}>
        <CloseIcon />
      </button>
    </div>
  );
}

function fieldsOf({ properties }: Entity): Field[] {
  const names = inReadingOrder(Object.keys(properties));
  return names.map((name, id) => fieldOf(id, name, properties[name]));
}

function newField(fields: readonly Field[]): Field {
  return { id: Math.max(-1, ...fields.map(({ id }) => id)) + 1, name: "", text: "" };
}

/** Throws a RangeError if a value would be lost, or is not of its type. */
function valuesOf(fields: readonly Field[]): Map<string, Value> {
  const values = new Map<string, Value>();
  for (const field of fields.filter(({ name, text }) => name || text)) {
    if (!field.name) throw new RangeError("A property needs a name.");
    if (values.has(field.name)) throw new RangeError(`Two properties are named ${field.name}.`);
    values.set(field.name, valueOf(field) as Value);
  }
  return values;
}

/** Writes only the changed properties. Removed ones are sent as null. */
async function write(entity: Entity, fields: readonly Field[], labels: string): Promise<void> {
  const wanted = valuesOf(fields);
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
