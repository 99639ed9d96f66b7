/** A cluster that says what a test wants, without a socket. */

export interface Asked {
  readonly node: string;
  readonly method: string;
  readonly path: string;
  readonly parameters: URLSearchParams;
  readonly headers: Headers;
  readonly body: string;
}

export type Reply = (asked: Asked) => Response | Error;

export const STRANGER = "10.0.0.9:8080";

function status(node: string): Response {
  return ok({
    cluster_id: node === STRANGER ? "theirs" : "ours",
    partitions: { partition_count: 64 },
    membership: { nodes: [] },
  })();
}

/** A `fetch` that gives `replies` in turn, the last one for ever, and `asked` by it. */
export function cluster(...replies: Reply[]): { fetch: typeof fetch; asked: Asked[] } {
  const asked: Asked[] = [];
  const answer = async (url: string, init: RequestInit): Promise<Response> => {
    const { host, pathname, searchParams } = new URL(url);
    if (pathname === "/v1/status") return status(host);
    if (pathname === "/v1/databases/shop") return ok({ partition_count: 1 })();
    const request = {
      node: host,
      method: init.method as string,
      path: pathname,
      parameters: searchParams,
      headers: init.headers as Headers,
      body: init.body as string,
    };
    const reply = replies[Math.min(asked.length, replies.length - 1)] as Reply;
    asked.push(request);
    const said = reply(request);
    if (said instanceof Error) throw said;
    return said;
  };
  return { fetch: answer as typeof fetch, asked };
}

export function ok(document: unknown, session = ""): () => Response {
  const text = typeof document === "string" ? document : JSON.stringify(document);
  const headers = { "Content-Type": "application/json", "Kotoba-Session": session };
  return () => new Response(text, { headers });
}

export function problem(
  status: number,
  code: string,
  more: object = {},
  headers: Record<string, string> = {},
): () => Response {
  const body = { type: `/problems/${code}`, title: code, status, detail: code, code, ...more };
  return () =>
    new Response(JSON.stringify(body), {
      status,
      headers: { "Content-Type": "application/problem+json", ...headers },
    });
}

/** No connection: nothing was sent. */
export function refused(): Error {
  return new TypeError("fetch failed", {
    cause: Object.assign(new Error("connect ECONNREFUSED"), { code: "ECONNREFUSED" }),
  });
}

/** The connection broke: nobody knows what became of the request. */
export function lost(): Error {
  return new TypeError("fetch failed", { cause: new Error("other side closed") });
}
