/** Completion of labels, types, properties, parameters, functions, procedures and keywords. */

import type { Completion, CompletionContext, CompletionResult } from "@codemirror/autocomplete";
import { usedContents } from "../graph/used-contents.js";
import { number } from "../parts.js";
import { COMMANDS } from "../query/commands.js";
import { parameters } from "../query/parameters.js";
import { functions, procedures, propertyKeys, type Routine } from "../schema/catalog.js";
import { quoted, unquoted } from "./quoting.js";
import { KEYWORDS, type Token, tokensOf } from "./tokens.js";

const WORD = /[\p{L}\p{N}_]*$/u;
const DOTTED_NAME = /[\p{L}_][\p{L}\p{N}_.]*$/u;
/** The amount of text before the cursor that is considered. */
const CONTEXT_MAX = 100_000;

export async function complete(context: CompletionContext): Promise<CompletionResult | null> {
  if (context.pos > CONTEXT_MAX) return null;
  const before = context.state.sliceDoc(0, context.pos);
  const word = context.matchBefore(WORD)?.text ?? "";
  if (!context.explicit && !word && !/[:.$|]$/.test(before)) return null;
  // With a letter appended, the last token has the kind of name that belongs at the cursor.
  const tokens = tokensOf(`${before}x`);
  const token = tokens.pop();
  if (token === undefined || /^\s*\{/.test(before)) return null;
  const dotted = context.matchBefore(DOTTED_NAME);
  const isCalled = /\bcall\s+$/i.test(before.slice(0, dotted?.from).slice(-40));
  if (isCalled && token.kind !== "string" && token.kind !== "comment")
    return { from: dotted?.from ?? context.pos, options: routineOptions(await procedures()) };
  if (token.kind === "property" && !token.owner && dotted?.text.includes(".")) {
    const namespace = dotted.text.slice(0, dotted.text.lastIndexOf(".") + 1);
    const members = (await functions()).filter(({ name }) => name.startsWith(namespace));
    if (members.length) return { from: dotted.from, options: routineOptions(members) };
  }
  const isQuoted = token.text.startsWith("`");
  return {
    from: token.from,
    options: (await optionsFor(token, tokens)).map((option) =>
      isQuoted ? { ...option, label: `\`${option.label}` } : option,
    ),
  };
}

async function optionsFor(
  { kind, owner }: Token,
  earlier: readonly Token[],
): Promise<Completion[]> {
  const { database, nodeLabels, edgeLabels } = usedContents.peek();
  switch (kind) {
    case "label":
    case "type":
      return ((kind === "label" ? nodeLabels : edgeLabels) ?? []).map(([name, count]) => ({
        ...nameOption(name),
        detail: number(count),
      }));
    case "property":
      return (
        await propertyKeys(owner && unquoted(owner.text), owner?.kind === "type", database)
      ).map(nameOption);
    case "parameter":
      return [...parameters.peek().keys()].map((name) => ({ label: `$${quoted(name)}` }));
    case "command":
      return COMMANDS.map((label) => ({ label }));
    case "variable":
    case "keyword": {
      const variables = earlier.filter((one) => one.kind === "variable").map(({ text }) => text);
      return [
        ...[...new Set(variables)].map((label) => ({ label, boost: 2 })),
        ...KEYWORDS.map((label) => ({ label, boost: 1 })),
        ...routineOptions((await functions()).filter(({ name }) => !name.includes("."))),
      ];
    }
    default:
      return [];
  }
}

function nameOption(name: string): Completion {
  return { label: name, apply: quoted(name) };
}

function routineOptions(routines: readonly Routine[]): Completion[] {
  return routines.map(({ name, signature, description }) => ({
    label: name,
    detail: "()",
    info: `${signature}\n${description}`,
  }));
}
