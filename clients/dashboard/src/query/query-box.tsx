/** The query form: editor, parameter fields, and the errors and warnings of the last run. */

import { useComputed } from "@preact/signals";
import { pageDatabase, urlOf } from "../client.js";
import { Editor } from "../cypher/editor.js";
import { positionText } from "../cypher/script.js";
import { WarningIcon } from "../icons.js";
import { isJson } from "./json-query.js";
import { parameters, parametersIn, setParameter, typeOf } from "./parameters.js";
import { run } from "./run.js";
import { editorDatabase, messages, progress, running, text } from "./state.js";

export function QueryBox() {
  const isWrong = messages.value.some(({ severity }) => severity === "error");
  const submit = (event: Event): void => {
    event.preventDefault();
    if (running.value) running.value.abort();
    else void run();
  };
  return (
    <form class={`query ${isWrong ? "failed" : ""}`} onSubmit={submit}>
      <div class="box">
        <Editor />
        <button type="submit" class="main">
          {running.value ? `Stop ${progress.value}` : "Run "}
          {!running.value && <kbd aria-hidden="true">Ctrl ↵</kbd>}
        </button>
      </div>
      <UsedDatabase />
      <ParameterFields />
      <div class="messages" role="alert">
        {messages.value.map(({ severity, text, at }, i) => (
          <p key={i} class={severity}>
            {severity !== "info" && <WarningIcon size={16} />}
            <span>
              {at && <b>{positionText(at.script, at.offset)}: </b>}
              {text}
            </span>
          </p>
        ))}
      </div>
    </form>
  );
}

/** Says that `:use` has taken the editor to another database than the rest of the page. */
function UsedDatabase() {
  const name = editorDatabase.value;
  if (name === pageDatabase) return null;
  return (
    <p class="used">
      <span role="status">
        Statements run in <b>{name}</b>.
      </span>
      {name !== "system" && <a href={urlOf(name)}>Open it on all pages</a>}
      <button type="button" class="link" onClick={() => (editorDatabase.value = pageDatabase)}>
        Back to {pageDatabase}
      </button>
    </p>
  );
}

/** One field for each parameter that the script uses. */
function ParameterFields() {
  const names = useComputed(() => (isJson(text.value) ? [] : parametersIn(text.value))).value;
  const press = (event: KeyboardEvent): void => {
    if (event.key !== "Enter") return;
    event.preventDefault();
    void run();
  };
  if (!names.length) return null;
  return (
    <div class="parameters" role="group" aria-label="Parameters">
      {names.map((name) => {
        const value = parameters.value.get(name) ?? "";
        return (
          <label key={name}>
            <code>${name}</code>
            <input
              value={value}
              placeholder="text or JSON"
              spellcheck={false}
              autocapitalize="off"
              onInput={(event) => setParameter(name, event.currentTarget.value)}
              onKeyDown={press}
            />
            <span class="quiet">{value && typeOf(value)}</span>
          </label>
        );
      })}
    </div>
  );
}
