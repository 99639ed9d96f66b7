/** Splits the editor's text into statements and `:commands`. */

import { depthChange, type Token, tokensOf } from "./tokens.js";

export interface Statement {
  readonly text: string;
  /** Its offset in the script. */
  readonly from: number;
}

/**
 * A semicolon ends a statement. A command also ends with its line, unless a bracket is open.
 * `:auto` in front of a statement is dropped, because every statement runs in auto-commit mode.
 */
export function statementsIn(script: string): Statement[] {
  const statements: Statement[] = [];
  let first: Token | undefined;
  let [end, depth] = [0, 0];
  const finish = (): void => {
    if (first) statements.push({ text: script.slice(first.from, end), from: first.from });
    first = undefined;
    depth = 0;
  };
  for (const token of tokensOf(script)) {
    if (token.kind === "comment") continue;
    if (first?.text === ":" && script.slice(first.from, end) === ":auto" && token.text !== ";")
      first = undefined;
    if (first?.text === ":" && depth <= 0 && script.slice(end, token.from).includes("\n")) finish();
    if (token.text === ";") finish();
    else {
      first ??= token;
      end = token.to;
      depth += depthChange(token);
    }
  }
  finish();
  return statements;
}

/** Converts a server's position in a statement, which counts code points, to a script offset. */
export function offsetOf({ text, from }: Statement, line: number, column: number): number {
  const lines = text.split("\n");
  const before = [...(lines[line - 1] ?? "")].slice(0, column - 1).join("");
  return from + [...lines.slice(0, line - 1), before].join("\n").length;
}

/** Describes an offset in the script, as in `Line 2, column 13`. */
export function positionText(script: string, offset: number): string {
  const lines = script.slice(0, offset).split("\n");
  return `Line ${lines.length}, column ${[...(lines.at(-1) ?? "")].length + 1}`;
}
