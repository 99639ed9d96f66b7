/** The menu of saved queries, with a form that saves the editor's text. */

import { useSignal } from "@preact/signals";
import { credentials } from "../client.js";
import { CloseIcon } from "../icons.js";
import { Menu } from "../parts.js";
import { canKeep, forget, save, savedQueries, scriptOf } from "./saved.js";
import { editorDatabase, load, text } from "./state.js";

/** An entry is loaded but not run, because it may write. */
export function SavedMenu() {
  const entries = savedQueries.value.map((query) => ({ ...query, script: scriptOf(query) }));
  return (
    <Menu title="Saved">
      <SaveForm />
      {entries.map(({ name, script }, i) => (
        <div key={i} class="saved">
          <button type="button" class="example" title={script} onClick={() => load(script)}>
            {name} <code>{script}</code>
          </button>
          <button
            type="button"
            aria-label={`Delete ${name}`}
            onClick={(event) => {
              event.stopPropagation(); // keeps the menu open
              forget(name);
            }}
          >
            <CloseIcon />
          </button>
        </div>
      ))}
    </Menu>
  );
}

function SaveForm() {
  const name = useSignal("");
  const isKept = useSignal(false);
  const why = useSignal<string | undefined>(undefined);
  const isTaken = savedQueries.value.some((query) => query.name === name.value.trim());
  const submit = (event: Event): void => {
    event.preventDefault();
    why.value = save({
      name: name.value.trim(),
      script: text.peek(),
      database: editorDatabase.peek(),
      isKept: isKept.value,
    });
    if (!why.value) name.value = "";
  };
  return (
    <form class="save" onSubmit={submit} onClick={(event) => event.stopPropagation()}>
      <div class="buttons">
        <input
          aria-label="Save the editor's text as"
          placeholder="Name of this query"
          required
          pattern=".*\S.*"
          value={name.value}
          onInput={(event) => (name.value = event.currentTarget.value)}
        />
        <button type="submit">{isTaken ? "Replace" : "Save query"}</button>
      </div>
      {canKeep && (
        <label>
          <input
            type="checkbox"
            onChange={(event) => (isKept.value = event.currentTarget.checked)}
          />
          Keep after I sign out. Others who use this browser could read it.
        </label>
      )}
      {credentials && !isKept.value && (
        <p class="quiet">It lasts until you sign out or close this tab.</p>
      )}
      {why.value && (
        <p class="wrong" role="alert">
          {why.value}
        </p>
      )}
    </form>
  );
}
