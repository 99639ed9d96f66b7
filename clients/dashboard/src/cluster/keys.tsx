/** API key administration. */

import { signal, useSignal } from "@preact/signals";
import type { CreatedKey, Key, KeyRole, KeysAnswer } from "kotoba-client";
import { useEffect } from "preact/hooks";
import { client, credentials, pageDatabase, signIn } from "../client.js";
import { hasDatabases } from "../databases.js";
import { Command, Confirm } from "../parts.js";

/** A new key, shown only once. It blocks the sign-in page until the user confirms saving it. */
export const madeKey = signal<CreatedKey>();

const ROLES: readonly KeyRole[] = ["reader", "writer", "admin"];

export function Keys() {
  const keys = useSignal<readonly Key[]>([]);
  const revoking = useSignal<Key | undefined>(undefined);
  const why = useSignal("");
  const list = async (): Promise<void> => {
    keys.value = ((await client.request("GET", "/v1/keys")) as KeysAnswer).keys;
  };
  const tell = (error: Error): void => {
    why.value = error.message;
  };
  useEffect(() => void list().catch(tell), []);
  const create = async (name: string, role: KeyRole): Promise<void> => {
    why.value = "";
    madeKey.value = (await client.request("POST", "/v1/keys", {
      body: { name, role },
    })) as CreatedKey;
    // The first key enables authentication, so this page cannot list keys without it.
    if (credentials === undefined) return;
    await list();
  };
  return (
    <section class="keys">
      <h2>API keys</h2>
      {credentials === undefined && keys.value.length === 0 && (
        <p class="quiet">
          Authentication is off, so every client has full access. Creating the first key, which has
          the admin role, turns it on.
        </p>
      )}
      {hasDatabases.value && (
        <p class="quiet">
          A key made here is for all databases. To limit one, use{" "}
          <code>kotoba keys create --database {pageDatabase}</code>.
        </p>
      )}
      <ul class="rows">
        {keys.value.map((key) => (
          <li key={key.id}>
            <b>{key.name}</b>
            <span>
              {key.role}
              {(hasDatabases.value || key.databases) &&
                ` of ${key.databases?.join(", ") ?? "all databases"}`}
            </span>
            <button type="button" class="link" onClick={() => (revoking.value = key)}>
              Revoke…
            </button>
          </li>
        ))}
      </ul>
      {revoking.value && (
        <Confirm
          title={`Revoke the key ${revoking.value.name}?`}
          text="Every server refuses it within a second. This cannot be undone."
          action="Revoke"
          onConfirm={async () => {
            await client.request(
              "DELETE",
              `/v1/keys/${encodeURIComponent(revoking.value?.id ?? "")}`,
            );
            revoking.value = undefined;
            await list();
          }}
          onCancel={() => (revoking.value = undefined)}
        />
      )}
      {madeKey.value ? (
        <Made made={madeKey.value} />
      ) : (
        <NewKey
          isFirst={credentials === undefined}
          onCreate={(name, role) => void create(name, role).catch(tell)}
        />
      )}
      {why.value && (
        <p class="wrong" role="alert">
          {why.value}
        </p>
      )}
    </section>
  );
}

function NewKey({
  isFirst,
  onCreate,
}: {
  isFirst: boolean;
  onCreate: (name: string, role: KeyRole) => void;
}) {
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    const form = new FormData(event.currentTarget as HTMLFormElement);
    onCreate(String(form.get("name")), form.get("role") as KeyRole);
  };
  return (
    <form class="new-key" onSubmit={submit}>
      <input
        name="name"
        required
        placeholder="name"
        aria-label="Name of the new key"
        autocomplete="off"
      />
      <select name="role" aria-label="Role of the new key">
        {(isFirst ? ROLES.slice(-1) : ROLES).map((role) => (
          <option key={role}>{role}</option>
        ))}
      </select>
      <button type="submit">Create key</button>
    </form>
  );
}

function Made({ made: { key, name } }: { made: CreatedKey }) {
  const done = (): void => {
    madeKey.value = undefined;
    if (credentials === undefined) signIn({ apiKey: key });
  };
  return (
    <div role="status">
      <p>Copy the key for {name} now. It is not shown again.</p>
      <Command>{key}</Command>
      <div class="buttons">
        <button type="button" onClick={done}>
          I have saved it
        </button>
      </div>
    </div>
  );
}
