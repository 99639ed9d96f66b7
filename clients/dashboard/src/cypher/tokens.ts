/**
 * Lenient Cypher lexer for highlighting, completion and statement splitting.
 *
 * It accepts any text, since the editor mostly holds unfinished statements. Names are classified by
 * the tokens and the open brackets before them.
 */

export type Kind =
  | "comment"
  | "string"
  | "number"
  | "parameter"
  | "symbol"
  | "command"
  | "keyword"
  | "function"
  | "variable"
  | "label"
  | "type"
  | "property";

export interface Token {
  kind: Kind;
  readonly text: string;
  readonly from: number;
  readonly to: number;
  /** For a property: the label or relationship type of its element, if the statement names it. */
  owner?: Token | undefined;
}

export const KEYWORDS: readonly string[] = `ALL AND AS ASC BY CALL CASE CONSTRAINT CONSTRAINTS
  CONTAINS CREATE CSV DELETE DESC DETACH DISTINCT DROP EACH ELSE END ENDS EXISTS EXPLAIN FALSE FOR
  FOREACH FROM FULLTEXT FUNCTIONS HEADERS IF IN INDEX INDEXES IS LIMIT LOAD MATCH MERGE NOT NULL ON
  OPTIONAL OR ORDER PROCEDURES PROFILE REMOVE REQUIRE RETURN SET SHOW SKIP STARTS TERMINATE THEN
  TRANSACTIONS TRUE UNION UNIQUE UNWIND VECTOR WHEN WHERE WITH XOR YIELD`.split(/\s+/);

/** Keywords of Cypher 25. They count only in capitals, because `next` or `score` is a variable. */
const UPPERCASE_KEYWORDS: readonly string[] =
  "ACYCLIC ELEMENTS FILTER GROUP LET NEXT REPEATABLE SCORE SEARCH".split(" ");

const TOKEN = new RegExp(
  [
    /(?<comment>\/\/.*|\/\*[^]*?(?:\*\/|$))/u,
    /(?<string>'[^'\\]*(?:\\[^][^'\\]*)*'?|"[^"\\]*(?:\\[^][^"\\]*)*"?)/u,
    /(?<interpolated>[sS]['"])/u,
    /(?<parameter>\$(?:(?:`[^`]*`?)+|[\p{L}\p{N}_]+))/u,
    /(?<number>\d\w*(?:\.\d\w*)?)/u,
    /(?<variable>(?:`[^`]*`?)+|[\p{L}_][\p{L}\p{N}_]*)/u,
    /(?<symbol>\.\.|\S)/u,
  ]
    .map(({ source }) => source)
    .join("|"),
  "gu",
);
const KINDS = ["comment", "string", "parameter", "number", "variable"] as const;

export function tokensOf(text: string): Token[] {
  const tokens: Token[] = [];
  /** For each open brace, the quote of its interpolated string if it begins a placeholder. */
  const braces: (string | undefined)[] = [];
  const add = (kind: Kind, from: number, to: number): void => {
    tokens.push({ kind, text: text.slice(from, to), from, to });
  };
  TOKEN.lastIndex = 0;
  for (let found = TOKEN.exec(text); found; found = TOKEN.exec(text)) {
    const groups = found.groups;
    const quote = found[0] === "}" ? braces.pop() : groups?.["interpolated"]?.at(-1);
    if (found[0] === "{") braces.push(undefined);
    if (quote) {
      const end = endOfPiece(text, TOKEN.lastIndex, quote);
      if (text[end] === "{") braces.push(quote);
      TOKEN.lastIndex = Math.min(end + 1, text.length);
    }
    const kind = quote ? "string" : KINDS.find((one) => groups?.[one] !== undefined);
    add(kind ?? "symbol", found.index, TOKEN.lastIndex);
  }
  classifyNames(tokens.filter(({ kind }) => kind !== "comment"));
  return tokens;
}

/** Returns where the text of an interpolated string ends, at its quote or at a placeholder. */
function endOfPiece(text: string, from: number, quote: string): number {
  let at = from;
  while (at < text.length && text[at] !== quote && text[at] !== "{")
    at += text[at] === "\\" ? 2 : 1;
  return at;
}

/** Returns the change in bracket depth at this token. */
export function depthChange({ kind, text }: Token): number {
  if (kind !== "symbol") return 0;
  return "([{".includes(text) ? 1 : ")]}".includes(text) ? -1 : 0;
}

function classifyNames(tokens: readonly Token[]): void {
  /** The indexes of the open brackets. */
  const open: number[] = [];
  const labelOfVariable = new Map<string, Token>();
  tokens.forEach((token, i) => {
    if (depthChange(token) > 0) open.push(i);
    else if (depthChange(token) < 0) open.pop();
    else if (token.text === ";") open.length = 0;
    if (token.kind !== "variable") return;
    const bracket = open.at(-1) ?? -1;
    token.kind = kindOfName(tokens, i, bracket);
    const subject = tokens[i - 2];
    if (isLabel(token) && subject) {
      if (subject.kind === "keyword" && depthChange(tokens[i - 3] ?? subject) > 0)
        subject.kind = "variable"; // as in `(order:Order)`
      if (subject.kind === "variable") labelOfVariable.set(subject.text, token);
    } else if (token.kind === "property") {
      const owner =
        tokens[i - 1]?.text === "."
          ? labelOfVariable.get(subject?.text ?? "")
          : tokens[bracket - 1];
      token.owner = isLabel(owner) ? owner : undefined;
    }
  });
}

function kindOfName(tokens: readonly Token[], i: number, bracket: number): Kind {
  const textAt = (place: number): string => tokens[place]?.text ?? "";
  const [before, after, subject] = [textAt(i - 1), textAt(i + 1), tokens[i - 2]];
  const isInBraces = textAt(bracket) === "{";
  const startsEntry = (place: number): boolean => isInBraces && /^[{,]$/.test(textAt(place - 1));
  if (before === ":" && (!subject || subject.text === ";")) return "command";
  if ((before === ":" && !startsEntry(i - 2)) || (/^[|&]$/.test(before) && isLabel(subject)))
    return textAt(bracket) === "[" && textAt(bracket - 1) === "-" ? "type" : "label";
  if (startsEntry(i) && (after === ":" || isLabel(tokens[bracket - 1]))) return "property";
  if (before === "@") return "function";
  if (before === ".") return after === "(" ? "function" : "property";
  const name = textAt(i);
  if (after !== "." && (KEYWORDS.includes(name.toUpperCase()) || UPPERCASE_KEYWORDS.includes(name)))
    return "keyword";
  return after === "(" ? "function" : "variable";
}

function isLabel(token: Token | undefined): boolean {
  return token?.kind === "label" || token?.kind === "type";
}
