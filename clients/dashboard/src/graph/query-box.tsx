/** Query editor, with error messages, examples and history. */

import { useSignal } from "@preact/signals";
import { useRef } from "preact/hooks";
import { DownIcon, WarningIcon } from "../icons.js";
import { Menu } from "../parts.js";
import { ask, asking, mistakes, question, run, table, text, type View, view } from "./asking.js";
import { nodeLabels } from "./contents.js";
import { cypherTokensOf, isCypher } from "./cypher.js";
import { forgetHistory, history } from "./history.js";
import { tokensOf } from "./json.js";
import { questions } from "./questions.js";
import { type Example, examples } from "./statements.js";

export function QueryBox() {
  const isOpen = useSignal(false);
  const colours = useRef<HTMLPreElement>(null);
  const isWrong = mistakes.value.length > 0;
  const press = (event: KeyboardEvent): void => {
    if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) void run();
  };
  const stopOrRun = (): void => (asking.value ? asking.value.abort() : void run());
  return (
    <form
      class={`query ${isWrong ? "wrong" : ""} ${isOpen.value || isWrong ? "open" : ""}`}
      onSubmit={(event) => {
        event.preventDefault();
        stopOrRun();
      }}
    >
      <div class="box">
        <button
          type="button"
          class="words"
          aria-expanded={isOpen.value}
          onClick={() => (isOpen.value = !isOpen.value)}
        >
          <span>{question.value ?? "Your query"}</span>
          <DownIcon />
        </button>
        <div class="editor">
          <pre ref={colours} aria-hidden="true">
            {isCypher(text.value) ? (
              <Statement text={text.value} />
            ) : (
              <Coloured json={text.value} />
            )}
          </pre>
          <textarea
            aria-label="Query, in Cypher or as JSON"
            placeholder="MATCH (n) RETURN n LIMIT 25"
            aria-invalid={isWrong}
            aria-describedby="mistakes"
            spellcheck={false}
            autocapitalize="off"
            rows={1}
            value={text.value}
            onInput={(event) => {
              text.value = event.currentTarget.value;
              question.value = undefined;
              mistakes.value = mistakes.value.map((one) => ({ ...one, place: undefined }));
            }}
            onKeyDown={press}
            onScroll={(event) => colours.current?.scrollTo(0, event.currentTarget.scrollTop)}
          />
        </div>
        <button type="submit" class="main">
          {asking.value ? "Stop" : "Run"} <kbd aria-hidden="true">Ctrl ↵</kbd>
        </button>
      </div>
      <div id="mistakes" role="alert">
        {mistakes.value.slice(0, 3).map(({ where, why }) => (
          <p key={`${where}${why}`} class="mistake">
            <WarningIcon size={16} />
            <span>
              {where && <b>{where}</b>} {why}
            </span>
          </p>
        ))}
      </div>
    </form>
  );
}

/** Highlighted copy of the JSON, drawn behind the textarea, whose own text is transparent. */
function Coloured({ json }: { json: string }) {
  const labels = new Set(nodeLabels.value?.map(([label]) => JSON.stringify(label)));
  return (
    <>
      {tokensOf(json).map(({ kind, text }, i) => (
        <span key={i} class={labels.has(text) ? "label" : kind}>
          {text}
        </span>
      ))}{" "}
    </>
  );
}

/** Like {@link Coloured}, for Cypher. The token at an error position is underlined. */
function Statement({ text }: { text: string }) {
  const place = mistakes.value[0]?.place;
  const wrong = place && offsetOf(text, place.line, place.column);
  let end = 0;
  return (
    <>
      {cypherTokensOf(text).map(({ kind, text }, i) => {
        const start = end;
        end += text.length;
        const isWrong = wrong !== undefined && start <= wrong && wrong < end;
        return (
          <span key={i} class={isWrong ? `${kind} at-fault` : kind}>
            {text}
          </span>
        );
      })}{" "}
    </>
  );
}

/** Converts a position to a string offset. Columns count code points, not UTF-16 units. */
function offsetOf(text: string, line: number, column: number): number {
  const lines = text.split("\n");
  const before = [...(lines[line - 1] ?? "")].slice(0, column - 1).join("");
  return Math.min([...lines.slice(0, line - 1), before].join("\n").length, text.length - 1);
}

function take({ words, statement, writes }: Example): void {
  if (!writes) return void ask(statement, words);
  text.value = statement;
  question.value = words;
  mistakes.value = [];
}

const VIEWS: readonly (readonly [View, string])[] = [
  ["picture", "Picture"],
  ["table", "Table"],
  ["plan", "Plan"],
  ["json", "JSON"],
];

export function AnswerBar() {
  return (
    <div class="answer-bar">
      <div class="views" role="group" aria-label="Show the result as">
        {VIEWS.filter(([name]) => name !== "plan" || table.value?.plan).map(([name, title]) => (
          <button
            key={name}
            type="button"
            aria-pressed={view.value === name}
            onClick={() => (view.value = name)}
          >
            {title}
          </button>
        ))}
      </div>
      <div class="questions">
        {questions.value.length > 0 && <span>Try</span>}
        {questions.value.map(({ words, query }) => (
          <button key={words} type="button" class="link" onClick={() => void ask(query, words)}>
            {words}
          </button>
        ))}
      </div>
      <Menu title="Cypher">
        {examples.value.map((example) => (
          <button key={example.words} type="button" class="example" onClick={() => take(example)}>
            {example.words} <code>{example.statement}</code>
          </button>
        ))}
      </Menu>
      <Menu title="History">
        {history.value.map((query) => (
          <button
            key={query}
            type="button"
            title={query}
            onClick={() => {
              text.value = query;
              question.value = undefined;
              void run();
            }}
          >
            <code>{query}</code>
          </button>
        ))}
        {history.value.length ? (
          <button type="button" class="quiet" onClick={forgetHistory}>
            Forget them
          </button>
        ) : (
          <p class="quiet">Queries that you run appear here.</p>
        )}
      </Menu>
    </div>
  );
}
