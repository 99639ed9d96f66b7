/** The Cypher editor, built on CodeMirror. */

import {
  acceptCompletion,
  autocompletion,
  closeCompletion,
  completionKeymap,
} from "@codemirror/autocomplete";
import { defaultKeymap, history, historyKeymap } from "@codemirror/commands";
import { bracketMatching } from "@codemirror/language";
import { type Diagnostic, setDiagnostics } from "@codemirror/lint";
import type { EditorState, Extension } from "@codemirror/state";
import { Decoration, type DecorationSet, EditorView, keymap, placeholder } from "@codemirror/view";
import { effect } from "@preact/signals";
import { useEffect, useRef } from "preact/hooks";
import { recall } from "../query/history.js";
import { run } from "../query/run.js";
import { type Message, messages, text } from "../query/state.js";
import { complete } from "./completion.js";
import { THEME } from "./editor-theme.js";
import { tokensOf } from "./tokens.js";

/** Text beyond this many characters is not highlighted, which keeps typing fast. */
const HIGHLIGHTED_MAX = 100_000;

export function Editor() {
  const host = useRef<HTMLDivElement>(null);
  useEffect(() => {
    // CodeMirror styles a shadow root with a constructed style sheet. In the document it would add
    // a <style> element, which the Content-Security-Policy forbids.
    const root = host.current?.attachShadow({ mode: "open" });
    if (root === undefined) return undefined;
    const view = new EditorView({ root, parent: root, doc: text.peek(), extensions: extensions() });
    const stops = [
      effect(() => replaceText(view, text.value)),
      effect(() => underline(view, messages.value)),
    ];
    return () => {
      for (const stop of stops) stop();
      view.destroy();
    };
  }, []);
  return <div ref={host} class="editor" />;
}

function extensions(): Extension {
  const step = (by: number) => (): boolean => {
    text.value = recall(text.peek(), by);
    return true;
  };
  const submit = (view: EditorView): boolean => {
    closeCompletion(view);
    void run();
    return true;
  };
  return [
    keymap.of([
      { key: "Mod-Enter", run: submit },
      { key: "Ctrl-Enter", run: submit },
      { key: "Mod-ArrowUp", run: step(1) },
      { key: "Mod-ArrowDown", run: step(-1) },
      { key: "Tab", run: acceptCompletion },
      // Enter always breaks the line: a finished word often has further completions.
      ...completionKeymap.filter(({ key }) => key !== "Enter"),
      ...defaultKeymap,
      ...historyKeymap,
    ]),
    history(),
    bracketMatching(),
    autocompletion({
      override: [complete],
      icons: false,
      defaultKeymap: false,
      interactionDelay: 0,
    }),
    placeholder("MATCH (n) RETURN n LIMIT 25"),
    EditorView.lineWrapping,
    EditorView.decorations.compute(["doc"], highlight),
    EditorView.contentAttributes.of({ "aria-label": "Query", tabindex: "0" }),
    EditorView.updateListener.of(({ docChanged, transactions, state }) => {
      if (docChanged && !transactions.some((one) => one.isUserEvent("load")))
        text.value = state.doc.toString();
    }),
    EditorView.domEventHandlers({ beforeinput: typeOverSelection }),
    THEME,
  ];
}

/** Chromium would give the new text an inline style, which the Content-Security-Policy forbids. */
function typeOverSelection({ inputType, data }: InputEvent, view: EditorView): boolean {
  if (inputType !== "insertText" || data === null || view.state.selection.main.empty) return false;
  view.dispatch(view.state.replaceSelection(data), {
    userEvent: "input.type",
    scrollIntoView: true,
  });
  return true;
}

function highlight(state: EditorState): DecorationSet {
  return Decoration.set(
    tokensOf(state.sliceDoc(0, HIGHLIGHTED_MAX))
      .filter(({ kind }) => kind !== "symbol" && kind !== "variable")
      .map(({ kind, from, to }) => Decoration.mark({ class: kind }).range(from, to)),
  );
}

function replaceText(view: EditorView, wanted: string): void {
  if (view.state.doc.toString() === wanted) return;
  const insert = view.state.toText(wanted);
  view.dispatch({
    changes: { from: 0, to: view.state.doc.length, insert },
    selection: { anchor: insert.length },
    userEvent: "load",
  });
}

/** Underlines the token of each message, unless the text has changed since the run. */
function underline(view: EditorView, all: readonly Message[]): void {
  const script = view.state.doc.toString();
  const tokens = all.length ? tokensOf(script) : [];
  const diagnostics = all.flatMap(({ severity, text: message, at }): Diagnostic[] => {
    if (at?.script !== script) return [];
    const token = tokens.find(({ to }) => at.offset < to) ?? tokens.at(-1);
    return token ? [{ from: token.from, to: token.to, severity, message }] : [];
  });
  const error = diagnostics.find(({ severity }) => severity === "error");
  view.dispatch(setDiagnostics(view.state, diagnostics), {
    effects: error ? EditorView.scrollIntoView(error.from) : [],
  });
}
