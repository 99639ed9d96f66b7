/** Finds the database that a statement selects, as `cypher/parser/preamble.py` does. */

import { unquoted } from "./quoting.js";
import { tokensOf } from "./tokens.js";

/** Returns the name in the leading `USE` of a valid statement, in lower case. */
export function usedDatabase(statement: string): string | undefined {
  const words = tokensOf(statement)
    .filter(({ kind }) => kind !== "comment")
    .map(({ text }) => text.toLowerCase());
  let at = words.findIndex(
    (word, i) =>
      !/^(explain|profile|cypher|\d.*|[.=])$/.test(word) &&
      words[i - 1] !== "=" &&
      words[i + 1] !== "=",
  );
  if (words[at++] !== "use") return undefined;
  if (words[at] === "graph" && words[at + 1] !== ".") at++;
  const start = at;
  while (words[at + 1] === ".") at += 2;
  return words
    .slice(start, at + 1)
    .map(unquoted)
    .join("");
}
