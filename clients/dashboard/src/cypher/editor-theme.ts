/** Styles of the editor. Its shadow root inherits the variables of style.css, but not the rules. */

import { EditorView } from "@codemirror/view";

const squiggle = (colour: string) => ({
  backgroundImage: "none",
  textDecoration: `underline wavy ${colour}`,
  textUnderlineOffset: "3px",
});

export const THEME = EditorView.theme({
  "&": { maxHeight: "30vh" },
  "&.cm-focused": { outline: "none" },
  ".cm-scroller": { font: "inherit", overflow: "auto" },
  ".cm-content": { padding: "6px 3px", caretColor: "var(--text)" },
  ".cm-placeholder, .comment": { color: "var(--text-3)" },
  ".keyword, .command": { fontWeight: "600" },
  ".label, .type": { color: "var(--accent)" },
  ".string": { color: "var(--string)" },
  ".number, .parameter": { color: "var(--literal)" },
  ".property, .function": { color: "var(--text-2)" },
  ".cm-lintRange-error": squiggle("var(--trouble)"),
  ".cm-lintRange-warning, .cm-lintRange-info": squiggle("var(--warning)"),
  ".cm-tooltip": {
    border: "1px solid var(--border)",
    borderRadius: "6px",
    backgroundColor: "var(--ground)",
    boxShadow: "0 8px 24px rgb(0 0 0 / 16%)",
  },
  ".cm-tooltip.cm-tooltip-autocomplete > ul": {
    font: "inherit",
    maxHeight: "16em",
    padding: "4px",
  },
  ".cm-tooltip.cm-tooltip-autocomplete > ul > li": { padding: "4px 8px", borderRadius: "4px" },
  ".cm-tooltip-autocomplete ul li[aria-selected]": {
    background: "var(--hover)",
    color: "inherit",
  },
  ".cm-completionMatchedText": { textDecoration: "none", fontWeight: "600" },
  ".cm-completionDetail": { fontStyle: "normal", color: "var(--text-2)" },
});
