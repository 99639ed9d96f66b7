/** Reader of a Cypher result in NDJSON: the columns, a line for each row, and the summary. */

import { Truncated } from "./errors.js";
import type { Parse } from "./json.js";
import type { CypherAnswer, Problem } from "./schema.js";

export const NDJSON = "application/x-ndjson";

/**
 * Reads a response to its end, and returns the result or the error that ends it.
 *
 * A stream throws {@link Truncated} beyond `bytesMax`. The server limits any other response, which
 * may be that of a committed write.
 */
export async function collected(
  response: Response,
  bytesMax: number,
  parse: Parse,
): Promise<CypherAnswer | { readonly error: Problem }> {
  const lines =
    response.headers.has("Content-Length") || !response.body
      ? linesIn(await response.text(), parse)
      : await linesWithin(response.body, bytesMax, parse);
  const last = (lines.pop() ?? {}) as CypherAnswer | { error: Problem };
  if ("error" in last) return last;
  if (!("statistics" in last)) throw new Error("the response ended before the last row");
  return { ...rowsOf(lines), ...last };
}

async function linesWithin(
  body: ReadableStream<Uint8Array>,
  bytesMax: number,
  parse: Parse,
): Promise<unknown[]> {
  const [reader, decoder] = [body.getReader(), new TextDecoder()];
  const lines: unknown[] = [];
  let [pending, size] = ["", 0];
  for (let read = await reader.read(); !read.done; read = await reader.read()) {
    const text = decoder.decode(read.value, { stream: true });
    const end = text.lastIndexOf("\n") + 1;
    if (end) {
      for (const line of linesIn(pending + text.slice(0, end), parse)) lines.push(line);
      pending = "";
    }
    pending += text.slice(end);
    if ((size += read.value.length) > bytesMax) {
      await reader.cancel();
      throw new Truncated("resultBytesMax", rowsOf(lines));
    }
  }
  return lines;
}

/** Decodes the complete lines in one call. */
function linesIn(text: string, parse: Parse): unknown[] {
  const complete = text.slice(0, Math.max(text.lastIndexOf("\n"), 0));
  return parse(`[${complete.replaceAll("\n", ",")}]`) as unknown[];
}

function rowsOf(lines: unknown[]): Pick<CypherAnswer, "columns" | "rows"> {
  return { columns: [], ...(lines[0] as object), rows: lines.filter(Array.isArray) };
}
